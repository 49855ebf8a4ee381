// Feeds one core arbitrary messages in every role. It must trip no CHECK, ask only for writes that
// a log can carry out, never change a committed entry, and restart from whatever it has written.

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "base/random.h"
#include "tests/raft/core/script.h"

namespace flotilla::raft {
namespace {

// Makes messages whose numbers are mostly close to the receiver's, where the edge cases are.
class ArbitraryPeer {
 public:
  explicit ArbitraryPeer(std::uint64_t seed) : random_(seed) {}

  Message Next(const Core& core) {
    const bool as_leader = core.leader() && core.leader() != N(1) && random_.Chance(0.7);
    const std::uint64_t from = as_leader ? core.leader().value() : random_.Below(6);
    const std::uint64_t own = core.term().value();
    const std::uint64_t term = random_.Chance(0.9) ? own : Near(own);
    return From(from, 1, term, Body(core, T(term)));
  }

 private:
  std::uint64_t Near(std::uint64_t value) {
    if (random_.Chance(0.02)) return UINT64_MAX - random_.Below(3);
    if (random_.Chance(0.02)) return random_.Next() >> random_.Below(64);
    if (random_.Chance(0.05)) return random_.Below(3);
    return random_.Chance(0.5) ? value : value + random_.Below(7) - 3;
  }
  Index AnyIndex(const Core& core) {
    return I(Near((random_.Chance(0.6) ? core.last_index() : core.commit()).value()));
  }
  Term TermFor(const Core& core, Index index) {
    const Term known = core.TermAt(index).value_or(core.term());
    return random_.Chance(0.7) ? known : T(Near(known.value()));
  }
  Configuration AnyConfiguration() {
    if (random_.Chance(0.6)) return MakeConfiguration({1, 2, 3});
    Configuration made;
    for (std::uint64_t id = 1; id <= 5; ++id) {
      if (random_.Chance(0.6)) made.voters.insert(N(id));
      for (auto* others : {&made.outgoing, &made.learners, &made.learners_next}) {
        if (random_.Chance(0.1)) others->insert(N(id));
      }
    }
    return made;
  }

  AppendRequest AnyAppend(const Core& core, Term term) {
    const Index previous = AnyIndex(core);
    AppendRequest request{previous, TermFor(core, previous), AnyIndex(core), {}};
    Term newest = request.previous_term;
    for (std::uint64_t i = 1, count = random_.Below(6); i <= count; ++i) {
      if (random_.Chance(0.3)) newest = random_.Chance(0.8) ? term : T(Near(newest.value()));
      Entry entry = MakeEntry(newest.value(), previous.value() + i);
      if (random_.Chance(0.01)) entry.index = AnyIndex(core);
      if (random_.Chance(0.2)) entry.kind = static_cast<EntryKind>(random_.Below(4));
      if (entry.kind == EntryKind::kConfiguration && random_.Chance(0.9)) {
        entry.payload = Bytes(EncodeConfiguration(AnyConfiguration()));
      }
      request.entries.push_back(std::move(entry));
    }
    return request;
  }

