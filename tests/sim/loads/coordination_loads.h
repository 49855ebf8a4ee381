// CoordinationLoads: the loads of watches, leases, locks, etcd and tenants, which a scenario runs
// together.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/loads/etcd_load.h"
#include "tests/sim/loads/feed_load.h"
#include "tests/sim/loads/lease_load.h"
#include "tests/sim/loads/lock_load.h"
#include "tests/sim/loads/tenant_load.h"
#include "tests/sim/simulation.h"

namespace flotilla::sim {

struct CoordinationLoads {
  // They do not draw from the run's generator, so that they leave its climate and faults alone.
  CoordinationLoads(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
      : feeds(loop, cluster, seed + 11),
        leases(loop, cluster, seed + 12),
        locks(loop, cluster, seed + 13),
        etcd(loop, cluster, seed + 14),
        tenants(loop, cluster, seed + 15) {}

  void End() {
    feeds.End();
    leases.End();
    locks.End();
    etcd.End();
    tenants.End();
  }
  bool idle() const {
    return feeds.idle() && leases.idle() && locks.idle() && etcd.idle() && tenants.idle();
  }

  const std::string& failure() const {
    if (!feeds.failure().empty()) return feeds.failure();
    if (!etcd.failure().empty()) return etcd.failure();
    if (!tenants.failure().empty()) return tenants.failure();
    return leases.failure().empty() ? locks.failure() : leases.failure();
  }
  std::string Describe() const {
    return feeds.Describe() + leases.Describe() + locks.Describe() + etcd.Describe() +
           tenants.Describe();
  }

  void Count(RareEvents& rare) const {
    rare.feed_events = feeds.events();
    rare.feed_resumptions = feeds.resumptions();
    rare.feed_comparisons = feeds.comparisons();
    rare.expired_leases = leases.expired();
    rare.revoked_leases = leases.revoked();
    rare.fenced_writes = locks.committed();
    rare.fenced_off = locks.fenced_off();
    rare.etcd_requests = etcd.requests();
    rare.etcd_progress = etcd.progress_responses();
    rare.etcd_hashes = etcd.compared_hashes();
    rare.tenant_requests = tenants.requests();
    rare.quota_cycles = tenants.quota_cycles();
  }

  FeedLoad feeds;
  LeaseLoad leases;
  LockLoad locks;
  EtcdLoad etcd;
  TenantLoad tenants;
};

}  // namespace flotilla::sim
