#include "shard/replica/time/timestamp_sequencer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <functional>
#include <optional>
#include <thread>
#include <vector>

#include "base/logger.h"
#include "base/random.h"
#include "tests/shard/virtual_time.h"

namespace flotilla {
namespace {

// A serving leader that consists of a sequencer and a log of timestamps.
class SequencedLeader {
 public:
  using Grant = TimestampSequencer::Grant;
  using Purpose = TimestampSequencer::Purpose;
  using Source = TimestampSequencer::Source;
  // The timestamps of an entry's commands, or zeros if it has none.
  struct Entry {
    Timestamp first = {};
    Timestamp last = {};
  };
  // What a test does in the steps of one run.
  struct Work {
    std::function<void()> finish = [] {};
    std::function<void()> propose = [] {};
  };

  explicit SequencedLeader(Source source = Source::kOracle)
      : sequencer(GroupId(2), source, &clock, NullLogger()) {
    Elect();
  }

  void Elect() {
    term = term.Next();
    log.emplace_back();
    term_start = end();
    sequencer.OnLeadershipChange(term, true);
    sequencer.StartServing(newest);
  }
  raft::Index end() const { return raft::Index(log.size()); }

  void Run(const Work& work) {
    const auto admit = [this](Timestamp& waiting, raft::Index index) {
      if (waiting) promises.emplace_back(index, waiting);
      return std::exchange(waiting, Timestamp());
    };
    sequencer.Run({
        .finish_request = work.finish,
        .admit_reads = [&](raft::Index after) { return admit(read, std::max(after, term_start)); },
        .admit_closes = [&](raft::Index index) { return admit(close, index); },
        .propose = work.propose,
        .start_reads = [] {},
        .log_end = [&] { return end(); },
    });
  }
  void Run() { Run(Work()); }

  void Append(Timestamp first, std::uint64_t commands) {
    ASSERT_TRUE(sequencer.BeginEntry(first, commands).ok());
    if (refuses) return;
    newest = first + (commands - 1);
    log.push_back({.first = first, .last = newest});
    sequencer.OnEntryProposed(end(), first, commands);
  }
  void AppendControl() {
    log.emplace_back();
    sequencer.OnControlProposed(end());
  }

  Grant Request(std::uint64_t first, std::uint64_t count = 1, std::uint64_t spare = 0) {
    return {.request = sequencer.BeginRequest(Purpose::kWrites, end()),
            .count = count,
            .spare = spare,
            .first = Timestamp(first)};
  }
  // Returns whether the sequencer let the grant be used. Its verdict is in `status`.
  bool Finish(const Grant& grant) {
    bool used = false;
    status = sequencer.FinishRequest(grant, end(), [&](Purpose) {
      Append(*grant.first, grant.count);
      return used = true;
    });
    return used;
  }
  void Write(std::uint64_t first, std::uint64_t count = 1, std::uint64_t spare = 0) {
    EXPECT_TRUE(Finish(Request(first, count, spare)));
  }
  bool Claim(std::uint64_t brought) { return sequencer.ClaimBrought(Timestamp(brought), end()); }
  // The first usable spare, or 0.
  std::uint64_t Spare(bool wanted = true) {
    std::uint64_t spare = 0;
    sequencer.UseSpares(wanted, end(),
                        [&](Timestamp first, std::uint64_t) { spare = first.value(); });
    return spare;
  }
  bool Closable() { return sequencer.TryClose(Timestamp(1)).has_value(); }

  // The invariant: timestamps increase, and no entry after a promise's index is at or below it.
  testing::AssertionResult KeptItsPromises() const {
    std::vector<Timestamp> promised(log.size() + 1);
    for (const auto& [index, at] : promises) {
      promised[index.value()] = std::max(promised[index.value()], at);
    }
    Timestamp bound;
    for (std::size_t i = 0; i < log.size(); ++i) {
      bound = std::max(bound, promised[i]);
      if (log[i].first && log[i].first <= bound) {
        return testing::AssertionFailure() << "entry " << i + 1 << " is at " << log[i].first.value()
                                           << ", not above " << bound.value();
      }
      bound = std::max(bound, log[i].last);
    }
    return testing::AssertionSuccess();
  }

