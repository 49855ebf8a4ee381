// Three simulated nodes with the tenants `red` and `blue`, and calls to their etcd front end.
#pragma once

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "tests/node/system/node_world.h"
#include "tests/sim/loads/tenant_load.h"

namespace flotilla {

class TenantWorld : public ::testing::Test {
 protected:
  using Call = std::shared_ptr<sim::EtcdCall>;

  TenantWorld() {
    world_.cluster().SetFeedOptions({.memory_bytes = 1 << 20});
    StartNodes();
    for (const char* const name : {"red", "blue"}) {
      const DirectoryAnswer made =
          world_.Change(0, sim::NewTenantCall(sim::EtcdLoad::SpecOf(name)));
      EXPECT_TRUE(made.status.ok()) << made.status;
    }
  }
  ~TenantWorld() override { world_.cluster().CrashAll(); }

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

}  // namespace flotilla
