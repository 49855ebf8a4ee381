// Keyspaces that are retained, undropped and replaced.
#include "shard/directory/keyspace_lifecycle.h"

#include <gtest/gtest.h>

#include "base/timestamp.h"
#include "kv/format/control.h"
#include "tests/node/faults/backup_world.h"
#include "tests/node/system/recovering.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

class KeyspaceLifecycle : public testing::Test {
 protected:
  using Rows = BackupWorld::Rows;

  kv::KeyspaceId Create(const std::string& name) {
    return world_.Change(0, CreateKeyspaceCall{{.name = name, .split_keys = {"m"}}}).keyspace;
  }
  Reason Put(kv::KeyspaceId keyspace, const std::vector<std::string>& keys) {
    kv::CommandView command{.keyspace = keyspace};
    for (const std::string& key : keys) command.ops.push_back({.key = key, .value = "v"});
    return ReasonOf(
        world_.Wait(world_.Begin(0, WriteCall{Bytes(kv::EncodeCommand(command))})).status);
  }
  Reason RunJob(DirectoryCall call) {
    const DirectoryAnswer answer = world_.Change(0, std::move(call));
    if (answer.status.ok()) {
      EXPECT_TRUE(world_.Await([&] { return world_.Job(answer.job).state == JobState::kDone; }))
          << world_.Job(answer.job).step;
    }
    return ReasonOf(answer.status);
  }
  void Drop(const std::string& name) {
    ASSERT_EQ(RunJob(DropKeyspaceCall{.name = name, .retain = true}), Reason::kNone);
  }
  bool Exists(kv::KeyspaceId keyspace) {
    return world_.node(0).DirectoryView()->Find(keyspace) != nullptr;
  }
  std::size_t LeaseRows() {
    const kv::KeyspaceId leases =
        world_.node(0).DirectoryView()->FindKeyspace(kLeaseKeyspaceName)->id;
    return std::get<kv::ScanPage>(
               world_.Wait(world_.Begin(0, ScanCall{.request = {.keyspace = leases}})).result)
        .rows.size();
  }

  BackupWorld world_;
};

TEST_F(KeyspaceLifecycle, AnUndropBringsBackTheKeysAndTakesTransactionsAgain) {
  const kv::KeyspaceId first = Create("a");
  Put(first, {"b", "y"});
  Drop("a");
  EXPECT_EQ(Put(first, {"late"}), Reason::kKeyspaceNotFound);
  Put(Create("a"), {"second"});
  EXPECT_EQ(RunJob(UndropKeyspaceCall{.name = "a"}), Reason::kKeyspaceExists);
  ASSERT_EQ(RunJob(UndropKeyspaceCall{.name = "a", .replace = true}), Reason::kNone);
  EXPECT_EQ(Put(first, {"c", "z"}), Reason::kNone);
  EXPECT_EQ(world_.All("a"), (Rows{{"b", "v"}, {"c", "v"}, {"y", "v"}, {"z", "v"}}));
  ASSERT_EQ(RunJob(UndropKeyspaceCall{.name = "a", .into = "b"}), Reason::kNone);
  EXPECT_EQ(world_.All("b"), (Rows{{"second", "v"}}));
}

TEST_F(KeyspaceLifecycle, NoUndroppedKeyOutlivesItsLease) {
  const kv::KeyspaceId keyspace = Create("a");
  const LeaseId brief = world_.Grant(seconds(3));
  world_.Attach(brief, keyspace, {"command"});
  world_.Attach(brief, keyspace, {"b", "y"});
  world_.Attach(brief, kv::kDefaultKeyspace, {"elsewhere"});
  world_.Attach(world_.Grant(seconds(15)), keyspace, {"live"});
  Drop("a");
  world_.RunFor(seconds(5));
  EXPECT_EQ(world_.All(), Rows());
  ASSERT_EQ(RunJob(UndropKeyspaceCall{.name = "a"}), Reason::kNone);
  world_.RunFor(seconds(2));
  EXPECT_EQ(world_.All("a"), (Rows{{"live", "v"}}));
  Drop("a");
  world_.RunFor(seconds(12));
  ASSERT_EQ(RunJob(DropKeyspaceCall{.name = "a"}), Reason::kNone);
  world_.RunFor(seconds(2));
  EXPECT_EQ(LeaseRows(), 0U);
  EXPECT_EQ(RunJob(UndropKeyspaceCall{.name = "a"}), Reason::kKeyspaceNotFound);
}

TEST_F(KeyspaceLifecycle, TheOldestIsPurgedWhenItIsDueOrOneTooMany) {
  world_.BackUp();
  ASSERT_TRUE(world_.End(world_.StartRestore({.location = {}, .replace = true})).ok());
  const kv::KeyspaceId oldest = Create("a");
  Drop("a");
  const std::shared_ptr<const DirectoryImage> image = world_.node(0).DirectoryView();
  const Timestamp now = image->window().end;
  EXPECT_TRUE(BeginPurge(*image, now + TimestampAt(std::chrono::hours(23)).value()).empty());
  EXPECT_FALSE(BeginPurge(*image, now + TimestampAt(kUndropPeriod).value()).empty());
  for (std::size_t i = 0; i < kRetainedKeyspacesMax; ++i) {
    ASSERT_TRUE(Exists(oldest));
    world_.Change(0, CreateKeyspaceCall{{.name = "b", .replicas = 1}});
    Drop("b");
  }
  EXPECT_TRUE(world_.Await([&] { return !Exists(oldest); }));
  world_.RunFor(seconds(5));
  EXPECT_EQ(world_.node(0).DirectoryView()->keyspaces().size(), kRetainedKeyspacesMax + 2);
  EXPECT_TRUE(Exists(kv::kDefaultKeyspace));
}

