// Watches, leases and locks on whole simulated nodes: their limits, and rare sequences of events.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kv/format/txn_command.h"
#include "node/lease/lease_store.h"
#include "shard/wire/forward_codec.h"
#include "tests/node/system/shards.h"

namespace flotilla {
namespace {

using std::chrono::minutes;
using std::chrono::seconds;

struct RecordingSink final : WatchSink {
  void OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) override {
    unconsumed += bytes;
    for (const WatchUpdate& update : updates) {
      created = true;
      checkpoint = update.checkpoint;
      error.Update(update.error);
      for (const auto& change : update.changes) keys.push_back(change->key);
    }
  }
  std::uint64_t WriteInFlight() override { return stalled ? 1 : 0; }
  void Disconnect() override { disconnected = true; }

  bool stalled = false;
  bool disconnected = false;
  bool created = false;
  Timestamp checkpoint;
  Status error;
  std::vector<std::string> keys;
  std::size_t unconsumed = 0;
};

std::vector<GatewayRequest> RequestsForwardedIn(const raft::PeerMessage& message) {
  const auto* call = std::get_if<raft::Call>(&message.payload);
  if (call == nullptr ||
      call->method != static_cast<std::uint32_t>(raft::PeerMethod::kForwardRequests)) {
    return {};
  }
  return DecodeForwardedRequests(call->body, MonoTime()).value().requests;
}

class Coordination : public Shards {
 protected:
  Coordination() : Shards(3) {}

  MonoTime Soon() { return world_.loop().now() + seconds(10); }

  template <class Result, class Start>
  Result Await(Start start) {
    auto result = std::make_shared<std::optional<Result>>();
    start([result](Result given) { *result = std::move(given); });
    EXPECT_TRUE(world_.Await([&] { return result->has_value(); }, seconds(20)));
    return result->value_or(Result(absl::UnknownError("no response")));
  }
  LeaseId Grant(Duration ttl) {
    const auto start = [&](auto done) {
      world_.node(0).leases().Grant({.ttl = ttl}, Soon(), done);
    };
    return Await<StatusOr<LeaseInfo>>(start).value().id;
  }
  Status Revoke(LeaseId lease) {
    return Await<Status>([&](auto done) { world_.node(1).leases().Revoke(lease, {Soon()}, done); });
  }
  Duration Renew(int node, LeaseId lease) {
    const auto start = [&](auto done) {
      world_.node(node).leases().KeepAlive({lease}, {Soon()}, done);
    };
    return Await<StatusOr<std::vector<Duration>>>(start).value().front();
  }
  void RenewEverySecond(LeaseId lease, int times) {
    for (int i = 0; i < times; ++i) {
      world_.RunFor(seconds(1));
      ASSERT_GT(Renew(i % 2, lease), Duration(0));
    }
  }
  std::map<GroupId, raft::Index> LogEnds() {
    std::map<GroupId, raft::Index> ends;
    const auto info = Await<StatusOr<NodeInfo>>([&](auto done) { world_.node(0).Info(done); });
    for (const GroupInfo& group : info->groups) ends[group.group] = group.core.last;
    return ends;
  }
  Status Attach(LeaseId lease, int first, int count) {
    std::vector<std::pair<std::string, std::string>> rows;
    for (int i = first; i < first + count; ++i) rows.emplace_back("k" + std::to_string(i), "v");
    WriteCall write = Puts(kv::kDefaultKeyspace, rows);
    write.guards = std::make_shared<const WriteGuards>(
        WriteGuards{.leases = std::vector<LeaseId>(rows.size(), lease)});
    return Ask(2, write).status;
  }
  StatusOr<AcquireResult> TryLock(const std::string& name, LeaseId lease) {
    return Await<StatusOr<AcquireResult>>([&](auto done) {
      world_.node(0).named_locks().Acquire(
          {.lock = {.name = name}, .lease = lease, .wait = Duration(0)}, done);
    });
  }
  std::unique_ptr<WatchStream> Watch(const std::shared_ptr<RecordingSink>& sink, WatchSpec spec) {
    std::unique_ptr<WatchStream> stream = world_.node(0).feeds().Open(sink);
    stream->Add({std::move(spec)});
    EXPECT_TRUE(world_.Await([&] { return sink->created; }));
    return stream;
  }

