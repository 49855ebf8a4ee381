#include "server/etcd/api/method_table.h"

#include <algorithm>
#include <vector>

#include "server/etcd/api/methods.h"

namespace flotilla::etcd {
namespace {

using enum MethodInfo::Kind;

std::string GrpcPathOf(std::string_view name) {
  std::string path = "/" + std::string(name);
  path[path.rfind('.')] = '/';
  return path;
}

template <auto kServe>
MethodInfo Unary(std::string_view name, std::string_view http_path, MethodInfo::Kind kind = kUnary,
                 std::optional<Method> metric = {}) {
  return [&]<class Request, class Response>(Task<Status> (*)(Context*, Request*, Response*)) {
    const auto serve = [](Context* context, Message* request, Message* response) {
      return kServe(context, static_cast<Request*>(request), static_cast<Response*>(response));
    };
    return MethodInfo{name,
                      GrpcPathOf(name),
                      http_path,
                      kind,
                      &Request::default_instance(),
                      &Response::default_instance(),
                      serve,
                      metric};
  }(kServe);
}

template <auto kServe, class Request>
MethodInfo Stream(std::string_view name, std::string_view http_path) {
  const auto serve = [](Context* context, Message*, Message*) { return kServe(context); };
  return {name, GrpcPathOf(name), http_path, kStream, &Request::default_instance(), nullptr, serve};
}

MethodInfo Resuming(MethodInfo method) {
  method.resumes = true;
  return method;
}

std::vector<MethodInfo> MarkDataMethods(std::vector<MethodInfo> methods) {
  for (MethodInfo& method : methods) {
    method.uses_data =
        method.kind >= kUnary && !method.resumes && !method.http_path.starts_with("maintenance/");
  }
  return methods;
}

}  // namespace

std::span<const MethodInfo> AllMethods() {
  static const auto* const methods = new std::vector<MethodInfo>(MarkDataMethods({
      Unary<Range>("etcdserverpb.KV.Range", "kv/range", kUnary, Method::kGet),
      Stream<RangeStream, pb::RangeRequest>("etcdserverpb.KV.RangeStream", "kv/rangestream"),
      Unary<Put>("etcdserverpb.KV.Put", "kv/put", kUnary, Method::kPut),
      Unary<DeleteRange>("etcdserverpb.KV.DeleteRange", "kv/deleterange", kUnary,
                         Method::kDeleteRange),
      Unary<Txn>("etcdserverpb.KV.Txn", "kv/txn", kUnary, Method::kExecute),
      Unary<Compact>("etcdserverpb.KV.Compact", "kv/compaction"),
      Resuming(Stream<Watch, pb::WatchRequest>("etcdserverpb.Watch.Watch", "watch")),
      Unary<LeaseGrant>("etcdserverpb.Lease.LeaseGrant", "lease/grant"),
      Unary<LeaseRevoke>("etcdserverpb.Lease.LeaseRevoke", "lease/revoke"),
      Resuming(Stream<LeaseKeepAlive, pb::LeaseKeepAliveRequest>(
          "etcdserverpb.Lease.LeaseKeepAlive", "lease/keepalive")),
      Unary<LeaseTimeToLive>("etcdserverpb.Lease.LeaseTimeToLive", "lease/timetolive"),
      Unary<LeaseLeases>("etcdserverpb.Lease.LeaseLeases", "lease/leases"),
      Unary<Lock>("v3lockpb.Lock.Lock", "lock/lock", kWaiting),
      Unary<Unlock>("v3lockpb.Lock.Unlock", "lock/unlock"),
      Unary<Campaign>("v3electionpb.Election.Campaign", "election/campaign", kWaiting),
      Unary<Proclaim>("v3electionpb.Election.Proclaim", "election/proclaim"),
      Unary<Leader>("v3electionpb.Election.Leader", "election/leader"),
      Resuming(Stream<Observe, v3electionpb::LeaderRequest>("v3electionpb.Election.Observe",
                                                            "election/observe")),
      Unary<Resign>("v3electionpb.Election.Resign", "election/resign"),
      // Patroni asks for the members before it logs in.
      Unary<MemberList>("etcdserverpb.Cluster.MemberList", "cluster/member/list", kPublic),
      Unary<MemberAdd>("etcdserverpb.Cluster.MemberAdd", "cluster/member/add", kManagement),
      Unary<MemberRemove>("etcdserverpb.Cluster.MemberRemove", "cluster/member/remove",
                          kManagement),
      Unary<MemberUpdate>("etcdserverpb.Cluster.MemberUpdate", "cluster/member/update",
                          kManagement),
      Unary<MemberPromote>("etcdserverpb.Cluster.MemberPromote", "cluster/member/promote",
                           kManagement),
      Unary<Defragment>("etcdserverpb.Maintenance.Defragment", "maintenance/defragment", kWaiting),
      Unary<Hash>("etcdserverpb.Maintenance.Hash", "maintenance/hash", kWaiting),
      Unary<HashKV>("etcdserverpb.Maintenance.HashKV", "maintenance/hashkv", kWaiting),
      Stream<SaveSnapshot, pb::SnapshotRequest>("etcdserverpb.Maintenance.Snapshot",
                                                "maintenance/snapshot"),
      Unary<MoveLeader>("etcdserverpb.Maintenance.MoveLeader", "maintenance/transfer-leadership",
                        kManagement),
      Unary<Alarm>("etcdserverpb.Maintenance.Alarm", "maintenance/alarm", kStatus),
      Unary<MemberStatus>("etcdserverpb.Maintenance.Status", "maintenance/status", kStatus),
      Resuming(Unary<Authenticate>("etcdserverpb.Auth.Authenticate", "auth/authenticate", kPublic)),
      Unary<AuthStatus>("etcdserverpb.Auth.AuthStatus", "auth/status", kStatus),
      Unary<AuthEnable>("etcdserverpb.Auth.AuthEnable", "auth/enable", kManagement),
      Unary<AuthDisable>("etcdserverpb.Auth.AuthDisable", "auth/disable", kManagement),
      Unary<UserAdd>("etcdserverpb.Auth.UserAdd", "auth/user/add", kManagement),
      Unary<UserGet>("etcdserverpb.Auth.UserGet", "auth/user/get", kManagement),
      Unary<UserList>("etcdserverpb.Auth.UserList", "auth/user/list", kManagement),
      Unary<UserDelete>("etcdserverpb.Auth.UserDelete", "auth/user/delete", kManagement),
      Unary<UserChangePassword>("etcdserverpb.Auth.UserChangePassword", "auth/user/changepw",
                                kManagement),
      Unary<UserGrantRole>("etcdserverpb.Auth.UserGrantRole", "auth/user/grant", kManagement),
      Unary<UserRevokeRole>("etcdserverpb.Auth.UserRevokeRole", "auth/user/revoke", kManagement),
      Unary<RoleAdd>("etcdserverpb.Auth.RoleAdd", "auth/role/add", kManagement),
      Unary<RoleGet>("etcdserverpb.Auth.RoleGet", "auth/role/get", kManagement),
      Unary<RoleList>("etcdserverpb.Auth.RoleList", "auth/role/list", kManagement),
      Unary<RoleDelete>("etcdserverpb.Auth.RoleDelete", "auth/role/delete", kManagement),
      Unary<RoleGrantPermission>("etcdserverpb.Auth.RoleGrantPermission", "auth/role/grant",
                                 kManagement),
      Unary<RoleRevokePermission>("etcdserverpb.Auth.RoleRevokePermission", "auth/role/revoke",
                                  kManagement),
  }));
  return *methods;
}

const MethodInfo* FindMethod(std::string_view http_path) {
  const std::span<const MethodInfo> all = AllMethods();
  const auto found = std::ranges::find(all, http_path, &MethodInfo::http_path);
  return found == all.end() ? nullptr : &*found;
}

}  // namespace flotilla::etcd
