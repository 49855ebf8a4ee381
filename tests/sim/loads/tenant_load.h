// TenantLoad: three tenants beside the clients without one.
//
// Two run an EtcdLoad each, on the same keys and lease ids, so anything that crosses between them
// breaks their histories. One more client checks that:
// - each tenant can grant an id that the other has, and lists no lease that it has not asked for;
// - the third tenant is refused at its quota of bytes and not before, and can write again once it
//   has deleted its keys.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "tests/sim/loads/etcd_load.h"

namespace flotilla::sim {

// Also turns authentication on.
ChangeTenantCall NewTenantCall(KeyspaceSpec spec);

class TenantLoad {
 public:
  TenantLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  // It waits for the cluster version that it needs.
  void Start() { caller_.Spawn(Run()); }
  // It completes the cycle of the quota that has begun.
  void End();
  bool idle() const { return caller_.idle() && loads_[0].idle() && loads_[1].idle(); }

  const std::string& failure() const;
  std::string Describe() const;
  std::uint64_t requests() const { return loads_[0].requests() + loads_[1].requests(); }
  std::uint64_t quota_cycles() const { return quota_cycles_; }

 private:
  Task<> Run();
  Task<> Create(KeyspaceSpec spec);
  template <class Response>
  Task<StatusOr<Response>> Invoke(std::string tenant, const char* path,
                                  const etcd::Message* request);
  Task<> CheckLeases();
  bool IsRefusedByQuota(const Status& status, MonoTime sent);
  Task<> CycleQuota();
  Task<Status> PutForQuota(std::uint64_t key);

  std::array<EtcdLoad, 2> loads_;
  // The ids that each tenant has asked for, apart from those of its EtcdLoad.
  std::map<std::string, std::set<std::int64_t>> leases_;
  std::int64_t next_lease_ = 100;
  std::uint64_t quota_cycles_ = 0;
  bool ended_ = false;
  std::string last_error_;
  NodeCaller caller_;
};

}  // namespace flotilla::sim
