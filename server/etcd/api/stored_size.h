// The size of a keyspace on one node, in etcd's terms.
#pragma once

#include <algorithm>
#include <cstdint>

#include "node/node.h"

namespace flotilla::etcd {

struct StoredSize {
  // At least 1, because etcdctl and etcd's alerts divide by it.
  std::int64_t total = 0;
  // Without an estimate of what a vacuum would free now.
  std::int64_t in_use = 0;
};

inline StoredSize StoredSizeOf(const NodeInfo& info, const DirectoryImage& image,
                               kv::KeyspaceId keyspace) {
  double total = 1;
  double due = 0;
  for (const GroupInfo& group : info.groups) {
    const ShardDescriptor* const shard = image.Find(group.group);
    if (shard == nullptr || shard->keyspace != keyspace) continue;
    const auto on_disk = static_cast<double>(group.sizes.disk_bytes);
    total += on_disk + static_cast<double>(group.sizes.memtable_bytes);
    const kv::VersionStats& versions = group.versions;
    if (versions.versions == 0) continue;
    due += on_disk * std::min(1.0, static_cast<double>(versions.due) /
                                       static_cast<double>(versions.versions));
  }
  return {static_cast<std::int64_t>(total), static_cast<std::int64_t>(total - due)};
}

}  // namespace flotilla::etcd