  Loop clock;
  TimestampSequencer sequencer;
  raft::Term term;
  raft::Index term_start;
  std::vector<Entry> log;
  Timestamp newest;
  bool refuses = false;  // The group refuses proposals.
  // A read and a close that wait for admission, or zero.
  Timestamp read;
  Timestamp close;
  std::vector<std::pair<raft::Index, Timestamp>> promises;
  Status status;
};

class TimestampSequencerTest : public testing::Test, public SequencedLeader {
 protected:
  void RunOnce() { SequencedLeader::Run(); }
  void RunWith(const Work& work) { SequencedLeader::Run(work); }
};

TEST_F(TimestampSequencerTest, ReadsAndClosesWaitForTheOpenRequestAndItsEntry) {
  const Grant grant = Request(100);
  read = Timestamp(150);
  close = Timestamp(160);
  RunOnce();
  EXPECT_TRUE(promises.empty());
  // They are admitted before the next request, so that writes cannot starve them.
  RunWith({.finish = [&] { Finish(grant); }, .propose = [&] { Request(200); }});
  ASSERT_EQ(promises.size(), 2u);
  EXPECT_EQ(promises[0].first, raft::Index(2));
  EXPECT_EQ(promises[1].first, raft::Index(2));
}

TEST_F(TimestampSequencerTest, AnUntimedEntryDoesNotHideAControlEntry) {
  Write(100, 1, 10);
  const Grant grant = Request(200);
  AppendControl();
  log.emplace_back();
  sequencer.OnUntimedProposed(end(), Timestamp());
  EXPECT_FALSE(Finish(grant));
  EXPECT_FALSE(Claim(300));
  EXPECT_EQ(Spare(), 0u);
}

TEST_F(TimestampSequencerTest, AGrantAtOrBelowTheFloorIsIgnored) {
  read = Timestamp(150);
  RunOnce();
  EXPECT_FALSE(Finish(Request(150)));
  EXPECT_TRUE(status.ok());
  EXPECT_FALSE(sequencer.request_open());
  EXPECT_TRUE(Finish(Request(151)));
}

TEST_F(TimestampSequencerTest, AGrantAtOrBelowTheLogIsAnError) {
  Write(100, 3);
  EXPECT_FALSE(Finish(Request(102)));
  EXPECT_EQ(ReasonOf(status), Reason::kInternal);
  EXPECT_EQ(ReasonOf(sequencer.BeginEntry(Timestamp(102), 1)), Reason::kInternal);
}

TEST_F(TimestampSequencerTest, TheOraclesErrorEndsTheRequest) {
  Grant grant = Request(100);
  grant.first = Error(Reason::kNoQuorum, "no oracle");
  EXPECT_FALSE(Finish(grant));
  EXPECT_EQ(ReasonOf(status), Reason::kNoQuorum);
  EXPECT_FALSE(sequencer.request_open());
}

TEST_F(TimestampSequencerTest, AGrantOfAnEarlierLeadershipLeavesTheOpenRequestOpen) {
  const Grant stale = Request(100);
  Elect();
  const Grant current = Request(200);
  EXPECT_FALSE(Finish(stale));
  EXPECT_TRUE(sequencer.request_open());
  EXPECT_TRUE(Finish(current));
}

TEST_F(TimestampSequencerTest, AGrantIsIgnoredIfAnotherEntryCameBetween) {
  const Grant grant = Request(100);
  AppendControl();
  EXPECT_FALSE(Finish(grant));
  EXPECT_FALSE(sequencer.request_open());
}

TEST_F(TimestampSequencerTest, FailingTheWritesCancelsOnlyTheirOwnRequest) {
  const Grant grant = Request(100);
  sequencer.CancelRequestForWrites();
  EXPECT_FALSE(Finish(grant));
  sequencer.BeginRequest(Purpose::kTick, end());
  sequencer.CancelRequestForWrites();
  EXPECT_TRUE(sequencer.request_open());
}

TEST_F(TimestampSequencerTest, SparesStartAboveTheLogAndTheFloor) {
  Write(100, 2, 10);
  EXPECT_EQ(Spare(), 102u);
  read = Timestamp(105);
  RunOnce();
  EXPECT_EQ(Spare(), 106u);
  close = Timestamp(111);
  RunOnce();
  EXPECT_EQ(Spare(), 0u);
}

TEST_F(TimestampSequencerTest, SparesAreDiscardedWhenTheyMayBeStale) {
  Write(100, 1, 10);
  EXPECT_EQ(Spare(false), 0u);
  EXPECT_EQ(Spare(), 0u);
  Write(200, 1, 10);
  AppendControl();
  EXPECT_EQ(Spare(), 0u);
  Write(300, 1, 10);
  log.emplace_back();  // A change of members, of which the sequencer is not told.
  EXPECT_EQ(Spare(), 0u);
  Write(400, 1, 10);
  Request(500);
  EXPECT_EQ(Spare(), 0u);
}

TEST_F(TimestampSequencerTest, ABroughtTimestampMustBeAboveWritesReadsAndCloses) {
  Write(100);
  EXPECT_FALSE(Claim(0));
  EXPECT_FALSE(Claim(100));
  EXPECT_TRUE(Claim(101));
  read = Timestamp(110);
  RunOnce();
  EXPECT_FALSE(Claim(110));
  EXPECT_TRUE(Claim(111));
  RunOnce();
  ASSERT_TRUE(sequencer.TryClose(Timestamp(120)));
  EXPECT_FALSE(Claim(120));
  EXPECT_TRUE(Claim(121));
}

TEST_F(TimestampSequencerTest, ABroughtTimestampNeedsAQuietGroupThatHasHeardTheOracle) {
  EXPECT_FALSE(Claim(1000));
  Write(100, 2);
  EXPECT_FALSE(Claim(1000));
  Write(200);
  AppendControl();
  EXPECT_FALSE(Claim(1000));
  Write(300);
  Elect();
  EXPECT_FALSE(Claim(1000));
  Write(400);
  sequencer.SetAsynchronous(true);
  EXPECT_FALSE(Claim(1000));
  sequencer.SetAsynchronous(false);
  EXPECT_TRUE(Claim(1000));
  Request(500);
  EXPECT_FALSE(Claim(1000));
}

// The merged group may have served reads above everything that this sequencer knows of.
TEST_F(TimestampSequencerTest, ARefusedEntryDoesNotAllowBroughtTimestampsAfterAMerge) {
  Write(100);
  AppendControl();
  refuses = true;
  Write(300);
  EXPECT_FALSE(Claim(200));
  refuses = false;
  Write(400);
  EXPECT_TRUE(Claim(401));
}

TEST_F(TimestampSequencerTest, TryCloseNamesTheTermAndTheEndOfTheLog) {
  EXPECT_FALSE(Closable());
  Write(100);
  RunOnce();
  EXPECT_EQ(sequencer.TryClose(Timestamp(150)), (raft::LogEnd{.term = term, .index = end()}));
  sequencer.OnLeadershipChange(term.Next(), false);
  EXPECT_FALSE(Closable());
}

TEST_F(TimestampSequencerTest, TryCloseFailsWhileTheLeaderHoldsATimestamp) {
  RunOnce();
  const Grant grant = Request(100, 1, 10);
  EXPECT_FALSE(Closable());
  RunOnce();
  EXPECT_FALSE(Closable());
  RunWith({.finish = [&] { Finish(grant); }});
  EXPECT_FALSE(Closable()) << "spares are left";
  RunWith({.propose = [&] { Spare(false); }});
  EXPECT_TRUE(Closable());
  RunWith({.propose = [&] {
    ASSERT_TRUE(Claim(200));
    EXPECT_FALSE(Closable());
  }});
  EXPECT_TRUE(Closable());
  sequencer.SetAsynchronous(true);
  EXPECT_FALSE(Closable());
  RunOnce();
  EXPECT_FALSE(Closable());
  sequencer.SetAsynchronous(false);
  RunOnce();
  sequencer.Stop();
  EXPECT_FALSE(Closable());
}

TEST_F(TimestampSequencerTest, ExtrapolationStartsAboveAllThatWasReadOrClosed) {
  RunOnce();
  ASSERT_TRUE(sequencer.TryClose(Timestamp(500)));
  EXPECT_EQ(sequencer.lead(), nullptr);
  sequencer.SetAsynchronous(true);
  EXPECT_FALSE(sequencer.lead()->Leads(clock.Now()));
  sequencer.FinishProbe(*sequencer.BeginProbe({term, end()}), term, Timestamp(100));
  ASSERT_TRUE(sequencer.lead()->Leads(clock.Now()));
  EXPECT_EQ(sequencer.Extrapolate(3), Timestamp(501));
  EXPECT_EQ(sequencer.Extrapolate(1), Timestamp(504));
  read = Timestamp(600);
  RunOnce();
  EXPECT_EQ(sequencer.Extrapolate(1), Timestamp(601));
}

TEST_F(TimestampSequencerTest, AProbeFromBeforeAControlEntryOrAnElectionIsIgnored) {
  sequencer.SetAsynchronous(true);
  auto probe = sequencer.BeginProbe({term, end()});
  EXPECT_FALSE(sequencer.BeginProbe({term, end()}));
  AppendControl();
  sequencer.FinishProbe(*probe, term, Timestamp(100));
  EXPECT_FALSE(sequencer.lead()->Heard());
  probe = sequencer.BeginProbe({term, end()});
  ASSERT_TRUE(probe);
  Elect();
  sequencer.FinishProbe(*probe, term, Timestamp(100));
  EXPECT_FALSE(sequencer.lead()->Heard());
}

TEST_F(TimestampSequencerTest, AnAsynchronousLeaderThatHasHeardTheOracleAbandonsASlowRequest) {
  sequencer.SetAsynchronous(true);
  const Grant first = Request(100);
  clock.RunFor(OracleLead::kFresh);
  EXPECT_FALSE(sequencer.AbandonSlowRequest());
  ASSERT_TRUE(Finish(first));
  const Grant slow = Request(101);
  EXPECT_FALSE(sequencer.AbandonSlowRequest());
  clock.RunFor(OracleLead::kFresh);
  EXPECT_TRUE(sequencer.AbandonSlowRequest());
  ASSERT_TRUE(sequencer.lead()->Leads(clock.Now()));
  Append(sequencer.Extrapolate(5), 5);
  EXPECT_FALSE(Finish(slow));
  // An oracle that is behind the extrapolation is no error.
  EXPECT_FALSE(Finish(Request(102)));
  EXPECT_TRUE(status.ok());
}

TEST(TimestampSequencerLocal, AllocatesAboveTheLogAndUsesNoOtherSource) {
  SequencedLeader leader(TimestampSequencer::Source::kLocal);
  leader.newest = Timestamp(5000);
  leader.Elect();
  const Timestamp first = leader.sequencer.AllocateLocally(1);
  EXPECT_GT(first, Timestamp(5000));
  leader.Write(first.value());
  EXPECT_FALSE(leader.Claim(first.value() + 10));
  leader.sequencer.SetAsynchronous(true);
  EXPECT_EQ(leader.sequencer.lead(), nullptr);
}

// Random histories of one leader. The oracle issues timestamps when they are requested, and its
// responses arrive late and out of order. Reads, closes and transactions use recent timestamps.
class SequencerModel {
 public:
  enum Use : std::uint8_t {
    kGranted,
    kSpare,
    kBrought,
    kExtrapolated,
    kLockFree,
    kPipelined,
    kUses
  };

