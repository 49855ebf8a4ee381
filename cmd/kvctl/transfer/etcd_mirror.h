// EtcdMirror: makes a keyspace equal to a revision of an etcd, and applies later revisions.
//
// It holds one page of each side in memory, and the names of the leased keys. Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "client/client.h"
#include "cmd/kvctl/transfer/etcd_batcher.h"
#include "cmd/kvctl/transfer/etcd_leases.h"

namespace flotilla::kvctl {

// KEY_TOO_LARGE or VALUE_TOO_LARGE if Flotilla cannot store the pair.
Status CheckEtcdLimits(const mvccpb::KeyValue& pair);

struct EtcdCounts {
  std::uint64_t keys = 0;
  // Of the keys and their values.
  std::uint64_t bytes = 0;
  // The keys that were missing or extra in the keyspace, or had another value or lease.
  std::uint64_t differences = 0;
};

class EtcdMirror {
 public:
  // Gets the number of keys that are done. An error ends the work.
  using Progress = std::function<Status(std::uint64_t)>;

  // The arguments must outlive the mirror.
  EtcdMirror(EtcdData& source, client::Client& destination, EtcdLeases& leases)
      : source_(source), destination_(destination), leases_(leases) {}

  // Compares all keys with those of `revision`, and writes what differs. A call after an error
  // therefore keeps the earlier work. `revision` must not be before any that was applied.
  StatusOr<EtcdCounts> Synchronize(std::int64_t revision, const Progress& progress);
  // Applies the events of one or more whole revisions that follow the keyspace's. After an error,
  // call Synchronize().
  Status Apply(std::vector<mvccpb::Event> events);

 private:
  // A leased key of etcd, and how the keyspace compares.
  struct Leased {
    std::string key;
    std::int64_t create_revision = 0;
    std::size_t bytes = 0;
    bool exists = false;
    bool equal = false;
  };

  // Synchronizes the keys that have no lease in etcd, and collects the others.
  StatusOr<EtcdCounts> Merge(std::int64_t revision, const Progress& progress,
                             std::vector<Leased>& leased);
  // `keys` are ordered by create revision.
  Status CopyLeased(std::int64_t revision, std::span<const Leased> keys);
  EtcdBatcher NewBatcher();

  EtcdData& source_;
  client::Client& destination_;
  EtcdLeases& leases_;
  // The leased keys that etcd created up to this revision were created here in the same order.
  // Later ones that exist here have an unknown order, so they are deleted and created again.
  std::int64_t ordered_through_ = 0;
};

}  // namespace flotilla::kvctl
