// Combined commits on whole nodes. A transaction holds the key "a" while requests queue behind it.

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/node/system/transacting_by_hand.h"

namespace flotilla {
namespace {

class Combining : public TransactingByHand {
 protected:
  Combining() {
    MakeTwoShards();
    PutPlain("z", "0");
  }

  NodeWorld::Answer Send(std::vector<kv::WriteOp> ops, std::uint64_t client = 0,
                         const std::optional<WriteGuards>& guards = {},
                         Duration timeout = std::chrono::seconds(10)) {
    const kv::Session session{.client = ClientId(client), .sequence = client == 0 ? 0U : 1U};
    WriteCall write{Bytes(
        kv::EncodeCommand({.keyspace = keyspace_, .session = session, .ops = std::move(ops)}))};
    if (guards) write.guards = std::make_shared<const WriteGuards>(*guards);
    NodeWorld::Answer answer = world_.Begin(0, std::move(write), timeout);
    world_.RunFor(std::chrono::milliseconds(10));
    return answer;
  }
  Txn Hold(const std::string& key) {
    Txn holder = Begin(1, {.locking = Locking::kPessimistic});
    Put(holder, key, "held");
    return holder;
  }
  // Until the result is rolled back, the writes of "a" queue on node 0.
  Txn FormQueue() {
    Txn holder = Hold("a");
    first_ = Send({{.key = "a", .value = "first"}, {.key = "z", .value = "first"}});
    world_.RunFor(std::chrono::milliseconds(100));
    return holder;
  }
  Timestamp CommitOf(const NodeWorld::Answer& write) {
    const GatewayAnswer answer = world_.Wait(write);
    EXPECT_TRUE(answer.status.ok()) << answer.status;
    return answer.origin.timestamp;
  }
  Reason ErrorOf(const NodeWorld::Answer& write) { return ReasonOf(world_.Wait(write).status); }
  std::string ReadAt(const std::string& key, Timestamp at) {
    return NodeWorld::ValueOf(Ask(2, GetCall{.keyspace = keyspace_, .key = key, .as_of = at}));
  }
  LeaseId Grant() {
    auto slot = std::make_shared<std::optional<StatusOr<LeaseInfo>>>();
    world_.node(0).leases().Grant({.ttl = std::chrono::minutes(1)}, Soon(),
                                  [slot](StatusOr<LeaseInfo> lease) { *slot = std::move(lease); });
    return Wait(slot).value().id;
  }
  Status Revoke(LeaseId lease) {
    auto slot = std::make_shared<std::optional<Status>>();
    world_.node(0).leases().Revoke(lease, {Soon()}, [slot](const Status& end) { *slot = end; });
    return Wait(slot);
  }

