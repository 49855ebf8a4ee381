#include "shard/directory/image.h"

#include <spdlog/fmt/fmt.h>

#include <iterator>
#include <type_traits>
#include <utility>

#include "kv/format/key_codec.h"

namespace flotilla {
namespace {

template <class Key, class Value>
const Value* FindIn(const std::map<Key, Value>& map, Key key) {
  const auto found = map.find(key);
  return found == map.end() ? nullptr : &found->second;
}

Status NotTiled(const KeyspaceDescriptor& keyspace, std::string_view what) {
  return Error(Reason::kInternal, fmt::format("the shards of keyspace {} {}", keyspace.name, what));
}

// A snapshot brings the rows of a newer cluster version together with the version row. They are not
// corrupt, and the operator must not be told to replace the data.
Status ExplainUnreadableRow(Status error, const std::vector<kv::RowChange>& batch) {
  const std::string version_key = RowKey(DirectoryRow(ActiveVersion()));
  for (const kv::RowChange& change : batch) {
    if (change.key != version_key || !change.value) continue;
    const StatusOr<DirectoryRow> row = DecodeRow(change.key, *change.value);
    if (!row.ok()) break;
    const ClusterVersion active = std::get<ActiveVersion>(*row).version;
    if (active <= kNewestClusterVersion) break;
    return Error(
        Reason::kVersionMismatch,
        fmt::format("the cluster is at version {}, and this binary supports only up to {}: "
                    "install the release that the other nodes run",
                    active.value(), kNewestClusterVersion.value()));
  }
  return error;
}

}  // namespace

Status DirectoryImage::Apply(const std::vector<kv::RowChange>& batch, Timestamp at) {
  std::vector<DirectoryRow> rows;
  const std::string* counters = nullptr;
  for (const kv::RowChange& change : batch) {
    if (!change.value) continue;
    StatusOr<DirectoryRow> row = DecodeRow(change.key, *change.value);
    if (!row.ok()) return ExplainUnreadableRow(row.status(), batch);
    if (std::holds_alternative<Counters>(*row)) counters = &*change.value;
    rows.push_back(*std::move(row));
  }
  if (counters != nullptr) stored_counters_ = *counters;
  std::shared_ptr<ShardTable> copy;
  const auto own_shards = [&]() -> ShardTable& {
    if (!copy) shards_ = copy = std::make_shared<ShardTable>(*shards_);
    return *copy;
  };
  for (const kv::RowChange& change : batch) {
    if (change.value) continue;
    const StatusOr<RowId> id = ParseRowKey(change.key);
    if (!id.ok()) continue;
    if (id->kind == RowKind::kShard) {
      own_shards().Erase(id->group());
    } else {
      Erase(*id);
    }
  }
  const auto put = [&]<class Row>(Row one) {
    if constexpr (std::is_same_v<Row, ShardDescriptor>) {
      own_shards().Put(std::move(one));
    } else {
      Put(std::move(one));
    }
  };
  for (DirectoryRow& row : rows) std::visit(put, std::move(row));
  version_ = at;
  return absl::OkStatus();
}

void DirectoryImage::EraseName(const KeyspaceDescriptor& keyspace) {
  // Another keyspace of the same batch may have the name by now.
  if (FindKeyspace(keyspace.name) == &keyspace) keyspaces_by_name_.erase(keyspace.name);
}

void DirectoryImage::Put(KeyspaceDescriptor row) {
  if (const KeyspaceDescriptor* old = Find(row.id)) EraseName(*old);
  keyspaces_by_name_[row.name] = row.id;
  const kv::KeyspaceId id = row.id;
  keyspaces_[id] = std::move(row);
}

void DirectoryImage::ShardTable::Put(ShardDescriptor row) {
  const GroupId group = row.group;
  Erase(group);
  by_start[row.start] = group;
  by_group[group] = std::move(row);
}

void DirectoryImage::Put(NodeRecord row) {
  const NodeId node = row.node;
  nodes_[node] = std::move(row);
}

void DirectoryImage::Put(JobRecord row) {
  const JobId job = row.id;
  jobs_[job] = std::move(row);
}

void DirectoryImage::ShardTable::Erase(GroupId group) {
  const auto old = by_group.find(group);
  if (old == by_group.end()) return;
  // Another shard of the same batch may begin there by now.
  const auto start = by_start.find(old->second.start);
  if (start != by_start.end() && start->second == group) by_start.erase(start);
  by_group.erase(old);
}

void DirectoryImage::Erase(const RowId& id) {
  switch (id.kind) {
    case RowKind::kKeyspace:
      if (const KeyspaceDescriptor* old = Find(id.keyspace())) {
        EraseName(*old);
        keyspaces_.erase(id.keyspace());
      }
      return;
    case RowKind::kShard:
      return;  // Apply() erases it from its copy of the table.
    case RowKind::kNode:
      nodes_.erase(id.node());
      return;
    case RowKind::kJob:
      jobs_.erase(id.job());
      return;
    case RowKind::kCounters:
    case RowKind::kWindow:
    case RowKind::kVersion:
    case RowKind::kRecovery:
    case RowKind::kAccess:
    case RowKind::kRoster:
      return;  // these stay
  }
}

const KeyspaceDescriptor* DirectoryImage::Find(kv::KeyspaceId keyspace) const {
  return FindIn(keyspaces_, keyspace);
}

const KeyspaceDescriptor* DirectoryImage::FindKeyspace(std::string_view name) const {
  const auto found = keyspaces_by_name_.find(name);
  return found == keyspaces_by_name_.end() ? nullptr : Find(found->second);
}

const ShardDescriptor* DirectoryImage::Find(GroupId group) const { return FindIn(shards(), group); }
const NodeRecord* DirectoryImage::Find(NodeId node) const { return FindIn(nodes_, node); }
const JobRecord* DirectoryImage::Find(JobId job) const { return FindIn(jobs_, job); }

const ShardDescriptor* DirectoryImage::Locate(std::string_view encoded_key) const {
  auto after = shards_->by_start.upper_bound(encoded_key);
  if (after == shards_->by_start.begin()) return nullptr;
  const ShardDescriptor* shard = Find(std::prev(after)->second);
  return shard->Contains(encoded_key) ? shard : nullptr;
}

const ShardDescriptor* DirectoryImage::LocateBelow(std::string_view encoded_key) const {
  const auto after = shards_->by_start.lower_bound(encoded_key);
  if (after == shards_->by_start.begin()) return nullptr;
  const ShardDescriptor* shard = Find(std::prev(after)->second);
  return shard->end >= encoded_key ? shard : nullptr;
}

std::vector<const ShardDescriptor*> DirectoryImage::Overlapping(std::string_view start,
                                                                std::string_view end) const {
  std::vector<const ShardDescriptor*> found;
  auto it = shards_->by_start.upper_bound(start);
  if (it != shards_->by_start.begin()) --it;
  for (; it != shards_->by_start.end() && it->first < end; ++it) {
    const ShardDescriptor* shard = Find(it->second);
    if (shard->end > start) found.push_back(shard);
  }
  return found;
}

ReplicationPolicy DirectoryImage::ReplicationOf(GroupId group) const {
  const ShardDescriptor* shard = Find(group);
  if (shard == nullptr || group == kDirectoryGroup) return {};
  if (shard->replication) return *shard->replication;
  const KeyspaceDescriptor* keyspace = Find(shard->keyspace);
  return keyspace == nullptr ? ReplicationPolicy() : keyspace->replication;
}

Status DirectoryImage::CheckTiling() const {
  for (const auto& [id, keyspace] : keyspaces_) {
    std::string reached = kv::KeyspaceStart(id);
    const std::string end = kv::KeyspaceEnd(id);
    for (const ShardDescriptor* shard : Overlapping(reached, end)) {
      if (shard->keyspace != id) return NotTiled(keyspace, "include a shard of another keyspace");
      if (shard->start != reached) {
        return NotTiled(
            keyspace, fmt::format("leave a gap or overlap before group {}", shard->group.value()));
      }
      reached = shard->end;
    }
    if (reached != end) return NotTiled(keyspace, "do not reach the end of the keyspace");
  }
  for (const auto& [group, shard] : shards()) {
    if (keyspaces_.contains(shard.keyspace)) continue;
    return Error(Reason::kInternal,
                 fmt::format("shard {} belongs to keyspace {}, which does not exist", group.value(),
                             shard.keyspace.value()));
  }
  return absl::OkStatus();
}

}  // namespace flotilla
