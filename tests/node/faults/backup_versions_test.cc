// What a restore does with versions and leases.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/node/faults/backup_world.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

class RestoredVersions : public testing::Test {
 protected:
  using Rows = BackupWorld::Rows;

  // Returns the notices.
  std::string Restore(RestoreRequest request = {}) {
    target_.objects() = source_.objects();
    const auto run = target_.StartRestore(std::move(request));
    EXPECT_EQ(target_.End(run), absl::OkStatus());
    return run->notices;
  }
  GatewayAnswer Get(const std::string& key, Timestamp as_of = {}) {
    return target_.Wait(target_.Begin(0, GetCall{.key = key, .as_of = as_of}));
  }

  BackupWorld source_{1};
  BackupWorld target_{1};
};

TEST_F(RestoredVersions, AnUnusedDefaultKeepsThemAndHasNoEarlierHistory) {
  const Timestamp version = source_.Write("k", "v");
  source_.BackUp();
  target_.RunFor(std::chrono::minutes(16));
  EXPECT_EQ(Restore(), "");
  EXPECT_EQ(std::get<kv::GetResult>(Get("k").result).version, version);
  EXPECT_EQ(ReasonOf(Get("k", version).status), Reason::kTimestampTooOld);
}

TEST_F(RestoredVersions, LaterDeletionsInTheTargetHideNoKey) {
  source_.Write("k", "v");
  source_.BackUp();
  target_.RunFor(seconds(10));
  target_.Write("k", "other");
  target_.Write("k", std::nullopt);
  EXPECT_THAT(Restore(), testing::HasSubstr("new versions"));
  EXPECT_EQ(target_.All(), (Rows{{"k", "v"}}));
}

TEST_F(RestoredVersions, TheNextBackupHasThem) {
  source_.Write("k", "v");
  source_.BackUp();
  target_.RunFor(seconds(10));
  target_.BackUp();
  const auto own = target_.objects();
  Restore();
  target_.objects() = own;
  target_.BackUp();
  EXPECT_EQ(target_.Restored(), (Rows{{"k", "v"}}));
}

TEST_F(RestoredVersions, KeysOfCommandsAndTransactionsEndWithTheirLease) {
  const kv::KeyspaceId keyspace =
      source_.Change(0, CreateKeyspaceCall{{.name = "a", .split_keys = {"m"}}}).keyspace;
  const LeaseId lease = source_.Grant(seconds(20));
  source_.Attach(lease, keyspace, {"command"});
  source_.BackUp({.location = {}, .keyspaces = {"a"}});
  source_.Attach(lease, keyspace, {"b", "y"});
  for (int i = 0; i < 4; ++i) source_.BackUp({.location = {}, .keyspaces = {"default"}});
  source_.BackUp({.location = {}, .keyspaces = {"a"}});
  Restore({.location = {}, .keyspace = "a"});
  target_.cluster().Kill(0);
  ASSERT_TRUE(target_.cluster().Start(0));
  target_.RunFor(seconds(19));
  EXPECT_EQ(target_.All("a").size(), 3U);
  target_.RunFor(seconds(6));
  EXPECT_EQ(target_.All("a"), Rows());
}

TEST_F(RestoredVersions, ATimeBetweenBackupsHasTheLeasesAndKeyspacesOfThatTime) {
  source_.BackUp();
  const Timestamp then = source_.Attach(source_.Grant(seconds(5)), kv::kDefaultKeyspace, {"k"});
  source_.RunFor(std::chrono::minutes(5));
  source_.Grant(seconds(5));
  source_.node(0).RunVacuum(GroupId(3), MonoTime::max(),
                            [](const auto& report) { EXPECT_TRUE(report.ok()); });
  source_.RunFor(seconds(20));
  ASSERT_TRUE(source_.Change(0, CreateKeyspaceCall{{.name = "later", .retention = seconds(60)}})
                  .status.ok());
  source_.BackUp();
  EXPECT_THAT(Restore({.location = {}, .timestamp = then}),
              testing::HasSubstr("later is left out"));
  EXPECT_EQ(target_.Read(0, "k"), "v");
  EXPECT_EQ(ReasonOf(target_.End(
                target_.StartRestore({.location = {}, .keyspace = "later", .timestamp = then}))),
            Reason::kBackupNotFound);
  target_.RunFor(seconds(7));
  EXPECT_EQ(target_.Read(0, "k"), "(none)");
}

TEST_F(RestoredVersions, ACopyBesideTheOriginalRevivesNoLease) {
  const kv::KeyspaceId keyspace =
      source_.Change(0, CreateKeyspaceCall{{.name = "a", .revision_origin = Timestamp()}}).keyspace;
  source_.Attach(source_.Grant(seconds(10)), keyspace, {"ended"});
  source_.Attach(source_.Grant(seconds(30)), keyspace, {"live"});
  source_.BackUp();
  source_.RunFor(seconds(12));
  ASSERT_TRUE(
      source_.End(source_.StartRestore({.location = {}, .keyspace = "a", .into = "b"})).ok());
  source_.RunFor(seconds(3));
  EXPECT_EQ(source_.All("b"), (Rows{{"live", "v"}}));
  source_.RunFor(seconds(18));
  EXPECT_EQ(source_.All("b"), Rows());
}

}  // namespace
}  // namespace flotilla
