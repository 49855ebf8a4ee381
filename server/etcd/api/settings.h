// What an operator chooses about the etcd API of one node. Plain data.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/clock.h"
#include "server/etcd/api/identity.h"
#include "shard/directory/edits.h"

namespace flotilla::etcd {

// Each connection of the JSON gateway has a thread.
inline constexpr unsigned kGatewayConnectionsMax = 1024;

// The defaults are etcd's.
struct RequestLimits {
  std::size_t write_bytes = 1536 << 10;
  int txn_operations = 128;

  // A message may be somewhat larger than a write.
  std::size_t message_bytes() const { return write_bytes + (512 << 10); }
};

// How the node appears in the member list.
struct MemberProfile {
  // Empty for the default.
  std::string name = {};
  std::string address = {};
  std::string peer_url = {};
  // If there are none, the node publishes nothing.
  std::vector<std::string> client_urls = {};
};

// When deletions use range intents, instead of an intent for each key. Only tests change it.
struct BulkDeletions {
  // A simple request is first tried as a single write. Across shards that takes an intent for each
  // key, so it too gives up beyond this many.
  std::size_t keys_min = 10'000;
  // About 30,000 short keys. Other writes wait for a step. The shards of a deletion take theirs at
  // the same time, often on the same cores, so they divide this among them.
  std::uint64_t step_bytes = 4 << 20;
};

struct Settings {
  std::string version = kServerVersion;
  RequestLimits limits = {};
  BulkDeletions bulk_deletions = {};
  // For the keyspace, if this node creates it.
  Duration retention = kRevisionsRetentionDefault;
  Duration progress_interval = std::chrono::seconds(5);
  // Where snapshots are sorted. Empty if the node may not use files.
  std::string scratch_directory = {};
  // The text of --tls-node-name, if the node uses TLS.
  std::string node_names = {};
  MemberProfile member = {};

  std::string cluster_version() const { return version.substr(0, version.rfind('.')) + ".0"; }
};

}  // namespace flotilla::etcd