  MessageBody Body(const Core& core, Term term) {
    const Index index = AnyIndex(core);
    const Term index_term = TermFor(core, index);
    const bool flag = random_.Chance(0.5);
    const std::uint64_t round = Near(random_.Below(4));
    switch (random_.Below(12)) {
      case 0:
        return VoteRequest{index, index_term, flag, random_.Chance(0.2)};
      case 1:
        return VoteReply{flag, random_.Chance(0.7)};
      case 2:
      case 3:
        return AppendReply{flag, index, AnyIndex(core), AnyIndex(core), index_term, round};
      case 4:
        return Heartbeat{index, round, random_.Chance(0.1)};
      case 5:
        return HeartbeatReply{round, Near(140'000), LogEnd{index_term, index}};
      case 6:
        return SnapshotRequest{{index, index_term, AnyConfiguration()}};
      case 7:
        return flag ? MessageBody(TimeoutNow{}) : ReadIndexRequest{round};
      case 8:
        return ReadIndexReply{round, index};
      default:
        return AnyAppend(core, term);
    }
  }

  Random random_;
};

// Node 1 with its disk, which checks every write.
class LoneCore {
 public:
  explicit LoneCore(std::uint64_t seed) : random_(seed) {
    disk_.snapshot.configuration = MakeConfiguration({1, 2, 3}, {4});
    Restart();
  }

  Core& core() { return *core_; }

  // What a driver does between messages.
  void Act() {
    const std::uint64_t dice = random_.Below(100);
    if (dice < 25) {
      core_->Tick();
    } else if (dice < 65) {
      CompleteWrites();
    } else if (dice < 75) {
      core_->Propose({Bytes(std::string("x"))});
    } else if (dice < 80) {
      core_->ReadIndex(dice);
    } else if (dice < 84) {
      core_->SnapshotSent(N(2 + random_.Below(3)), random_.Chance(0.5), applied_);
    } else if (dice < 86) {
      Compact();
    } else if (dice < 87) {
      core_->ProposeMembership({{N(1), N(2 + random_.Below(4))}, {}, ""});
    } else if (dice < 88) {
      Restart();
    } else if (dice < 93) {
      Advance();
    }
    Drain();
  }

  void Drain() {
    for (int i = 0; core_->HasReady(); ++i) {
      ASSERT_LT(i, 100) << "the core never comes to rest";
      CarryOut(core_->TakeReady());
    }
    for (Index i = core_->commit(); core_->TermAt(i) && i && core_->commit() - i < 8;
         i = i.Previous()) {
      const std::optional<Term> term = core_->TermAt(i);
      ASSERT_EQ(committed_.try_emplace(i, term).first->second, term) << "at " << i.value();
    }
  }

 private:
  void CarryOut(const Ready& ready) {
    if (ready.persist) {
      disk_.Write(*ready.persist);
      writes_.push_back(ready.persist->token);
    }
    for (const OutgoingMessage& message : ready.send_now) {
      const auto* append = std::get_if<AppendRange>(&message.body);
      if (append == nullptr || message.term != core_->term()) continue;
      EXPECT_LE(append->range.end, disk_.last().Next());
    }
    if (!ready.committed.empty()) {
      EXPECT_EQ(ready.committed.first, applied_.Next());
      applied_ = ready.committed.end.Previous();
      EXPECT_LE(applied_, disk_.last());
      core_->Applied(applied_);
    }
    if (ready.install) install_ = ready.install;
  }

  void CompleteWrites() {
    for (const PersistToken& token : std::exchange(writes_, {})) core_->Persisted(token);
    if (!install_) return;
    EXPECT_GT(install_->index, applied_);
    disk_.snapshot = *install_;
    disk_.log.clear();
    install_.reset();
    applied_ = disk_.snapshot.index;
    core_->SnapshotInstalled(applied_);
  }

  // One step towards leadership, which arbitrary messages alone would rarely bring about.
  void Advance() {
    const Role role = core_->role();
    for (int i = 0; role == Role::kFollower && i < 30; ++i) core_->Tick();
    if (role == Role::kFollower || role == Role::kLeader) return;
    const bool pre_vote = role == Role::kPreCandidate;
    const std::uint64_t term = core_->term().value() + (pre_vote ? 1 : 0);
    for (std::uint64_t id = 2; id <= 5; ++id) {
      core_->Step(From(id, 1, term, VoteReply{pre_vote, true}));
    }
  }

  void Compact() {
    if (install_ || applied_ <= disk_.snapshot.index) return;
    core_->Compacted(applied_);
    disk_.CompactTo(applied_, core_->Status().snapshot.configuration);
  }

  void Restart() {
    RestoredState restored;
    restored.hard_state = disk_.hard_state;
    restored.snapshot = disk_.snapshot;
    restored.applied = applied_;
    for (const Entry& entry : disk_.log) {
      restored.log.push_back({entry.term, 1});
      if (entry.kind != EntryKind::kConfiguration) continue;
      Configuration configuration;
      EXPECT_TRUE(DecodeConfiguration(entry.payload.view(), configuration));
      restored.configurations.emplace_back(entry.index, std::move(configuration));
    }
    CoreOptions options;
    options.self = N(1);
    options.seed = random_.Next();
    options.leases = random_.Chance(0.5);
    options.quiesce_after_ticks = 3;
    core_ = std::make_unique<Core>(options, std::move(restored));
    writes_.clear();
    install_.reset();
    // The commit index need not be durable.
    committed_.erase(committed_.upper_bound(core_->commit()), committed_.end());
  }

  Random random_;
  Disk disk_;
  std::unique_ptr<Core> core_;
  std::deque<PersistToken> writes_;
  std::optional<SnapshotMark> install_;
  Index applied_;
  std::map<Index, std::optional<Term>> committed_;
};

TEST(RaftArbitraryPeers, TripNoCheckInAnyRole) {
  std::array<int, 4> dropped{};  // by role
  std::array<int, 4> handled{};
  for (std::uint64_t seed = 1; seed <= 300 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    LoneCore node(seed);
    ArbitraryPeer peer(seed + 1'000'000);
    for (int step = 0; step < 600 && !HasFailure(); ++step) {
      node.Act();
      Message message = peer.Next(node.core());
      auto& counts = node.core().Implausible(message) ? dropped : handled;
      ++counts.at(static_cast<std::size_t>(node.core().role()));
      node.core().Step(std::move(message));
      if (step % 3 == 0) node.core().Step(peer.Next(node.core()));
      node.Drain();
    }
  }
  EXPECT_GT(std::ranges::min(dropped), 200);
  EXPECT_GT(std::ranges::min(handled), 200);
}

}  // namespace
}  // namespace flotilla::raft
