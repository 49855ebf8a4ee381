// Tenants on whole simulated nodes, through the etcd front end with kvd's AccessControl.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/revisions.h"
#include "server/etcd/api/errors.h"
#include "shard/directory/tenancy.h"
#include "tests/node/faults/tenant_world.h"

namespace flotilla {
namespace {

using Tenants = TenantWorld;

TEST_F(Tenants, EachHasItsOwnLeaseIds) {
  for (const char* const tenant : {"", "red", "blue"})
    EXPECT_EQ(Grant(tenant, 7), Status()) << tenant;
  EXPECT_EQ(Grant("red", 7), ErrorOf(etcd::Failure::kLeaseExists));
  EXPECT_EQ(Grant("red", 8), Status());
  etcdserverpb::LeaseRevokeRequest revoke;
  revoke.set_id(7);
  EXPECT_TRUE(Ask<etcdserverpb::LeaseRevokeResponse>("blue", "lease/revoke", revoke).ok());
  EXPECT_EQ(LeasesOf(""), std::vector<std::int64_t>{7});
  EXPECT_EQ(LeasesOf("red"), (std::vector<std::int64_t>{7, 8}));
  EXPECT_TRUE(LeasesOf("blue").empty());
}

TEST_F(Tenants, TheCountOfAPageIsNotAnothers) {
  for (const char* const key : {"a", "b", "c", "d", "e"}) ASSERT_TRUE(Put("red", key).ok());
  for (const char* const key : {"a", "b"}) ASSERT_TRUE(Put("blue", key).ok());
  const std::int64_t revision = Put("blue", "c").value();
  const Timestamp at = Revisions(KeyspaceOf("blue").revision_origin).TimestampOf(revision);
  EXPECT_EQ(
      List("red", "a", Revisions(KeyspaceOf("red").revision_origin).Of(at), 1).value().count(), 5);
  EXPECT_EQ(List("blue", std::string("a\0", 2), revision, 1).value().count(), 2);
}

TEST_F(Tenants, ACompactionIsTheTenantsOwn) {
  std::map<std::string, std::int64_t> first;
  for (const char* const tenant : {"", "red", "blue"}) first[tenant] = Put(tenant, "a").value();
  world_.RunFor(std::chrono::seconds(1));
  etcdserverpb::CompactionRequest compact;
  compact.set_revision(Put("red", "a").value());
  ASSERT_TRUE(Ask<etcdserverpb::CompactionResponse>("red", "kv/compaction", compact).ok());
  for (const auto& [tenant, revision] : first)
    EXPECT_EQ(List(tenant, "a", revision).ok(), tenant != "red") << tenant;
}

TEST_F(Tenants, AnAlarmStopsOnlyThoseWhoRaisedIt) {
  etcdserverpb::AlarmRequest alarm;
  alarm.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  alarm.set_alarm(etcdserverpb::NOSPACE);
  ASSERT_TRUE(Ask<etcdserverpb::AlarmResponse>("red", "maintenance/alarm", alarm).ok());
  EXPECT_TRUE(Put("", "a").ok());
  ASSERT_TRUE(Ask<etcdserverpb::AlarmResponse>("", "maintenance/alarm", alarm).ok());
  for (const char* const tenant : {"", "red"})
    EXPECT_EQ(Put(tenant, "a").status(), ErrorOf(etcd::Failure::kNoSpace));
  EXPECT_TRUE(Put("blue", "a").ok());
}

TEST_F(Tenants, OpenCallsLeaveRoomForOthers) {
  sim::EtcdFrontends::Of(world_.cluster(), 0).options().calls_max = 100;
  ASSERT_TRUE(Put("red", "a").ok());
  std::vector<Call> flood(200);
  for (Call& call : flood) call = Start("red", "watch", nullptr);
  world_.RunFor(std::chrono::seconds(1));
  EXPECT_TRUE(flood.back()->end());
  EXPECT_EQ(Put("blue", "a").status(), Status());
  EXPECT_EQ(List("blue", "a", 0).status(), Status());
}

TEST_F(Tenants, SlowWatchesDelayNoOtherTenantsEvents) {
  std::vector<Call> unread(100);
  for (Call& call : unread) call = Watch("red");
  const Call read = Watch("blue");
  for (int i = 0; i < 10; ++i) {
    ASSERT_TRUE(Put("red", "k", 20'000).ok());
    ASSERT_TRUE(Put("blue", "k", 20'000).ok());  // Small events never wait.
    const auto event = Next<etcdserverpb::WatchResponse>(read, std::chrono::milliseconds(500));
    ASSERT_EQ(event.status(), Status()) << i;
    EXPECT_EQ(event->events_size(), 1);
  }
}

TEST_F(Tenants, AQuotaOfBytesOutlastsItsLeadersAndEndsWithTheKeys) {
  constexpr std::size_t kQuota = 100'000;
  ASSERT_TRUE(
      world_.Change(1, AlterKeyspaceCall{.name = "red", .quota = QuotaChange{.bytes = kQuota}})
          .status.ok());
  // The keys alternate between the two shards.
  std::size_t written = 0;
  for (; written < 2 * kQuota; written += 1000) {
    if (!Put("red", (written % 2000 == 0 ? "a" : "x") + std::to_string(written), 1000).ok()) break;
  }
  EXPECT_GT(written, kQuota * 98 / 100);
  EXPECT_LT(written, kQuota * 110 / 100);
  for (int node = 0; node < 3; ++node) world_.cluster().Crash(node);
  StartNodes();
  world_.RunFor(std::chrono::seconds(3));
  EXPECT_EQ(Put("red", "b").status(), ErrorOf(etcd::Failure::kNoSpace));
  EXPECT_EQ(
      ReasonOf(world_
                   .Wait(world_.Begin(1, WriteCall{.command = Bytes(kv::EncodeCommand(
                                                       {.keyspace = KeyspaceOf("red").id,
                                                        .ops = {{.key = "b", .value = "v"}}}))}))
                   .status),
      Reason::kQuotaExceeded);
  EXPECT_TRUE(Put("blue", "b").ok());
  etcdserverpb::DeleteRangeRequest removal;
  removal.set_key("x");
  removal.set_range_end("y");
  ASSERT_TRUE(Ask<etcdserverpb::DeleteRangeResponse>("red", "kv/deleterange", removal).ok());
  world_.RunFor(std::chrono::seconds(3));
  EXPECT_EQ(Put("red", "b").status(), Status());
  EXPECT_LT(UsedBytes(KeyspaceOf("red")), kQuota * 60 / 100);
}

}  // namespace
}  // namespace flotilla