  // They expire a second apart, after 30 s, and each fills a page. Returns the last one's version.
  Timestamp PutLargeExpiring(const std::vector<std::string>& keys) {
    const std::string value(3 << 20, 'v');
    Timestamp last;
    for (const std::string& key : keys) {
      kv::CommandView command{.keyspace = kv::kDefaultKeyspace};
      command.ops.push_back({.key = key, .value = value, .ttl_ms = 30'000});
      const GatewayAnswer answer = Ask(0, WriteCall{Bytes(kv::EncodeCommand(command))});
      EXPECT_TRUE(answer.status.ok()) << answer.status;
      if (answer.status.ok()) last = std::get<kv::WriteResult>(answer.result).timestamp;
      world_.RunFor(seconds(1));
    }
    return last;
  }
};

TEST_F(Coordination, ASlowWatcherTakesBoundedMemoryAndMissesNothing) {
  const auto slow = std::make_shared<RecordingSink>();
  const auto fast = std::make_shared<RecordingSink>();
  const auto slow_stream = Watch(slow, {});
  const auto fast_stream = Watch(fast, {});
  std::vector<std::string> written;
  for (int i = 0; i < 40; ++i) {
    written.push_back("k" + std::to_string(i));
    ASSERT_TRUE(world_.Put(1, written.back(), std::string(500'000, 'v')).status.ok());
    ASSERT_TRUE(world_.Await([&] { return fast->keys == written; }, seconds(1)));
    fast_stream->Consumed(std::exchange(fast->unconsumed, 0));
  }
  world_.RunFor(seconds(2));
  EXPECT_LT(slow->unconsumed, 5U << 20);
  EXPECT_EQ(world_.node(0).feeds().stats().fell_behind, 1U);
  EXPECT_EQ(world_.node(0).feeds().stats().queued_bytes, 0U);
  EXPECT_TRUE(world_.Await([&] {
    slow_stream->Consumed(std::exchange(slow->unconsumed, 0));
    return slow->keys == written;
  }));
}

TEST_F(Coordination, StalledStreamsShareABudgetAndGiveWay) {
  std::vector<std::pair<std::shared_ptr<RecordingSink>, std::unique_ptr<WatchStream>>> stalled(600);
  for (auto& [sink, stream] : stalled) {
    sink = std::make_shared<RecordingSink>();
    sink->stalled = true;
    stream = Watch(sink, {});
  }
  const auto large = std::make_shared<RecordingSink>();
  const auto small = std::make_shared<RecordingSink>();
  const auto large_stream = Watch(large, {});
  const auto small_stream = Watch(small, {.range = {.start = "s"}});
  world_.RunFor(seconds(5));
  ASSERT_TRUE(world_.Put(1, "large", std::string(1 << 20, 'v')).status.ok());
  ASSERT_TRUE(world_.Put(1, "small", "v").status.ok());
  EXPECT_TRUE(world_.Await([&] { return !small->keys.empty(); }, std::chrono::milliseconds(100)));
  EXPECT_FALSE(stalled.front().first->disconnected);
  std::size_t unsent_max = 0;
  const auto has_both = [&] {
    std::erase_if(stalled, [](const auto& one) { return one.first->disconnected; });
    large_stream->Consumed(std::exchange(large->unconsumed, 0));
    std::size_t unsent = 0;
    for (const auto& [sink, stream] : stalled) unsent += sink->unconsumed;
    unsent_max = std::max(unsent_max, unsent);
    return large->keys.size() == 2;
  };
  for (int i = 0; i < 50 && !has_both(); ++i) world_.RunFor(std::chrono::milliseconds(100));
  EXPECT_THAT(large->keys, testing::ElementsAre("large", "small"));
  EXPECT_LT(unsent_max, FeedOptions().memory_bytes + (2 << 20));
  EXPECT_FALSE(large->disconnected || small->disconnected);
}

TEST_F(Coordination, AWatchResumesAmongTheExpiriesOfAnOutage) {
  const std::vector<std::string> keys{"a", "b", "c", "d", "e"};
  Timestamp position = PutLargeExpiring(keys);
  for (int node = 0; node < 3; ++node) world_.cluster().Crash(node);
  world_.RunFor(minutes(1));
  for (int node = 0; node < 3; ++node) ASSERT_TRUE(world_.cluster().Start(node));
  ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));

  const auto read_from = [&](Timestamp after) {
    auto sink = std::make_shared<RecordingSink>();
    const auto stream = Watch(sink, {.after = after, .previous_values = true});
    world_.RunFor(seconds(1));
    return sink;
  };
  const Timestamp in_gap = read_from(position)->checkpoint;
  EXPECT_EQ(ReasonOf(read_from(in_gap.Previous())->error), Reason::kTimestampTooOld);
  std::vector<std::string> expired;
  for (std::size_t i = 0; i < keys.size() && expired != keys; ++i) {
    const auto sink = read_from(position);
    ASSERT_EQ(sink->error, Status());
    expired.insert(expired.end(), sink->keys.begin(), sink->keys.end());
    position = sink->checkpoint;
  }
  EXPECT_EQ(expired, keys);
}

TEST_F(Coordination, AWatchResumesAmongExpiriesThatItsNodeSawBeforeItKnewOfTheOutage) {
  PutLargeExpiring({"a", "b", "c", "d", "e"});
  const auto sink = std::make_shared<RecordingSink>();
  const auto stream = Watch(sink, {.previous_values = true});
  const NodeId behind = world_.IdentityOf(0);
  world_.network().DropIf([&](const raft::PeerMessage& message) {
    const auto* const one = std::get_if<raft::GroupMessage>(&message.payload);
    return one != nullptr && one->group == kDirectoryGroup && message.to == behind &&
           !std::holds_alternative<raft::Heartbeat>(one->message.body);
  });
  for (const int node : {1, 2}) world_.cluster().Crash(node);
  world_.RunFor(minutes(1));
  for (const int node : {1, 2}) ASSERT_TRUE(world_.cluster().Start(node));
  world_.RunFor(seconds(5));
  ASSERT_TRUE(world_.Put(1, "after", "1").status.ok());
  world_.RunFor(seconds(5));
  world_.network().DropIf(nullptr);
  ASSERT_TRUE(world_.Await([&] { return !sink->keys.empty(); }));
  world_.RunFor(seconds(2));
  ASSERT_TRUE(world_.node(0).DirectoryView()->recovery().HasSkipped(sink->checkpoint));

  const auto resumed = std::make_shared<RecordingSink>();
  const auto resumed_stream = Watch(resumed, {.after = sink->checkpoint});
  world_.RunFor(seconds(1));
  EXPECT_EQ(resumed->error, Status());
  EXPECT_EQ(sink->keys.size() + resumed->keys.size(), 6u);
}

TEST_F(Coordination, TheLagNamesTheShardThatIsDownAndOtherWatchesGoOn) {
  const kv::KeyspaceId keyspace = Make({.name = "a", .replicas = 1, .split_keys = {"h", "p"}});
  const auto image = world_.node(0).DirectoryView();
  const ShardDescriptor* down = nullptr;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.keyspace == keyspace && !shard.Has(world_.IdentityOf(0))) down = &shard;
  }
  ASSERT_NE(down, nullptr);
  const auto wide = std::make_shared<RecordingSink>();
  const auto other = std::make_shared<RecordingSink>();
  const auto wide_stream = Watch(wide, {.range = {.keyspace = keyspace}});
  const auto other_stream = Watch(other, {});
  const int machine = down->Has(world_.IdentityOf(1)) ? 1 : 2;
  world_.cluster().Kill(machine);
  world_.RunFor(seconds(5));
  ASSERT_TRUE(world_.Put(0, "k", "v").status.ok());
  EXPECT_TRUE(world_.Await([&] { return !other->keys.empty(); }, seconds(1)));
  const FeedStats stats = world_.node(0).feeds().stats();
  EXPECT_GT(stats.lag, seconds(2));
  EXPECT_EQ(image->Find(stats.blocking_group)->voters, down->voters);
  EXPECT_TRUE(wide->error.ok());
}

TEST_F(Coordination, ALostReadDoesNotStallAWatchThatCatchesUp) {
  // Only a node without a replica forwards the read.
  const kv::KeyspaceId keyspace =
      world_
          .Change(0, CreateKeyspaceCall{{.name = "lone", .replicas = 1, .retention = seconds(600)}})
          .keyspace;
  const auto put = [&](std::string_view key) {
    const kv::CommandView command{.keyspace = keyspace, .ops = {{.key = key, .value = "v"}}};
    return world_.Wait(world_.Begin(0, WriteCall{Bytes(kv::EncodeCommand(command))}));
  };
  const AnswerOrigin start = put("before").origin;
  ASSERT_TRUE(put("missed").status.ok());
  world_.RunFor(seconds(6));
  const auto dropped = std::make_shared<bool>(false);
  world_.network().DropIf([dropped](const raft::PeerMessage& message) {
    if (*dropped) return false;
    return *dropped =
               std::ranges::any_of(RequestsForwardedIn(message), [](const GatewayRequest& request) {
                 const auto* changes = std::get_if<ChangesCall>(&request.call);
                 return changes != nullptr && changes->request.bulk;
               });
  });
  const auto sink = std::make_shared<RecordingSink>();
  const auto stream = world_.node((world_.AwaitLeader(-1, start.group) + 1) % 3).feeds().Open(sink);
  stream->Add({{.range = {keyspace}, .after = start.timestamp}});
  EXPECT_TRUE(world_.Await([&] { return !sink->keys.empty(); }, seconds(6)));
  EXPECT_TRUE(*dropped);
  EXPECT_THAT(sink->keys, testing::ElementsAre("missed"));
}

TEST_F(Coordination, AWatchEndsWithItsKeyspaceAndLeavesNothingBehind) {
  const auto sink = std::make_shared<RecordingSink>();
  const auto stream = Watch(sink, {.range = {.keyspace = Make({.name = "a"})}});
  ASSERT_TRUE(Change(1, DropKeyspaceCall{"a"}).status.ok());
  ASSERT_TRUE(world_.Await([&] { return !sink->error.ok(); }));
  EXPECT_EQ(ReasonOf(sink->error), Reason::kKeyspaceNotFound);
  world_.RunFor(seconds(3));
  EXPECT_EQ(world_.node(0).feeds().stats().shards, 0U);
}

TEST_F(Coordination, ARevocationThatEndsTheLeaseDoesNotClaimToHaveNoEffect) {
  const kv::KeyspaceId keyspace = Make({.name = "a", .replicas = 1, .split_keys = {"h", "p"}});
  const LeaseId lease = Grant(minutes(10));
  WriteCall write = Puts(keyspace, {{"a", "v"}, {"i", "v"}, {"q", "v"}});
  write.guards = std::make_shared<const WriteGuards>(WriteGuards{.leases = {lease, lease, lease}});
  ASSERT_TRUE(Ask(0, write).status.ok());
  world_.RunFor(seconds(1));
  world_.cluster().Kill(2);
  world_.RunFor(seconds(3));
  EXPECT_EQ(ReasonOf(Revoke(lease)), Reason::kOutcomeUnknown);
}

TEST_F(Coordination, AnAcquisitionThatHasQueuedDoesNotClaimToHaveNoEffect) {
  ASSERT_TRUE(TryLock("lock", Grant(minutes(1))).value().fence);
  const LeaseId lease = Grant(minutes(1));
  const auto acquired = Await<StatusOr<AcquireResult>>([&](auto done) {
    world_.node(0).named_locks().Acquire(
        {.lock = {.name = "lock"}, .lease = lease, .wait = seconds(3)}, done);
    world_.RunFor(seconds(1));
    world_.CutOff(0);
  });
  EXPECT_EQ(ReasonOf(acquired.status()), Reason::kOutcomeUnknown) << acquired.status();
}

TEST_F(Coordination, NoPutSucceedsAfterItsLeaseWasReportedAsEnded) {
  const int revoker = world_.AwaitLeader(-1, kDirectoryGroup);
  const int leader = (revoker + 1) % 3;
  world_.node(world_.AwaitLeader())
      .TransferLeadership(kFirstDataGroup, world_.IdentityOf(leader), Soon(), [](const auto&) {});
  ASSERT_TRUE(world_.Await([&] { return world_.node(leader).Leads(kFirstDataGroup); }));
  const LeaseId lease = Grant(minutes(1));
  ASSERT_TRUE(Attach(lease, 0, 1).ok());
  // The revocation's seal does not reach the shard.
  world_.network().DropIf([](const raft::PeerMessage& message) {
    return std::ranges::any_of(RequestsForwardedIn(message), [](const GatewayRequest& request) {
      const auto* write = std::get_if<WriteCall>(&request.call);
      return write != nullptr && kv::IsTxnCommand(write->command.view());
    });
  });
  world_.node(revoker).leases().Revoke(lease, {Soon()}, [](const Status&) {});
  world_.RunFor(std::chrono::milliseconds(50));
  const auto info = Await<StatusOr<LeaseInfo>>([&](auto done) {
    world_.node(leader).leases().Inspect(lease, /*with_keys=*/false, {Soon()}, done);
  });
  ASSERT_EQ(ReasonOf(info.status()), Reason::kLeaseNotFound);
  world_.network().DropIf([](const raft::PeerMessage&) { return false; });
  EXPECT_EQ(ReasonOf(Attach(lease, 1, 1)), Reason::kLeaseNotFound);
}

TEST_F(Coordination, AnIdleClusterWritesNothingAfterItsLastLease) {
  ASSERT_TRUE(Revoke(Grant(minutes(10))).ok());
  world_.RunFor(seconds(10));
  const auto before = LogEnds();
  world_.RunFor(seconds(20));
  EXPECT_EQ(LogEnds(), before);
  ASSERT_TRUE(Attach(Grant(seconds(1)), 0, 1).ok());
  world_.RunFor(std::chrono::milliseconds(1'400));
  EXPECT_EQ(world_.Read(0, "k0"), "(none)");
}

TEST_F(Coordination, WatchesAndRenewalsWriteNothing) {
  const LeaseId lease = Grant(seconds(3));
  ASSERT_TRUE(Attach(lease, 0, 1).ok());
  const auto sink = std::make_shared<RecordingSink>();
  const auto stream = Watch(sink, {.range = {.keyspace = Make({.name = "a"})}});
  RenewEverySecond(lease, 100);
  const auto before = LogEnds();
  const Timestamp checkpoint = sink->checkpoint;
  RenewEverySecond(lease, 100);
  EXPECT_EQ(LogEnds(), before);
  EXPECT_GT(sink->checkpoint, checkpoint);
  world_.RunFor(seconds(1));
  const auto page = Await<StatusOr<LeasePage>>(
      [&](auto done) { world_.node(2).leases().List(LeaseId(), 1, {Soon()}, done); });
  EXPECT_EQ(std::chrono::round<seconds>(page.value().leases.at(0).remaining), seconds(2));
  world_.RunFor(std::chrono::milliseconds(1'900));
  EXPECT_EQ(world_.Read(0, "k0"), "v");
  world_.RunFor(std::chrono::milliseconds(400));
  EXPECT_EQ(world_.Read(0, "k0"), "(none)");
}

TEST_F(Coordination, RenewingAndInspectingWriteNothingWhileAVoterIsDown) {
  const LeaseId lease = Grant(seconds(5));
  RenewEverySecond(lease, 2);
  world_.cluster().Kill(2);
  RenewEverySecond(lease, 10);
  const auto before = LogEnds();
  RenewEverySecond(lease, 8);
  const auto info = Await<StatusOr<LeaseInfo>>([&](auto done) {
    world_.node(0).leases().Inspect(lease, /*with_keys=*/false, {Soon()}, done);
  });
  EXPECT_GT(info.value().remaining, seconds(4));
  EXPECT_EQ(LogEnds(), before);
  ASSERT_TRUE(world_.cluster().Start(2));
  RenewEverySecond(lease, 20);
}

TEST_F(Coordination, TheCheckpointOfAnIdleWatchStaysWithinTheRetention) {
  const auto sink = std::make_shared<RecordingSink>();
  const auto stream = Watch(
      sink,
      {.range = {.keyspace = Change(0, CreateKeyspaceCall{{.name = "a", .retention = seconds(30)}})
                                 .keyspace},
       .checkpoint_interval = seconds(1)});
  world_.RunFor(seconds(100));
  const std::uint64_t checkpoint_ms = MillisecondsOf(sink->checkpoint);
  EXPECT_LE(MillisecondsOf(world_.Put(0, "k", "v").origin.timestamp) - checkpoint_ms, 15'000U);
}

TEST_F(Coordination, AMonitorThatHasMissedRenewalsDoesNotEndTheLease) {
  const LeaseId lease = Grant(seconds(4));
  RenewEverySecond(lease, 3);
  world_.network().DropIf([](const raft::PeerMessage& message) {
    const auto* call = std::get_if<raft::Call>(&message.payload);
    return call != nullptr &&
           call->method == static_cast<std::uint32_t>(raft::PeerMethod::kLeaseTimers);
  });
  RenewEverySecond(lease, 10);
}

TEST_F(Coordination, ARenewalThatRacesWithTheExpiryFailsOrHolds) {
  using Ttls = StatusOr<std::vector<Duration>>;
  std::vector<LeaseId> leases(200);
  std::ranges::generate(leases, [this] { return Grant(seconds(5)); });
  for (int round = 0; round < 2; ++round) {
    world_.RunFor(seconds(1));
    ASSERT_TRUE(Await<Ttls>([&](auto done) {
                  world_.node(0).leases().KeepAlive(leases, {Soon()}, done);
                }).ok());
  }
  world_.RunFor(std::chrono::milliseconds(5'090));
  std::vector<LeaseId> renewed;
  for (const LeaseId lease : leases) {
    world_.node(0).leases().KeepAlive({lease}, {Soon()}, [&renewed, lease](const Ttls& ttls) {
      if (ttls.value().front() > Duration(0)) renewed.push_back(lease);
    });
    world_.RunFor(std::chrono::microseconds(250));
  }
  world_.RunFor(seconds(2));
  EXPECT_THAT(renewed.size(), testing::AllOf(testing::Gt(0), testing::Lt(leases.size())));
  for (const LeaseId lease : renewed) ASSERT_GT(Renew(1, lease), Duration(0));
}

TEST_F(Coordination, NewMonitorsCountTheWholeTtlFromWhenTheyTakeOver) {
  const LeaseId lease = Grant(seconds(3));
  ASSERT_TRUE(Attach(lease, 0, 1).ok());
  const kv::KeyspaceId rows = world_.node(0).DirectoryView()->FindKeyspace(kLeaseKeyspaceName)->id;
  const std::string foreign = LeaseRenewal{seconds(3), {NodeId(99)}}.Encode();
  ASSERT_TRUE(Ask(0, Puts(rows, {{LeaseRowKey(lease, LeaseRow::kRenewal), foreign}})).status.ok());
  // Node 99 could renew it for five seconds.
  world_.RunFor(seconds(8));
  EXPECT_EQ(world_.Read(0, "k0"), "v");
  world_.RunFor(seconds(1));
  EXPECT_EQ(world_.Read(0, "k0"), "(none)");
}

TEST_F(Coordination, FrequentOutagesDoNotKeepAnAbandonedLease) {
  ASSERT_TRUE(Attach(Grant(seconds(3)), 0, 1).ok());
  for (int outage = 0; outage < 12; ++outage) {
    for (const int node : {1, 2}) world_.loop().Pause(sim::SimCluster::IdOf(node));
    world_.RunFor(seconds(3));
    for (const int node : {1, 2}) world_.loop().Resume(sim::SimCluster::IdOf(node), {});
    world_.RunFor(seconds(2));
  }
  EXPECT_EQ(world_.Read(0, "k0"), "(none)");
}

TEST_F(Coordination, ALeaseHoldsTwentyThousandKeysAndEndsOnlyThoseStillAttached) {
  const LeaseId lease = Grant(minutes(10));
  ASSERT_TRUE(Attach(lease, 0, 10'000).ok());
  ASSERT_TRUE(Attach(lease, 10'000, 10'000).ok());
  EXPECT_EQ(world_.Read(0, "k19999"), "v");
  const kv::CommandView clear{.ops = {{.kind = kv::WriteKind::kDeleteRange}}};
  ASSERT_TRUE(Ask(0, WriteCall{Bytes(kv::EncodeCommand(clear))}).status.ok());
  ASSERT_TRUE(Attach(lease, 10'000, 9'999).ok());
  ASSERT_TRUE(world_.Put(0, "k10001", "detached").status.ok());
  ASSERT_TRUE(Revoke(lease).ok());
  const auto left = std::get<kv::ScanPage>(Ask(0, ScanCall{}).result).rows;
  ASSERT_EQ(left.size(), 1U);
  EXPECT_EQ(left.front().value, "detached");
  EXPECT_EQ(ReasonOf(Revoke(lease)), Reason::kLeaseNotFound);
  EXPECT_EQ(ReasonOf(Attach(lease, 0, 1)), Reason::kLeaseNotFound);
}

TEST_F(Coordination, ElectionsDoNotProlongALease) {
  const LeaseId lease = Grant(seconds(5));
  const MonoTime granted = world_.loop().now();
  ASSERT_TRUE(Attach(lease, 0, 1).ok());
  while (world_.Read(0, "k0") != "(none)" && world_.loop().now() < granted + seconds(20)) {
    for (const GroupId group : {kDirectoryGroup, kFirstDataGroup, GroupId(3)}) {
      world_.node(0).TransferLeadership(group, NodeId(), Soon(), [](const StatusOr<NodeId>&) {});
    }
    world_.RunFor(std::chrono::milliseconds(300));
  }
  EXPECT_GE(world_.loop().now(), granted + seconds(5));
  EXPECT_LT(world_.loop().now(), granted + seconds(8));
}

TEST_F(Coordination, RestartsOfAllNodesDoNotKeepALongLeaseForEver) {
  const LeaseId lease = Grant(minutes(3));
  const MonoTime granted = world_.loop().now();
  ASSERT_TRUE(Attach(lease, 0, 1).ok());
  world_.RunFor(seconds(70));
  for (int node = 0; node < 3; ++node) world_.cluster().Kill(node);
  for (int node = 0; node < 3; ++node) ASSERT_TRUE(world_.cluster().Start(node));
  world_.RunFor(granted + minutes(3) - world_.loop().now());
  EXPECT_EQ(world_.Read(0, "k0"), "v");
  world_.RunFor(seconds(25));
  EXPECT_EQ(world_.Read(0, "k0"), "(none)");
}

TEST_F(Coordination, AKeyWithoutALeaseDoesNotHoldALock) {
  // A restored backup has such keys.
  ASSERT_TRUE(world_.Put(0, "job/0000000000000001", "").status.ok());
  const LeaseId first = Grant(minutes(1));
  const LeaseId second = Grant(minutes(1));
  EXPECT_TRUE(TryLock("job/0", second).value().fence);
  EXPECT_TRUE(TryLock("job", first).value().fence);
  const AcquireResult refused = TryLock("job", second).value();
  EXPECT_FALSE(refused.fence);
  EXPECT_EQ(refused.holder.lease, first);
}

TEST_F(Coordination, ALockWaiterIsWokenEvenIfCheckpointsHaveFilledItsWindow) {
  world_.cluster().SetFeedOptions({.window_bytes = 1});
  world_.cluster().Kill(0);
  ASSERT_TRUE(world_.cluster().Start(0));
  ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  const LeaseId holder = Grant(minutes(1));
  ASSERT_TRUE(TryLock("job", holder).value().fence);
  const auto acquired = std::make_shared<bool>(false);
  world_.node(0).named_locks().Acquire(
      {.lock = {.name = "job"}, .lease = Grant(minutes(1))},
      [acquired](const StatusOr<AcquireResult>& got) { *acquired = got.ok() && got->fence; });
  world_.RunFor(seconds(1));
  ASSERT_FALSE(*acquired);
  ASSERT_TRUE(Revoke(holder).ok());
  EXPECT_TRUE(world_.Await([&] { return *acquired; }, seconds(1)));
}

TEST_F(Coordination, TheKeyspaceOfLeasesIsProtected) {
  Grant(minutes(1));
  const std::string name(kLeaseKeyspaceName);
  const ReplicationChange async{.mode = ReplicationMode::kAsync};
  for (const DirectoryCall& call :
       std::vector<DirectoryCall>{DropKeyspaceCall{name}, CreateKeyspaceCall{{.name = name}},
                                  AlterKeyspaceCall{.name = name, .replication = async},
                                  SetReplicationCall{.group = GroupId(3), .change = async}}) {
    EXPECT_EQ(ReasonOf(Change(0, call).status), Reason::kBadRequest);
  }
  EXPECT_FALSE(world_.node(0).gateway().FindKeyspace(name));
}

}  // namespace
}  // namespace flotilla