  SequencerModel(std::uint64_t seed, std::array<int, kUses>& uses) : random_(seed), uses_(uses) {}

  testing::AssertionResult Check(int steps) {
    for (int i = 0; i < steps; ++i) Step();
    return leader_.KeptItsPromises();
  }

 private:
  std::uint64_t Issue(std::uint64_t count) { return std::exchange(next_, next_ + count); }
  Timestamp Recent() {
    Issue(1);
    return Timestamp(next_ - random_.Between(1, random_.Chance(0.7) ? 6 : 40));
  }
  // Another leader, or a group that is being merged into this one, has served a read.
  void ReadElsewhere() { leader_.promises.emplace_back(leader_.end(), Timestamp(Issue(1))); }

  void MaybeCloseLockFree() {
    if (!random_.Chance(0.15)) return;
    const Timestamp at = Recent();
    if (const auto closed = sequencer_.TryClose(at)) {
      EXPECT_EQ(closed->term, leader_.term);
      leader_.promises.emplace_back(closed->index, at);
      ++uses_[kLockFree];
    }
  }
  void Append(Use use, Timestamp first, std::uint64_t commands) {
    MaybeCloseLockFree();
    leader_.Append(first, commands);
    // Extrapolation never passes the real oracle, which counts 2^18 to a millisecond.
    next_ = std::max(next_, first.value() + commands);
    ++uses_[use];
  }

