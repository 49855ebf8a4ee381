// Reads and watches of the etcd API through a follower.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <string>

#include "server/etcd/api/backend.h"
#include "server/etcd/api/single_write.h"
#include "tests/node/system/shards.h"
#include "tests/sim/loads/etcd_client.h"

namespace flotilla {
namespace {

class LocalReads : public Shards {
 protected:
  LocalReads() : Shards(3) {
    keyspace_ = Make({.name = "etcd", .split_keys = {"m"}, .revision_origin = Timestamp()});
    group_ = Ask(0, Puts(keyspace_, {{"a", "first"}})).origin.group;
    leader_ = world_.AwaitLeader(-1, group_);
    follower_ = (leader_ + 1) % 3;
    world_.RunFor(std::chrono::seconds(1));
  }

  Timestamp Put(const std::string& key, const std::string& value) {
    return Ask(leader_, Puts(keyspace_, {{key, value}})).origin.timestamp;
  }
  GatewayAnswer ReadAt(Timestamp at) {
    return world_.Wait(world_.Begin(follower_,
                                    GetCall{.keyspace = keyspace_, .key = "a", .as_of = at},
                                    std::chrono::seconds(5), ReadBy::kNearest));
  }
  template <class Response>
  Response Next(sim::EtcdCall& call) {
    std::optional<Response> response;
    world_.Await([&] { return response || (response = call.Take<Response>()) || call.end(); });
    EXPECT_TRUE(response) << call.end().value_or(Status());
    return response.value_or(Response());
  }
  etcd::pb::RangeResponse List(bool serializable = false) {
    etcd::pb::RangeRequest request;
    request.set_key("a");
    request.set_range_end("z");
    request.set_serializable(serializable);
    return Next<etcd::pb::RangeResponse>(
        *sim::EtcdCall::Start(world_.cluster(), follower_, "kv/range", &request));
  }
  std::shared_ptr<sim::EtcdCall> Watch(std::int64_t start = 0) {
    etcd::pb::WatchRequest request;
    request.mutable_create_request()->set_key("a");
    request.mutable_create_request()->set_start_revision(start);
    auto call = sim::EtcdCall::Start(world_.cluster(), follower_, "watch");
    call->Request(request);
    EXPECT_TRUE(Next<etcd::pb::WatchResponse>(*call).created());
    return call;
  }
  std::string NextValue(sim::EtcdCall& watch) {
    const auto response = Next<etcd::pb::WatchResponse>(watch);
    return response.events().empty() ? "(none)" : response.events(0).kv().value();
  }
  void ConfigureFrontend(int node, const etcd::Frontend::Options& options) {
    sim::EtcdFrontends::Of(world_.cluster(), node).options() = options;
  }
  // The follower still gets heartbeats.
  void WithholdEntries() {
    world_.network().DropIf(
        [to = world_.IdentityOf(follower_), group = group_](const raft::PeerMessage& message) {
          const auto* const one = std::get_if<raft::GroupMessage>(&message.payload);
          return message.to == to && one != nullptr && one->group == group &&
                 std::holds_alternative<raft::AppendRequest>(one->message.body);
        });
  }

