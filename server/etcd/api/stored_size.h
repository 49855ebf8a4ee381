// The size of a keyspace on one node, in etcd's terms.
#pragma once

#include <algorithm>
#include <cstdint>

#include "kv/format/key_codec.h"
#include "node/inspector.h"

namespace flotilla::etcd {

struct StoredSize {
  // At least 1, because etcdctl and etcd's alerts divide by it.
  std::int64_t total = 0;
  // Without an estimate of what a vacuum would free now.
  std::int64_t in_use = 0;
};

// Sums up the replicas of one keyspace.
class SizeSum {
 public:
  void Add(const kv::StoreSizes& sizes, const kv::VersionStats& versions) {
    const auto on_disk = static_cast<double>(sizes.disk_bytes);
    total_ += on_disk + static_cast<double>(sizes.memtable_bytes);
    if (versions.versions == 0) return;
    due_ += on_disk * std::min(1.0, static_cast<double>(versions.due) /
                                        static_cast<double>(versions.versions));
  }
  StoredSize size() const {
    return {static_cast<std::int64_t>(total_), static_cast<std::int64_t>(total_ - due_)};
  }

 private:
  double total_ = 1;
  double due_ = 0;
};

inline StoredSize StoredSizeOf(const NodeInfo& info, const DirectoryImage& image,
                               kv::KeyspaceId keyspace) {
  SizeSum sum;
  for (const GroupInfo& group : info.groups) {
    const ShardDescriptor* const shard = image.Find(group.group);
    if (shard != nullptr && shard->keyspace == keyspace) sum.Add(group.sizes, group.versions);
  }
  return sum.size();
}

// The same from the last measurements, at a cost that does not depend on other keyspaces.
inline StoredSize StoredSizeOf(const Inspector& inspector, const DirectoryImage& image,
                               kv::KeyspaceId keyspace) {
  SizeSum sum;
  for (const ShardDescriptor* const shard :
       image.Overlapping(kv::KeyspaceStart(keyspace), kv::KeyspaceEnd(keyspace))) {
    if (const auto sizes = inspector.SizesOf(shard->group)) sum.Add(sizes->first, sizes->second);
  }
  return sum.size();
}

}  // namespace flotilla::etcd