  void Step() {
    leader_.clock.RunFor(std::chrono::milliseconds(random_.Below(8)));
    leader_.refuses = random_.Chance(0.1);
    if (random_.Chance(0.02)) {
      ReadElsewhere();
      leader_.Elect();
    }
    if (random_.Chance(0.03)) {
      leader_.AppendControl();
      ReadElsewhere();
    }
    if (random_.Chance(0.03)) sequencer_.SetAsynchronous(!sequencer_.asynchronous());
    if (random_.Chance(0.03)) sequencer_.CancelRequestForWrites();
    if (probe_ && random_.Chance(0.5)) {
      sequencer_.FinishProbe(*std::exchange(probe_, std::nullopt), leader_.term, probed_);
    }
    if (random_.Chance(0.2)) leader_.read = std::max(leader_.read, Recent());
    if (random_.Chance(0.1)) leader_.close = std::max(leader_.close, Recent());
    leader_.Run({.finish = [this] { FinishRequest(); }, .propose = [this] { Propose(); }});
    MaybeCloseLockFree();
  }

  void FinishRequest() {
    if (!grants_.empty() && random_.Chance(0.6)) {
      std::swap(grants_[random_.Below(grants_.size())], grants_.back());
      const TimestampSequencer::Grant grant = grants_.back();
      grants_.pop_back();
      const Status status = sequencer_.FinishRequest(grant, leader_.end(), [&](auto) {
        Append(kGranted, *grant.first, grant.count);
        return true;
      });
      EXPECT_TRUE(status.ok()) << status;
    }
    sequencer_.AbandonSlowRequest();
  }