  NodeWorld::Answer first_;
};

TEST_F(Combining, EachRequestHasItsOwnTimestampAndSeesTheEarlierOnes) {
  const Txn holder = FormQueue();
  const auto swap = Send({{.key = "a",
                           .value = "second",
                           .condition = kv::ConditionKind::kValueIs,
                           .condition_value = "first"},
                          {.key = "y", .value = "new"}});
  const auto removal = Send({{.kind = kv::WriteKind::kDeleteRange, .key = "a", .end = "z"}});
  holder->RollBack();
  const Timestamp at = CommitOf(first_);
  EXPECT_EQ(CommitOf(swap), at + 1);
  const auto removed = std::get<kv::WriteResult>(world_.Wait(removal).result);
  EXPECT_EQ(removed.timestamp, at + 2);
  EXPECT_EQ(removed.affected, 2U);
  EXPECT_EQ(ReadAt("a", at) + ReadAt("y", at), "first(none)");
  EXPECT_EQ(ReadAt("a", at + 1) + ReadAt("y", at + 1), "secondnew");
  EXPECT_EQ(ReadAt("a", at + 2) + ReadAt("z", at + 2), "(none)first");
}

TEST_F(Combining, DeletionsShareACommitAtTheQuota) {
  PutPlain("large", std::string(10'000, 'v'));
  ASSERT_TRUE(world_.Change(0, AlterKeyspaceCall{.name = "t", .quota = QuotaChange{.bytes = 1000}})
                  .status.ok());
  world_.RunFor(std::chrono::seconds(3));
  ASSERT_EQ(ErrorOf(Send({{.key = "a", .value = "v"}})), Reason::kQuotaExceeded);
  const std::vector<kv::WriteOp> ops{{.kind = kv::WriteKind::kDelete, .key = "a"},
                                     {.kind = kv::WriteKind::kDelete, .key = "z"}};
  const Txn holder = Hold("a");
  const auto first = Send(ops);
  world_.RunFor(std::chrono::milliseconds(100));
  const auto second = Send(ops);
  holder->RollBack();
  EXPECT_EQ(CommitOf(first) + 1, CommitOf(second));
}

TEST_F(Combining, AWriteThatIsSentAgainTakesEffectOnce) {
  const std::vector<kv::WriteOp> ops{{.key = "a", .value = "1"}, {.key = "z", .value = "1"}};
  const Txn holder = FormQueue();
  const auto original = Send(ops, 7);
  const auto copy = Send(ops, 7);
  holder->RollBack();
  const Timestamp at = CommitOf(original);
  EXPECT_EQ(CommitOf(copy), at);
  EXPECT_EQ(CommitOf(Send(ops, 7)), at);
  EXPECT_EQ(VersionOf("z"), at);
}

TEST_F(Combining, AFailedConditionNamesTheFinalVersionAndStaysFailed) {
  const std::vector<kv::WriteOp> ops{{.key = "y"},
                                     {.key = "a", .condition = kv::ConditionKind::kAbsent}};
  const Txn holder = FormQueue();
  const auto refused = Send(ops, 7);
  holder->RollBack();
  const Status status = world_.Wait(refused).status;
  EXPECT_EQ(MetadataOf(status).at(std::string(kActualVersionMetadata)),
            std::to_string(CommitOf(first_).value()));
  CommitOf(Send({{.kind = kv::WriteKind::kDelete, .key = "a"}}));
  EXPECT_EQ(world_.Wait(Send(ops, 7)).status, status);
  EXPECT_EQ(Read("y"), "(none)");
}

TEST_F(Combining, AProvisionalTimestampMatchesNoCondition) {
  const Txn holder = FormQueue();
  const auto guess = Send({{.key = "a",
                            .condition = kv::ConditionKind::kVersionIs,
                            .condition_version = Timestamp(std::uint64_t{1} << 62)},
                           {.key = "z"}});
  holder->RollBack();
  EXPECT_EQ(ErrorOf(guess), Reason::kConditionFailed);
}

TEST_F(Combining, KeysGoWithTheLeaseOfTheirLastPut) {
  const LeaseId kept = Grant();
  const LeaseId replaced = Grant();
  const Txn holder = FormQueue();
  Send({{.key = "a"}, {.key = "y"}}, 0, WriteGuards{.leases = {replaced, replaced}});
  const auto missing = Send({{.key = "a"}, {.key = "x"}}, 7, WriteGuards{.leases = {LeaseId(5)}});
  const auto last =
      Send({{.key = "a", .value = "1"}, {.key = "z"}}, 0, WriteGuards{.leases = {kept}});
  holder->RollBack();
  // The request without a lease has its place in the commit too.
  EXPECT_EQ(CommitOf(last), CommitOf(first_) + 3);
  EXPECT_EQ(ErrorOf(missing), Reason::kLeaseNotFound);
  EXPECT_EQ(ErrorOf(Send({{.key = "a"}, {.key = "x"}}, 7)), Reason::kLeaseNotFound);
  ASSERT_TRUE(Revoke(replaced).ok());
  EXPECT_EQ(Read("a") + Read("x") + Read("y"), "1(none)(none)");
  ASSERT_TRUE(Revoke(kept).ok());
  EXPECT_EQ(Read("a"), "(none)");
}

TEST_F(Combining, AFenceHoldsOnlyUntilARequestWritesItsKey) {
  PutPlain("fence", "held");
  const WriteGuards fenced{.fence = Fence{keyspace_, "fence", VersionOf("fence")}};
  const Txn holder = FormQueue();
  const auto release = Send({{.key = "a"}, {.key = "fence"}, {.key = "z"}});
  const auto late = Send({{.key = "a"}, {.key = "y"}}, 0, fenced);
  holder->RollBack();
  CommitOf(release);
  EXPECT_EQ(ErrorOf(late), Reason::kLockLost);
  EXPECT_EQ(Read("y"), "(none)");
}

TEST_F(Combining, ALockedKeyOfOneRequestDoesNotHoldUpTheRound) {
  const Txn other = Hold("y");
  const Txn holder = FormQueue();
  const auto blocked = Send({{.key = "a"}, {.key = "y"}});
  const auto free = Send({{.key = "a"}, {.key = "x"}});
  holder->RollBack();
  EXPECT_EQ(CommitOf(free), CommitOf(first_) + 1);
  EXPECT_FALSE(blocked->has_value());
  other->RollBack();
  CommitOf(blocked);
}

TEST_F(Combining, ARequestForFreeKeysLeavesAStalledQueue) {
  const Txn holder = FormQueue();
  const auto link = Send({{.key = "a"}, {.key = "y"}});
  CommitOf(Send({{.key = "b"}, {.key = "y"}}, 0, {}, std::chrono::seconds(1)));
  CommitOf(Send({{.key = "c"}, {.key = "y"}}, 0, {}, std::chrono::milliseconds(100)));
  holder->RollBack();
  EXPECT_EQ(CommitOf(link), CommitOf(first_) + 1);
}

TEST_F(Combining, ARequestThatTimesOutInTheQueueHasNoEffect) {
  const Txn holder = FormQueue();
  const auto brief = Send({{.key = "a"}, {.key = "y"}}, 0, {}, std::chrono::milliseconds(200));
  EXPECT_FALSE(world_.Wait(brief).status.ok());
  holder->RollBack();
  CommitOf(first_);
  EXPECT_EQ(Read("y"), "(none)");
}

TEST_F(Combining, ARoundKeepsItsPlaceWhenItsFirstRequestIsAboutToTimeOut) {
  const Txn holder = Hold("a");
  const std::vector<kv::WriteOp> ops = {{.key = "a"}, {.key = "z"}};
  Send(ops, 0, {}, std::chrono::milliseconds(200));
  Send(ops, 0, {}, std::chrono::milliseconds(250));
  const auto patient = Send(ops);
  world_.RunFor(std::chrono::milliseconds(210));
  const auto later = world_.Begin(
      2, WriteCall{Bytes(kv::EncodeCommand({.keyspace = keyspace_, .session = {}, .ops = ops}))},
      std::chrono::seconds(10));
  world_.RunFor(std::chrono::milliseconds(200));
  holder->RollBack();
  EXPECT_LT(CommitOf(patient), CommitOf(later));
}

TEST_F(Combining, ACrowdOnOverlappingKeysTakesFewCommits) {
  Random random(1);
  std::vector<NodeWorld::Answer> writes;
  const auto any = [&](const char* prefix) { return prefix + std::to_string(random.Below(20)); };
  while (writes.size() < 400) {
    writes.push_back(world_.Begin(0, Puts(keyspace_, {{any("a"), "1"}, {any("z"), "1"}})));
  }
  std::set<std::uint64_t> commits;
  for (const auto& write : writes) commits.insert(MillisecondsOf(CommitOf(write)));
  EXPECT_LT(commits.size(), 20U);
}

TEST_F(Combining, LargeRequestsTakeSeveralCommits) {
  const Txn holder = FormQueue();
  std::vector<NodeWorld::Answer> writes;
  for (const std::size_t kib : {1'500U, 3'000U, 1'500U, 1'500U}) {
    writes.push_back(Send({{.key = "a", .value = std::string(kib << 10, 'v')}, {.key = "z"}}));
  }
  holder->RollBack();
  std::set<Timestamp> commits;
  for (const auto& write : writes) commits.insert(CommitOf(write));
  EXPECT_EQ(commits.size(), writes.size());
  EXPECT_EQ(VersionOf("a"), *commits.rbegin());
}

TEST_F(Combining, APrepareThatHasLostItsLockDoesNotWaitForTheNewHolder) {
  const Txn txn = Begin(0);
  const std::string anchor = At(keyspace_, "a").first;
  const std::string key = At(keyspace_, "z").first;
  kv::TxnPrepare prepare{
      .anchor = anchor, .part = 1, .valid_until_ms = MillisecondsOf(txn->start()) + 5'000};
  prepare.writes.push_back({.key = key, .value = "1"});
  prepare.checks.push_back({.key = key, .exact = true, .version = VersionOf("z")});
  const Txn holder = Hold("z");
  const MonoTime soon = Soon(std::chrono::milliseconds(100));
  EXPECT_FALSE(Take(0, txn->id(), key, std::move(prepare)).status.ok());
  EXPECT_LT(world_.loop().now(), soon);
}

TEST_F(Combining, NothingWaitsForTheTransactionsOfACoordinatorThatHasRestarted) {
  for (int node = 0; node < 3; ++node) {
    const std::string key = At(keyspace_, "z").first;
    const std::string anchor = At(keyspace_, "a").first;
    const kv::TxnId txn = Begin(node)->id();
    kv::TxnPrepare prepare{.anchor = anchor,
                           .part = 1,
                           .valid_until_ms = MillisecondsOf(Timestamp(txn.value())) + 10'000,
                           .coordinator = world_.IdentityOf(node),
                           .writes = {{.key = key, .value = "orphan"}}};
    ASSERT_TRUE(Take(node, txn, key, std::move(prepare)).status.ok());
    world_.cluster().Crash(node);
    world_.cluster().Start(node);
    ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
    const MonoTime soon = Soon(std::chrono::seconds(1));
    CommitOf(world_.Begin((node + 1) % 3, Puts(keyspace_, {{"z", "later"}})));
    EXPECT_LT(world_.loop().now(), soon) << node;
  }
}

TEST_F(Combining, OthersCommitATransactionWhoseCoordinatorDiedAfterARelease) {
  const std::vector parts{At(keyspace_, "a"), At(keyspace_, "z")};
  const Txn txn = Begin(0);
  Timestamp commit = Prepare(txn, parts, 0, 1'000).origin.timestamp;
  commit = std::max(commit, Prepare(txn, parts, 1, 1'000).origin.timestamp);
  ASSERT_TRUE(
      Take(0, txn->id(), parts[1].first, kv::TxnRelease{commit, 1, parts[1].last}).status.ok());
  const MonoTime before_recovery = Soon(std::chrono::milliseconds(100));
  EXPECT_EQ(VersionOf("z"), commit);
  PutPlain("z", "later");
  EXPECT_LT(world_.loop().now(), before_recovery);
  EXPECT_EQ(VersionOf("a"), commit);
  EXPECT_EQ(Read("z"), "later");
}

}  // namespace
}  // namespace flotilla
