// Reads a snapshot of etcd 3.4 to 3.6 or of Flotilla, or etcd's file member/snap/db. Any thread.
#pragma once

#include <cstdint>
#include <map>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flotilla::archive {

// The state at the last revision of a snapshot. The views point into the file.
struct EtcdSnapshot {
  struct Pair {
    std::string_view key = {};
    std::string_view value = {};
    std::int64_t create_revision = 0;
    std::int64_t mod_revision = 0;
    std::int64_t version = 0;
    // Zero, or one of `leases`.
    std::int64_t lease = 0;
  };

  std::int64_t revision = 1;
  // Zero unless the data has been in Flotilla.
  Timestamp revision_origin = {};
  // In key order.
  std::vector<Pair> pairs = {};
  // The granted TTL of each lease, in seconds. It is positive.
  std::map<std::int64_t, std::int64_t> leases = {};
  // The keys whose lease is not in the file. etcd keeps them for ever, so they have no lease here.
  std::uint64_t orphaned_keys = 0;
  // Encoded authpb.User and authpb.Role messages, which are not checked.
  std::vector<std::string_view> users = {};
  std::vector<std::string_view> roles = {};
  bool auth_enabled = false;
};

enum class HashCheck : std::uint8_t { kRequire, kSkip };

// Checks the whole file. It fails with BACKUP_DAMAGED, or with BAD_REQUEST if a required hash is
// absent. It takes about 200 bytes of memory for each revision of each key.
StatusOr<EtcdSnapshot> ReadEtcdSnapshot(std::string_view file, HashCheck check);

}  // namespace flotilla::archive
