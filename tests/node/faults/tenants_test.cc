// Tenants on whole simulated nodes, through the etcd front end with kvd's AccessControl.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "base/revisions.h"
#include "server/etcd/api/errors.h"
#include "shard/directory/tenancy.h"
#include "tests/node/system/node_world.h"
#include "tests/sim/loads/tenant_load.h"

namespace flotilla {
namespace {

class Tenants : public ::testing::Test {
 protected:
  using Call = std::shared_ptr<sim::EtcdCall>;

  Tenants() {
    world_.cluster().SetFeedOptions({.memory_bytes = 1 << 20});
    StartNodes();
    for (const char* const name : {"red", "blue"}) {
      const DirectoryAnswer made =
          world_.Change(0, sim::NewTenantCall(sim::EtcdLoad::SpecOf(name)));
      EXPECT_TRUE(made.status.ok()) << made.status;
    }
  }
  ~Tenants() override { world_.cluster().CrashAll(); }

  void StartNodes() {
    for (int node = 0; node < 3; ++node) EXPECT_TRUE(world_.cluster().Start(node));
    EXPECT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  }

  // The empty `tenant` stands for the clients without one.
  Call Start(const std::string& tenant, const char* path, const etcd::Message* request) {
    return sim::EtcdCall::Start(world_.cluster(), 0, path, request, false, tenant);
  }
  template <class Response>
  StatusOr<Response> Next(const Call& call, Duration within = std::chrono::seconds(10)) {
    std::optional<Response> response;
    world_.Await([&] { return (response = call->Take<Response>()) || call->end(); }, within);
    if (response) return *std::move(response);
    return call->end().value_or(absl::DeadlineExceededError("no response"));
  }
  template <class Response>
  StatusOr<Response> Ask(const std::string& tenant, const char* path,
                         const etcd::Message& request) {
    return Next<Response>(Start(tenant, path, &request));
  }

  StatusOr<std::int64_t> Put(const std::string& tenant, const std::string& key,
                             std::size_t bytes = 1) {
    etcdserverpb::PutRequest put;
    put.set_key(key);
    put.set_value(std::string(bytes, 'v'));
    ASSIGN_OR_RETURN(const auto response, Ask<etcdserverpb::PutResponse>(tenant, "kv/put", put));
    return response.header().revision();
  }
  StatusOr<etcdserverpb::RangeResponse> List(const std::string& tenant, const std::string& from,
                                             std::int64_t revision, std::int64_t limit = 0) {
    etcdserverpb::RangeRequest range;
    range.set_key(from);
    range.set_range_end("z");
    range.set_revision(revision);
    range.set_limit(limit);
    return Ask<etcdserverpb::RangeResponse>(tenant, "kv/range", range);
  }
  Status Grant(const std::string& tenant, std::int64_t id) {
    etcdserverpb::LeaseGrantRequest grant;
    grant.set_id(id);
    grant.set_ttl(600);
    return Ask<etcdserverpb::LeaseGrantResponse>(tenant, "lease/grant", grant).status();
  }
  std::vector<std::int64_t> LeasesOf(const std::string& tenant) {
    const auto listed = Ask<etcdserverpb::LeaseLeasesResponse>(tenant, "lease/leases",
                                                               etcdserverpb::LeaseLeasesRequest());
    std::vector<std::int64_t> ids;
    for (const auto& lease : listed.value().leases()) ids.push_back(lease.id());
    std::ranges::sort(ids);
    return ids;
  }
  // It returns once the watch is created.
  Call Watch(const std::string& tenant) {
    const Call call = Start(tenant, "watch", nullptr);
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_key("k");
    call->Request(request);
    EXPECT_TRUE(Next<etcdserverpb::WatchResponse>(call).ok());
    return call;
  }
  KeyspaceDescriptor KeyspaceOf(const std::string& name) {
    return *world_.node(0).DirectoryView()->FindKeyspace(name);
  }

  NodeWorld world_{{}, /*nodes=*/3, /*spares=*/0, /*old_founders=*/false, /*start=*/false};
};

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
    ASSERT_TRUE(Put("blue", "k").ok());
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