  void Pipeline() {
    if (sequencer_.request_open()) {
      if (sequencer_.timestamps_are_unique()) pipelined_.emplace_back(Issue(1));
    } else if (sequencer_.may_open_pipelined() && !pipelined_.empty()) {
      std::swap(pipelined_[random_.Below(pipelined_.size())], pipelined_.back());
      grants_.push_back({.request = sequencer_.OpenPipelined(leader_.end()),
                         .count = 1,
                         .first = pipelined_.back()});
      pipelined_.pop_back();
      ++uses_[kPipelined];
    } else {
      pipelined_.clear();
    }
  }

  void Propose() {
    sequencer_.UseSpares(random_.Chance(0.8), leader_.end(), [&](Timestamp first, std::uint64_t) {
      if (random_.Chance(0.5)) Append(kSpare, first, 1);
    });
    if (const Timestamp brought = Recent();
        random_.Chance(0.5) && sequencer_.ClaimBrought(brought, leader_.end())) {
      Append(kBrought, brought, 1);
    }
    const OracleLead* const lead = sequencer_.lead();
    if (lead != nullptr && !probe_) {
      probe_ = sequencer_.BeginProbe({leader_.term, leader_.end()});
      probed_ = Timestamp(Issue(1));
    }
    Pipeline();
    if (sequencer_.request_open() || random_.Chance(0.6)) return;
    const std::uint64_t count = random_.Between(1, 2);
    if (lead != nullptr && lead->Leads(leader_.clock.Now()) && random_.Chance(0.7)) {
      Append(kExtrapolated, sequencer_.Extrapolate(count), count);
      return;
    }
    const std::uint64_t spare = random_.Chance(0.4) ? 8 : 0;
    grants_.push_back(leader_.Request(Issue(count + spare), count, spare));
    MaybeCloseLockFree();
  }

