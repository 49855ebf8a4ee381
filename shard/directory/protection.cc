#include "shard/directory/protection.h"

#include <algorithm>

#include "kv/format/key_codec.h"
#include "shard/api/leases.h"

namespace flotilla {

Timestamp LastBackupOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace) {
  Timestamp last;
  if (keyspace.name == kLeaseKeyspaceName || keyspace.restoring || keyspace.dropping) return last;
  for (const auto& [id, job] : image.jobs()) {
    if (job.kind != JobKind::kBackup) continue;
    const std::vector<std::string>& names = job.archive->keyspaces;
    if (names.empty() || std::ranges::contains(names, keyspace.name))
      last = std::max(last, job.archive->timestamp);
  }
  return last > std::max(keyspace.created_at, keyspace.restored_at) ? last : Timestamp();
}

Duration RetentionOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace) {
  Duration retention = keyspace.retention;
  const auto is_backup = [](const auto& job) { return job.second.kind == JobKind::kBackup; };
  if (keyspace.name != kLeaseKeyspaceName || image.cluster_version() < kWholeBackupsVersion ||
      std::ranges::none_of(image.jobs(), is_backup))
    return retention;
  for (const auto& [id, other] : image.keyspaces())
    retention = std::max(retention, other.retention);
  return retention;
}

std::uint32_t LostRangesOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace) {
  if (keyspace.name == kLeaseKeyspaceName || keyspace.dropping) return 0;
  return static_cast<std::uint32_t>(std::ranges::count_if(
      image.recovery().lost,
      [&](const LostRange& range) { return kv::KeyspaceOf(range.start) == keyspace.id; }));
}

}  // namespace flotilla
