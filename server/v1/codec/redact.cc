#include "server/v1/codec/redact.h"

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>

namespace flotilla {
namespace {

// In a listing, an empty name stands for a keyspace that was dropped.
const auth::KeySet& ListedKeys(const auth::Rights& rights, std::string_view keyspace,
                               auth::Permission permission) {
  return rights.Keys(keyspace.empty() ? auth::kAllKeyspaces : keyspace, permission);
}

bool HasLockedKeys(const auth::Rights& rights, const v1::Lock& lock, auth::Permission permission) {
  const auth::KeySet& keys = ListedKeys(rights, lock.keyspace(), permission);
  return lock.ranges() ? keys.Covers(lock.key(), lock.end()) : keys.Contains(lock.key());
}

}  // namespace

bool Redact(const auth::Rights& rights, const DirectoryImage& image, v1::Shard& shard) {
  if (rights.ReadsEverything()) return true;
  const KeyspaceDescriptor* const keyspace = image.Find(kv::KeyspaceId(shard.keyspace_id()));
  if (keyspace == nullptr || !rights.Sees(keyspace->name)) return false;
  const auth::KeySet& readable = rights.Keys(keyspace->name, auth::Permission::kRead);
  if (readable.whole() || keyspace->partitioning == Partitioning::kHash) return true;
  const std::optional<auth::KeyRange> part = readable.Narrow(shard.start(), shard.end());
  shard.set_start(part ? part->start : "");
  shard.set_end(part ? part->end : "");
  shard.set_keys_hidden(true);
  return part || rights.monitor();
}

bool Redact(const auth::Rights& rights, v1::Lock& lock) {
  if (!rights.monitor()) return HasLockedKeys(rights, lock, auth::Permission::kAdmin);
  if (!HasLockedKeys(rights, lock, auth::Permission::kRead)) {
    lock.clear_key();
    lock.clear_end();
  }
  return true;
}

bool Redact(const auth::Rights& rights, v1::Deadlock& deadlock) {
  bool shown = rights.monitor();
  for (v1::DeadlockStep& step : *deadlock.mutable_steps()) {
    const auto has = [&](auth::Permission permission) {
      return ListedKeys(rights, step.keyspace(), permission).Contains(step.key());
    };
    shown = shown || has(auth::Permission::kAdmin);
    if (!has(auth::Permission::kRead)) step.clear_key();
    if (!rights.Sees(step.keyspace())) step.clear_keyspace();
  }
  return shown;
}

void Redact(const auth::Rights& rights, const DirectoryImage& image,
            v1::WatchDirectoryResponse& change) {
  if (rights.ReadsEverything()) return;
  for (v1::Keyspace& keyspace : std::exchange(*change.mutable_keyspaces(), {})) {
    if (rights.Sees(keyspace.name())) *change.add_keyspaces() = std::move(keyspace);
  }
  for (v1::Shard& shard : std::exchange(*change.mutable_shards(), {})) {
    if (Redact(rights, image, shard) &&
        !(shard.keys_hidden() && shard.start().empty() && shard.end().empty())) {
      *change.add_shards() = std::move(shard);
    } else if (!change.whole()) {
      change.add_erased_shards(shard.group_id());
    }
  }
}

bool Administers(const auth::Rights& rights, const v1::ReadLostWritesResponse& page) {
  return std::ranges::all_of(page.writes(), [&](const v1::LostWrite& write) {
    const auth::KeySet& keys = ListedKeys(rights, write.keyspace(), auth::Permission::kAdmin);
    return write.kind() == v1::LOST_WRITE_KIND_DELETE_RANGE ? keys.Covers(write.key(), write.end())
                                                            : keys.Contains(write.key());
  });
}

}  // namespace flotilla