  Random random_;
  std::array<int, kUses>& uses_;
  SequencedLeader leader_;
  TimestampSequencer& sequencer_ = leader_.sequencer;
  std::uint64_t next_ = 100;
  std::vector<TimestampSequencer::Grant> grants_;
  std::vector<Timestamp> pipelined_;
  std::optional<TimestampSequencer::Probe> probe_;
  Timestamp probed_;
};

TEST(TimestampSequencerModel, NeverWritesAtOrBelowWhatWasReadOrClosed) {
  std::array<int, SequencerModel::kUses> uses{};
  for (std::uint64_t seed = 1; seed <= 300; ++seed) {
    ASSERT_TRUE(SequencerModel(seed, uses).Check(500)) << "seed " << seed;
  }
  for (const int count : uses) EXPECT_GT(count, 500) << "a source is hardly exercised";
}

// In each round the leader writes at a brought timestamp while the closer closes that very
// timestamp. Either may lose, but the write must never follow the index of a successful close.
TEST(TimestampSequencerHandshake, AWriteAndACloseOfOneTimestampNeverBothWin) {
  constexpr std::uint64_t kRounds = 50'000;
  SequencedLeader leader;
  leader.Write(1);
  leader.Run();
  std::atomic<std::uint64_t> contested{2};
  std::atomic<bool> started{false};
  std::atomic<bool> finished{false};
  std::vector<std::pair<raft::Index, Timestamp>> closes;
  std::thread closer([&] {
    do {
      const Timestamp at(contested.load(std::memory_order_relaxed));
      const auto closed = leader.sequencer.TryClose(at);
      if (closed && (closes.empty() || closes.back().second != at)) {
        closes.emplace_back(closed->index, at);
      }
      if (!started.load(std::memory_order_relaxed)) {
        started.store(true);
        started.notify_one();
      }
    } while (!finished.load(std::memory_order_relaxed));
  });
  started.wait(false);
  std::uint64_t at = 2;
  const SequencedLeader::Work work{.propose = [&] {
    // Relaxed, so that the test adds no ordering of its own to the handshake.
    contested.store(++at, std::memory_order_relaxed);
    if (leader.Claim(at)) leader.Append(Timestamp(at), 1);
  }};
  for (std::uint64_t round = 0; round < kRounds; ++round) leader.Run(work);
  finished.store(true);
  closer.join();
  EXPECT_FALSE(closes.empty());
  leader.promises = closes;
  EXPECT_TRUE(leader.KeptItsPromises());
}

}  // namespace
}  // namespace flotilla