TEST_F(KeyspaceLifecycle, ANodeThatHasMissedAReplacementServesNothingOfTheOldKeyspace) {
  world_.Write("k", "backup");
  world_.BackUp();
  world_.Write("k", "later");
  world_.CutOff(2);
  ASSERT_EQ(world_.End(world_.StartRestore({.location = {}, .replace = true})), absl::OkStatus());
  ASSERT_EQ(world_.node(2).gateway().FindKeyspace(""), kv::kDefaultKeyspace);
  const auto read = world_.Begin(2, GetCall{.key = "k"});
  const auto write = world_.Begin(2, NodeWorld::PutCall("k", "lost"));
  world_.network().HealAll();
  EXPECT_FALSE(world_.Wait(read).status.ok());
  EXPECT_FALSE(world_.Wait(write).status.ok());
  // Those may have failed for lack of a leader. These reach the old shard by its keyspace's id.
  world_.RunFor(seconds(2));
  EXPECT_EQ(world_.Read(2, "k"), "NOT_READY");
  EXPECT_EQ(Put(kv::kDefaultKeyspace, {"lost"}), Reason::kNotReady);
  EXPECT_EQ(world_.All(), (Rows{{"k", "backup"}}));
  ASSERT_EQ(RunJob(UndropKeyspaceCall{.name = "default", .replace = true}), Reason::kNone);
  EXPECT_EQ(world_.All(), (Rows{{"k", "later"}}));
}

class ReplacedShardIsDown : public KeyspaceLifecycle {
 protected:
  void SetUp() override {
    old_ =
        world_.Change(0, CreateKeyspaceCall{{.name = "a", .replicas = 1, .split_keys = {"h", "p"}}})
            .keyspace;
    Put(old_, {"b", "i", "y"});
    world_.BackUp();
    down_ = world_.AwaitLeader(-1, kDirectoryGroup) == 1 ? 2 : 1;
  }
  bool IsSwapping() { return HasPendingReplacement(*world_.node(0).DirectoryView()); }

  const RestoreRequest replace_{
      .location = {}, .keyspace = "default", .into = "a", .replace = true};
  kv::KeyspaceId old_;
  int down_ = 0;
};

TEST_F(ReplacedShardIsDown, TheSwapDoesNotBegin) {
  const auto run = world_.StartRestore(replace_);
  world_.CutOff(down_);
  const Status refusal = world_.End(run);
  EXPECT_EQ(ReasonOf(refusal), Reason::kNoQuorum);
  EXPECT_NE(MessageOf(refusal).find("cannot be reached"), std::string::npos) << refusal;
  EXPECT_EQ(world_.node(0).gateway().FindKeyspace("a"), old_);
  world_.network().HealAll();
  EXPECT_EQ(world_.End(world_.StartRestore(replace_)), absl::OkStatus());
  EXPECT_EQ(world_.All("a"), Rows());
}

TEST_F(ReplacedShardIsDown, ASwapThatHasBegunWaitsForIt) {
  world_.StartRestore(replace_);
  ASSERT_TRUE(world_.Await([&] { return IsSwapping(); }));
  world_.CutOff(down_);
  world_.RunFor(seconds(90));
  EXPECT_TRUE(IsSwapping());
  world_.network().HealAll();
  EXPECT_TRUE(world_.Await([&] { return !IsSwapping(); }));
  EXPECT_EQ(world_.All("a"), Rows());
}

TEST_F(ReplacedShardIsDown, ARecoveryEndsTheWait) {
  world_.StartRestore(replace_);
  ASSERT_TRUE(world_.Await([&] { return IsSwapping(); }));
  LoseAndRecover(world_, {down_});
  EXPECT_TRUE(world_.Await([&] { return !IsSwapping(); }, seconds(60)));
  EXPECT_NE(world_.node(0).gateway().FindKeyspace("a"), old_);
  EXPECT_EQ(world_.All("a"), Rows());
}

TEST_F(KeyspaceLifecycle, ACancelledReplacementLeavesTheLiveKeyspaceAlone) {
  world_.Fill(100);
  world_.BackUp();
  const auto run = world_.StartRestore({.location = {}, .replace = true});
  ASSERT_TRUE(world_.Await([&] { return run->progress.rows > 0; }));
  world_.Write("during", "v");
  ASSERT_TRUE(world_.Change(0, CancelJobCall{run->progress.job}).status.ok());
  EXPECT_EQ(ReasonOf(world_.End(run)), Reason::kCancelled);
  EXPECT_TRUE(
      world_.Await([&] { return world_.node(0).DirectoryView()->keyspaces().size() == 1; }));
  EXPECT_EQ(world_.All().size(), 101U);
}

TEST(SealedShard, IgnoresTheCommandsOfEarlierJobs) {
  kv::ShardRange range;
  const auto sealed_after = [&](auto change) {
    const kv::ControlCommand command =
        kv::DecodeControl(kv::EncodeControl({range.epoch, change})).value();
    const std::string stored =
        kv::EncodeShardRange(kv::Evaluate(command, kFirstDataGroup, range, {}).range);
    return kv::DecodeShardRange(stored, range) && range.sealed();
  };
  EXPECT_TRUE(sealed_after(kv::Close{.job = 1}));
  EXPECT_FALSE(sealed_after(kv::Reopen{.job = 2}));
  EXPECT_FALSE(sealed_after(kv::Close{.job = 1}));
  EXPECT_TRUE(sealed_after(kv::Close{.job = 3}));
  EXPECT_TRUE(sealed_after(kv::Reopen{.job = 2}));
}

}  // namespace
}  // namespace flotilla