  kv::KeyspaceId keyspace_{0};
  GroupId group_;
  int leader_ = 0;
  int follower_ = 0;
};

TEST_F(LocalReads, NoValueComesFromTheLeader) {
  const auto bytes = std::make_shared<std::size_t>();
  world_.network().DropIf([bytes](const raft::PeerMessage& message) {
    if (const auto* const call = std::get_if<raft::Call>(&message.payload))
      *bytes += call->body.size();
    return false;
  });
  const auto watch = Watch();
  const std::int64_t start = List().header().revision();
  for (const char letter : {'x', 'y', 'z'}) {
    const std::string value(100'000, letter);
    EXPECT_EQ(ReadAt(Put("a", value)).origin.node, world_.IdentityOf(follower_));
    EXPECT_TRUE(List().kvs(0).value() == value);
    EXPECT_TRUE(NextValue(*watch) == value);
  }
  EXPECT_EQ(NextValue(*Watch(start)).back(), 'x');
  EXPECT_LT(*bytes, 100'000u);
}

TEST_F(LocalReads, AListAsksItsShardsTogether) {
  Make({.name = "wide",
        .split_keys = {"b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"},
        .revision_origin = Timestamp()});
  ConfigureFrontend(follower_, {.keyspace = "wide"});
  constexpr Duration kRoundTrip = std::chrono::milliseconds(40);
  world_.network().SetWeather({.latency_min = kRoundTrip / 2, .latency_max = kRoundTrip / 2});
  world_.RunFor(std::chrono::seconds(5));
  List();
  const MonoTime begun = world_.loop().now();
  List();
  EXPECT_LE((world_.loop().now() - begun) / kRoundTrip, 3);
}

TEST_F(LocalReads, DistantListsAndContendedCommitsAcrossShardsHaveNoLongTail) {
  constexpr Duration kRoundTrip = std::chrono::milliseconds(150);
  world_.network().SetWeather({.latency_min = kRoundTrip / 2, .latency_max = kRoundTrip * 11 / 20});
  world_.RunFor(std::chrono::seconds(10));
  for (int node = 0; node < 3; ++node) ConfigureFrontend(node, {});
  etcd::pb::RangeRequest all;
  all.set_key("a");
  all.set_range_end("zz");
  struct Client {
    std::shared_ptr<sim::EtcdCall> call;
    MonoTime begun;
  };
  std::array<Client, 15> clients;  // The first three list.
  Random random(1);
  Duration longest{};
  int slow = 0;
  for (int step = 0; step < 6'000; ++step) {
    world_.RunFor(std::chrono::milliseconds(10));
    for (int i = 0; i < std::ssize(clients); ++i) {
      auto& [call, begun] = clients[i];
      if (call && i < 3) longest = std::max(longest, world_.loop().now() - begun);
      if (call && !call->end()) continue;
      ASSERT_TRUE(!call || call->end()->ok()) << *call->end();
      const bool warm = step > 1'000;
      if (call && warm && world_.loop().now() - begun >= 10 * kRoundTrip) ++slow;
      etcd::pb::TxnRequest txn;
      const std::string pair = std::to_string(random.Next() % 4);
      for (const std::string& key : {"a" + pair, "z" + pair}) {
        txn.add_success()->mutable_request_range()->set_key(key);
        txn.add_success()->mutable_request_put()->set_key(key);
      }
      call = i < 3 ? sim::EtcdCall::Start(world_.cluster(), i, "kv/range", &all)
                   : sim::EtcdCall::Start(world_.cluster(), i % 3, "kv/txn", &txn);
      begun = world_.loop().now();
    }
  }
  EXPECT_LT(slow, 25) << "of about 600 transactions";
  EXPECT_LE(longest / kRoundTrip, 5);
}

TEST_F(LocalReads, AnEventWaitsForNoTick) {
  const auto watch = Watch();
  for (int i = 0; i < 30; ++i) {
    world_.RunFor(std::chrono::milliseconds(333));
    Put("a", std::to_string(i));
    world_.RunFor(std::chrono::milliseconds(4));
    ASSERT_TRUE(watch->Take<etcd::pb::WatchResponse>()) << i;
  }
}

TEST_F(LocalReads, ALaggingFollowerFallsBackToTheLeader) {
  const auto watch = Watch();
  WithholdEntries();
  const MonoTime begun = world_.loop().now();
  EXPECT_EQ(NodeWorld::ValueOf(ReadAt(Put("a", "new"))), "new");
  EXPECT_LT(world_.loop().now() - begun, std::chrono::milliseconds(200));
  EXPECT_EQ(NextValue(*watch), "new");
  EXPECT_LT(world_.loop().now() - begun, std::chrono::milliseconds(1500));
}

TEST_F(LocalReads, AWatchFromAReadWithoutAQuorumMissesNothing) {
  WithholdEntries();
  Put("a", "missed");
  Put("n", "later");
  world_.RunFor(std::chrono::milliseconds(100));
  world_.CutOff(follower_);
  const etcd::pb::RangeResponse stale = List(/*serializable=*/true);
  ASSERT_EQ(stale.count(), 2);
  EXPECT_EQ(stale.kvs(0).value(), "first");
  world_.network().HealAll();
  world_.RunFor(std::chrono::seconds(5));
  EXPECT_EQ(NextValue(*Watch(stale.header().revision() + 1)), "missed");
}

TEST_F(LocalReads, AWatchWithoutAQuorumReplaysHistoryAndGoesOnLater) {
  const std::int64_t start = List().header().revision();
  Put("a", "before");
  world_.RunFor(std::chrono::seconds(1));
  world_.CutOff(follower_);
  world_.RunFor(std::chrono::seconds(3));
  Put("a", "during");
  const MonoTime begun = world_.loop().now();
  const auto from_past = Watch(start), from_now = Watch();
  EXPECT_EQ(NextValue(*from_past), "before");
  EXPECT_LT(world_.loop().now() - begun, std::chrono::seconds(1));
  world_.RunFor(std::chrono::seconds(30));
  world_.network().HealAll();
  EXPECT_EQ(NextValue(*from_past), "during");
  EXPECT_EQ(NextValue(*from_now), "during");
}

TEST_F(LocalReads, AWatchReplaysHistoryWhileOnlyItsShardLacksAQuorum) {
  const std::int64_t start = List().header().revision();
  Put("a", "before");
  world_.RunFor(std::chrono::seconds(1));
  world_.network().DropIf([group = group_](const raft::PeerMessage& message) {
    const auto* const one = std::get_if<raft::GroupMessage>(&message.payload);
    return one != nullptr && one->group == group;
  });
  world_.Begin(leader_, Puts(keyspace_, {{"b", "wakes the group"}}));
  world_.RunFor(std::chrono::seconds(3));
  EXPECT_EQ(NextValue(*Watch(start)), "before");
}

TEST_F(LocalReads, AWatchOfTheFutureIsCreatedSoonAfterTheQuorumHasGone) {
  const std::int64_t start = List().header().revision() + 20'000 * std::int64_t{kRevisionsPerMs};
  world_.CutOff(follower_);
  const MonoTime begun = world_.loop().now();
  const auto watch = Watch(start);
  EXPECT_LT(world_.loop().now() - begun, std::chrono::seconds(2));
  world_.network().HealAll();
  world_.RunFor(std::chrono::seconds(5));
  Put("a", "early");
  world_.RunFor(std::chrono::seconds(20));
  Put("a", "late");
  EXPECT_EQ(NextValue(*watch), "late");
}

TEST_F(LocalReads, AProgressRequestIsAnsweredInAnOutageAndAfterIt) {
  const auto watch = Watch();
  Put("b", "not watched");
  const std::int64_t before = List().kvs(1).mod_revision();
  world_.RunFor(std::chrono::seconds(2));
  WithholdEntries();
  Put("a", "missed");
  Put("n", "later");
  world_.RunFor(std::chrono::milliseconds(10));
  world_.CutOff(follower_);
  const MonoTime begun = world_.loop().now();
  etcd::pb::WatchRequest request;
  request.mutable_progress_request();
  watch->Request(request);
  const auto progress = Next<etcd::pb::WatchResponse>(*watch);
  EXPECT_LT(world_.loop().now() - begun, std::chrono::seconds(2));
  EXPECT_EQ(progress.watch_id(), -1);
  EXPECT_GE(progress.header().revision(), before);
  world_.RunFor(std::chrono::seconds(30));
  world_.network().HealAll();
  const auto missed = Next<etcd::pb::WatchResponse>(*watch);
  ASSERT_EQ(missed.events_size(), 1);
  EXPECT_GT(missed.events(0).kv().mod_revision(), progress.header().revision());
  EXPECT_EQ(Next<etcd::pb::WatchResponse>(*watch).watch_id(), -1);
}

TEST_F(LocalReads, ASlowSerializableListIsStillASnapshot) {
  WithholdEntries();
  Put("a", "new");
  const MonoTime until = world_.loop().now() + std::chrono::milliseconds(900);
  world_.network().DropIf([this, until](const raft::PeerMessage& message) {
    const auto* const one = std::get_if<raft::GroupMessage>(&message.payload);
    return one != nullptr && one->group == group_ && world_.loop().now() < until;
  });
  // The list has to wait for this entry.
  world_.Begin(leader_, Puts(keyspace_, {{"b", ""}}));
  world_.RunFor(std::chrono::milliseconds(10));
  EXPECT_EQ(List(/*serializable=*/true).kvs(0).value(), "new");
}

TEST_F(LocalReads, ATransactionThatPutsAndDeletesAKeyIsOneWrite) {
  etcd::pb::TxnRequest txn;
  etcd::pb::PutRequest& put = *txn.add_success()->mutable_request_put();
  put.set_key("x");
  put.set_lease(7);
  etcd::pb::DeleteRangeRequest& removal = *txn.add_success()->mutable_request_delete_range();
  removal.set_key("x");
  removal.set_range_end(std::string(1, '\0'));
  EXPECT_TRUE(etcd::AsBranchingWrite(txn, {.id = keyspace_}, *world_.node(0).DirectoryView()));

  txn.mutable_success()->SwapElements(0, 1);
  removal.set_key("w");
  const auto write =
      etcd::AsBranchingWrite(txn, {.id = keyspace_}, *world_.node(0).DirectoryView());
  EXPECT_TRUE(write && write->guards->LeaseOf(2) == LeaseId(7));
  put.clear_lease();
  for (const char* key : {"w", "x", "x0"}) Put(key, "old");
  const auto response =
      Next<etcd::pb::TxnResponse>(*sim::EtcdCall::Start(world_.cluster(), leader_, "kv/txn", &txn));
  EXPECT_EQ(response.responses(0).response_delete_range().deleted(), 3);
  ASSERT_EQ(List().count(), 2);
  EXPECT_EQ(List().kvs(1).version(), 2);
}

// if (A) delete all;  if (B) { if (C) put x } else { if (D) put x }
TEST_F(LocalReads, ADeletionBeforeNestedPutsIsOneWriteWithTheNetEffect) {
  for (unsigned holding = 0; holding < 16; ++holding) {
    const auto holds = [&](int bit) { return (holding >> bit & 1) != 0; };
    const auto nest = [&](etcd::pb::RequestOp* op, int bit) {
      etcd::pb::Compare& exists = *op->mutable_request_txn()->add_compare();
      exists.set_key(holds(bit) ? "x" : "missing");
      exists.set_result(etcd::pb::Compare::GREATER);
      return op->mutable_request_txn();
    };
    etcd::pb::TxnRequest txn;
    auto& removal = *nest(txn.add_success(), 0)->add_success()->mutable_request_delete_range();
    removal.set_key("w");
    removal.set_range_end(std::string(1, '\0'));
    etcd::pb::TxnRequest& outer = *nest(txn.add_success(), 1);
    nest(outer.add_success(), 2)->add_success()->mutable_request_put()->set_key("x");
    nest(outer.add_failure(), 3)->add_success()->mutable_request_put()->set_key("x");
    ASSERT_TRUE(etcd::AsBranchingWrite(txn, {.id = keyspace_}, *world_.node(0).DirectoryView()));

    for (const char* key : {"x", "y"}) Put(key, "old");
    const std::int64_t version = List().kvs(1).version();
    const auto response = Next<etcd::pb::TxnResponse>(
        *sim::EtcdCall::Start(world_.cluster(), leader_, "kv/txn", &txn));
    const int puts = holds(holds(1) ? 2 : 3) ? 1 : 0;
    const etcd::pb::RangeResponse after = List();
    ASSERT_EQ(after.count(), holds(0) ? 1 + puts : 3) << holding;
    if (after.count() > 1) EXPECT_EQ(after.kvs(1).version(), version + puts) << holding;
    if (!holds(0)) continue;
    EXPECT_EQ(response.responses(0).response_txn().responses(0).response_delete_range().deleted(),
              2);
  }
}

TEST_F(LocalReads, AFullNodeRefusesListsFirstAndWatchesLast) {
  sim::SimCluster& cluster = world_.cluster();
  ConfigureFrontend(follower_, {.calls_max = 4});
  const auto admits = [&](const char* range_end) {
    etcd::pb::RangeRequest request;
    request.set_key("a");
    request.set_range_end(range_end);
    const auto call = sim::EtcdCall::Start(cluster, follower_, "kv/range", &request);
    world_.Await([&] { return call->end().has_value(); });
    return call->end() == absl::OkStatus();
  };
  std::vector watches{Watch(), Watch()};
  EXPECT_TRUE(admits("z"));
  watches.push_back(Watch());
  EXPECT_FALSE(admits("z"));
  EXPECT_TRUE(admits(""));
  watches.push_back(Watch());
  EXPECT_FALSE(admits(""));
  EXPECT_EQ(NextValue(*Watch(1)), "first");
}

TEST_F(LocalReads, ASerializableReadAfterARestartWaitsForTheQuorum) {
  // This entry brings the keyspace's commit to the follower's disk.
  Make({.name = "other"});
  world_.RunFor(std::chrono::seconds(1));
  world_.cluster().Kill(follower_);
  Put("a", "new");
  ASSERT_TRUE(world_.cluster().Start(follower_));
  world_.Await([&] { return world_.node(follower_).DirectoryView()->Find(keyspace_) != nullptr; });
  const etcd::pb::RangeResponse response = List(/*serializable=*/true);
  ASSERT_EQ(response.count(), 1);
  EXPECT_EQ(response.kvs(0).value(), "new");
}

// The result of so many predicates is derived from reads.
TEST_F(LocalReads, TheReportedBranchIsTheOneTakenWhileAKeyExpires) {
  etcd::pb::TxnRequest txn;
  etcd::pb::Compare& exists = *txn.add_compare();
  exists.set_key("b");
  exists.set_range_end("c");
  exists.set_result(etcd::pb::Compare::GREATER);
  for (const bool succeeded : {true, false}) {
    auto& put = *(succeeded ? txn.add_success() : txn.add_failure())->mutable_request_put();
    put.set_key("a");
    put.set_value(succeeded ? "success" : "failure");
  }
  for (int i = 0; i < 40; ++i) txn.add_success()->mutable_request_txn();
  for (std::uint64_t i = 0; i < 100; ++i) {
    const kv::CommandView command{.keyspace = keyspace_,
                                  .ops = {{.key = "b", .ttl_ms = 1 + i % 10}}};
    Ask(leader_, WriteCall{Bytes(kv::EncodeCommand(command))});
    const auto response = Next<etcd::pb::TxnResponse>(
        *sim::EtcdCall::Start(world_.cluster(), leader_, "kv/txn", &txn));
    ASSERT_EQ(List().kvs(0).value(), response.succeeded() ? "success" : "failure");
  }
}

}  // namespace
}  // namespace flotilla
