// EtcdLeases: copies of etcd's leases in Flotilla, with the same ids and granted TTLs.
//
// A thread of its own renews the copies, so that only etcd decides when a lease ends. One thread at
// a time may call the methods.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <stop_token>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "base/thread_pool.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "client/leases.h"
#include "cmd/kvctl/transfer/etcd_data.h"
#include "shard/api/lease_space.h"

namespace flotilla::kvctl {

class EtcdLeases {
 public:
  using Ids = std::vector<std::int64_t>;

  // `source` and `destination` must outlive it. `options` are those of `destination`. `space`
  // is that of their keyspace. With `replace`, a different lease that has the id of one of etcd's
  // may be revoked.
  EtcdLeases(EtcdData& source, client::Leases& destination, const client::ClientOptions& options,
             LeaseSpace space, bool replace);
  ~EtcdLeases();

  // Compares each lease of etcd with its copy, and grants those that are missing or differ.
  Status Synchronize();
  // Copies those of the leases that have no copy yet. One that has already ended in etcd gets a
  // stand-in, so that the revisions before its end can be applied.
  Status CopyMissing(Ids ids);
  // Copies etcd's new leases, and returns the ones that it no longer lists.
  StatusOr<Ids> Poll();
  // Revokes the copies of those that have ended in etcd, which deletes their keys.
  Status RevokeEnded(const Ids& ids);
  Status RenewAll() { return RenewDue(MonoTime::max()); }
  // LEASE_NOT_FOUND if a copy has ended by itself since Synchronize().
  Status CheckAlive() const;

  // The lease of each leased key of the destination keyspace, whether or not it is a copy.
  StatusOr<std::map<std::string, std::int64_t>> ReadAttachments();
  std::size_t size() const;
  LeaseSpace space() const { return space_; }

 private:
  struct Renewal {
    Duration interval{0};
    MonoTime due = {};
  };

  Status Copy(std::int64_t id);
  Status Grant(std::int64_t id, std::chrono::seconds ttl);
  Status Revoke(std::int64_t id);
  std::uint64_t IdOfCopy(std::int64_t id) const { return space_.ToStored(id).value(); }
  bool HasCopy(std::int64_t id) const;
  Status RenewDue(MonoTime due_by);

  EtcdData& source_;
  client::Leases& destination_;
  // For the requests that client::Leases does not offer.
  client::EndpointRotation endpoints_;
  const LeaseSpace space_;
  const bool replace_;
  mutable Mutex mutex_;
  std::map<std::int64_t, Renewal> copies_ ABSL_GUARDED_BY(mutex_);
  std::atomic<std::uint64_t> lost_id_ = 0;
  std::stop_source stopping_;
  ThreadPool renewer_;
};

}  // namespace flotilla::kvctl
