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

}  // namespace

std::span<const MethodInfo> AllMethods() {
  static const auto* const methods = new std::vector<MethodInfo>{
      Unary<Range>("etcdserverpb.KV.Range", "kv/range", kUnary, Method::kGet),
      Stream<RangeStream, pb::RangeRequest>("etcdserverpb.KV.RangeStream", "kv/rangestream"),
      Unary<Put>("etcdserverpb.KV.Put", "kv/put", kUnary, Method::kPut),
      Unary<DeleteRange>("etcdserverpb.KV.DeleteRange", "kv/deleterange", kUnary,
                         Method::kDeleteRange),
      Unary<Txn>("etcdserverpb.KV.Txn", "kv/txn", kUnary, Method::kExecute),
      Unary<Compact>("etcdserverpb.KV.Compact", "kv/compaction"),
      Stream<Watch, pb::WatchRequest>("etcdserverpb.Watch.Watch", "watch"),
      Unary<LeaseGrant>("etcdserverpb.Lease.LeaseGrant", "lease/grant"),
      Unary<LeaseRevoke>("etcdserverpb.Lease.LeaseRevoke", "lease/revoke"),
      Stream<LeaseKeepAlive, pb::LeaseKeepAliveRequest>("etcdserverpb.Lease.LeaseKeepAlive",
                                                        "lease/keepalive"),
      Unary<LeaseTimeToLive>("etcdserverpb.Lease.LeaseTimeToLive", "lease/timetolive"),
      Unary<LeaseLeases>("etcdserverpb.Lease.LeaseLeases", "lease/leases"),
      Unary<Lock>("v3lockpb.Lock.Lock", "lock/lock", kWaiting),
      Unary<Unlock>("v3lockpb.Lock.Unlock", "lock/unlock"),
      Unary<Campaign>("v3electionpb.Election.Campaign", "election/campaign", kWaiting),
      Unary<Proclaim>("v3electionpb.Election.Proclaim", "election/proclaim"),
      Unary<Leader>("v3electionpb.Election.Leader", "election/leader"),
      Stream<Observe, v3electionpb::LeaderRequest>("v3electionpb.Election.Observe",
                                                   "election/observe"),
      Unary<Resign>("v3electionpb.Election.Resign", "election/resign"),
      // Patroni asks for the members before it logs in.
      Unary<MemberList>("etcdserverpb.Cluster.MemberList", "cluster/member/list", kPublic),
      Unary<Alarm>("etcdserverpb.Maintenance.Alarm", "maintenance/alarm", kStatus),
      Unary<MemberStatus>("etcdserverpb.Maintenance.Status", "maintenance/status", kStatus),
      Unary<Authenticate>("etcdserverpb.Auth.Authenticate", "auth/authenticate", kPublic),
      Unary<AuthStatus>("etcdserverpb.Auth.AuthStatus", "auth/status", kStatus),
  };
  return *methods;
}

const MethodInfo* FindMethod(std::string_view http_path) {
  const std::span<const MethodInfo> all = AllMethods();
  const auto found = std::ranges::find(all, http_path, &MethodInfo::http_path);
  return found == all.end() ? nullptr : &*found;
}

}  // namespace flotilla::etcd
