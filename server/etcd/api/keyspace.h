// Keyspace: the keyspace of a call, as this node's copy of the directory described it at some time.
#pragma once

#include <cstdint>

#include "base/clock.h"
#include "base/revisions.h"
#include "kv/types/request.h"
#include "shard/api/lease_space.h"

namespace flotilla::etcd {

struct Keyspace {
  kv::KeyspaceId id{0};
  Revisions revisions{Timestamp()};
  // Converts between the clients' lease ids and those that are stored.
  LeaseSpace leases = {};
  // The oldest revision that clients may name, or zero.
  std::int64_t compacted = 0;
  Duration retention{0};
  // By a restore or an undrop.
  bool restored = false;
  // It has a quota, or was made for a tenant.
  bool metered = false;
  // Its quota of bytes is used up.
  bool full = false;
  // A bit for each kind of alarm that its tenant has raised.
  unsigned alarms = 0;
};

}  // namespace flotilla::etcd
