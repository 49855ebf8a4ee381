#include "shard/directory/proto_rows.h"

#include <utility>

#include "flotilla/internal/directory_rows.pb.h"

// The enums of descriptors.h have the same numbers as those of the messages.

namespace flotilla {
namespace {

template <class Repeated>
void StoreLabels(const Labels& labels, Repeated& out) {
  for (const auto& [name, value] : labels) {
    internal::RowLabel& label = *out.Add();
    label.set_name(name);
    label.set_value(value);
  }
}

template <class Repeated>
void StoreNodeIds(const std::set<NodeId>& nodes, Repeated& out) {
  for (const NodeId node : nodes) out.Add(node.value());
}

void StoreReplication(const ReplicationPolicy& policy, internal::RowReplication& out) {
  out.set_mode(static_cast<internal::RowReplication::Mode>(policy.mode));
  out.set_max_lag_ns(static_cast<std::uint64_t>(policy.lag_max.time.count()));
  out.set_max_lag_bytes(policy.lag_max.bytes);
  out.set_max_lag_entries(policy.lag_max.entries);
  out.set_refuse_at_bound(policy.lag_max.refuse);
}

void StoreQuota(const Quota& quota, internal::KeyspaceRow::Quota& out) {
  out.set_bytes(quota.bytes);
  out.set_requests_per_second(quota.requests_per_second);
  out.set_watches(quota.watches);
  out.set_leases(quota.leases);
}

void StoreArchiveJob(const ArchiveJob& job, internal::ArchiveJobRow& out) {
  out.set_archive_id(job.archive);
  out.set_location(job.location);
  for (const std::string& name : job.keyspaces) out.add_keyspaces(name);
  out.set_hold_timestamp(job.hold.value());
  out.set_owner(job.owner);
  out.set_heartbeat_timestamp(job.heartbeat.value());
  out.set_timestamp(job.timestamp.value());
  out.set_every_ns(static_cast<std::uint64_t>(job.every.count()));
  out.set_bytes_per_second(job.rate);
  out.set_plan_checksum(job.plan);
  out.set_pass(job.pass);
  out.set_key(job.key);
  out.set_lost_timestamp(job.lost_at.value());
  out.set_keeps_versions(job.keeps_versions);
  out.set_keeps_default_versions(job.keeps_default_versions);
}

std::string SerializeStoredRow(const internal::StoredRow& row) {
  return static_cast<char>(kProtoRowFormat) + row.SerializeAsString();
}

// Converts messages to rows, and remembers whether any value was out of range.
class ProtoRowReader {
 public:
  bool valid() const { return valid_; }

  DirectoryRow Read(const internal::StoredRow& in) {
    switch (in.row_case()) {
      case internal::StoredRow::kKeyspace:
        return Read(in.keyspace());
      case internal::StoredRow::kShard:
        return Read(in.shard());
      case internal::StoredRow::kNode:
        return Read(in.node());
      case internal::StoredRow::kJob:
        return Read(in.job());
      case internal::StoredRow::kCounters:
        return Read(in.counters());
      case internal::StoredRow::kRecovery:
        return Read(in.recovery());
      case internal::StoredRow::kAccess:
        return Read(in.access());
      case internal::StoredRow::kRoster:
        return Read(in.roster());
      case internal::StoredRow::ROW_NOT_SET:
        break;
    }
    valid_ = false;
    return {};
  }

 private:
  AccessRecord Read(const internal::AccessPolicy& in) {
    for (const internal::StoredRole& role : in.roles()) {
      for (const internal::StoredGrant& grant : role.grants()) {
        ReadEnum(grant.permission(), internal::StoredGrant::PERMISSION_ADMIN);
      }
      for (const internal::StoredRangeGrant& grant : role.ranges()) {
        ReadEnum(grant.permission(), internal::StoredGrant::PERMISSION_ADMIN);
      }
    }
    return {std::make_shared<const internal::AccessPolicy>(in)};
  }

  static RosterRecord Read(const internal::Roster& in) {
    return {std::make_shared<const internal::Roster>(in)};
  }

  KeyspaceDescriptor Read(const internal::KeyspaceRow& in) {
    std::map<GroupId, ShardUse> used;
    for (const internal::KeyspaceRow::ShardUse& use : in.used())
      used[GroupId(use.group_id())] = {Epoch(use.epoch()), use.bytes()};
    decltype(KeyspaceDescriptor::alarms) alarms;
    for (const internal::RosterAlarm& one : in.alarms())
      alarms.emplace(one.kind(), one.member_id());
    const internal::KeyspaceRow::Quota& quota = in.quota();
    return {.id = kv::KeyspaceId(in.id()),
            .name = in.name(),
            .partitioning = ReadEnum(in.partitioning(), Partitioning::kHash),
            .replicas = in.replicas(),
            .apart = {in.apart_labels().begin(), in.apart_labels().end()},
            .require = ReadLabels(in.required_labels()),
            .shards_min = in.min_shards(),
            .retention = ReadDuration(in.retention_ns()),
            .dropping = in.dropping(),
            .replication = Read(in.replication()),
            .learners = in.learners(),
            .restoring = in.restoring(),
            .revision_origin = Timestamp(in.revision_origin()),
            .compacted_revision = in.compacted_revision(),
            .created_at = Timestamp(in.created_timestamp()),
            .restored_at = Timestamp(in.restored_timestamp()),
            .purge_at = Timestamp(in.purge_timestamp()),
            .replaced = in.replaced(),
            .quota = {quota.bytes(), quota.requests_per_second(), quota.watches(), quota.leases()},
            .used = std::move(used),
            .lease_space = {in.lease_space()},
            .alarms = std::move(alarms)};
  }

  ShardDescriptor Read(const internal::ShardRow& in) {
    return {
        .group = GroupId(in.group_id()),
        .keyspace = kv::KeyspaceId(in.keyspace_id()),
        .start = in.start_key(),
        .end = in.end_key(),
        .epoch = Epoch(in.epoch()),
        .voters = ReadNodeIds(in.voters()),
        .learners = ReadNodeIds(in.learners()),
        .pinned = in.pinned(),
        .replication = in.has_replication() ? std::optional(Read(in.replication())) : std::nullopt,
        .placed_learners = ReadNodeIds(in.placed_learners())};
  }

  NodeRecord Read(const internal::NodeRow& in) {
    return {.node = NodeId(in.id()),
            .uuid = NodeUuid(in.uuid()),
            .address = in.address(),
            .labels = ReadLabels(in.labels()),
            .weight = in.weight(),
            .disk_bytes = in.disk_bytes(),
            .role = ReadEnum(in.role(), NodeRole::kDecommissioned)};
  }

  ArchiveJob Read(const internal::ArchiveJobRow& in) {
    return {.archive = in.archive_id(),
            .location = in.location(),
            .keyspaces = {in.keyspaces().begin(), in.keyspaces().end()},
            .hold = Timestamp(in.hold_timestamp()),
            .owner = in.owner(),
            .heartbeat = Timestamp(in.heartbeat_timestamp()),
            .timestamp = Timestamp(in.timestamp()),
            .every = ReadDuration(in.every_ns()),
            .rate = in.bytes_per_second(),
            .plan = in.plan_checksum(),
            .pass = in.pass(),
            .key = in.key(),
            .lost_at = Timestamp(in.lost_timestamp()),
            .keeps_versions = in.keeps_versions(),
            .keeps_default_versions = in.keeps_default_versions()};
  }

  JobRecord Read(const internal::JobRow& in) {
    valid_ = valid_ && in.has_archive() == (in.kind() == internal::JobRow::KIND_BACKUP ||
                                            in.kind() == internal::JobRow::KIND_RESTORE);
    return {.id = JobId(in.id()),
            .kind = ReadEnum(in.kind(), JobKind::kUndropKeyspace),
            .state = ReadEnum(in.state(), JobState::kFailed),
            .step = in.step(),
            .group = GroupId(in.group_id()),
            .other = GroupId(in.other_group_id()),
            .key = in.split_key(),
            .from = NodeId(in.from_node_id()),
            .to = NodeId(in.to_node_id()),
            .keyspace = kv::KeyspaceId(in.keyspace_id()),
            .reason = in.reason(),
            .error = in.error(),
            .created = Timestamp(in.created_timestamp()),
            .updated = Timestamp(in.updated_timestamp()),
            .learner = in.learner(),
            .promotes = in.promotes(),
            .archive = in.has_archive() ? std::optional(Read(in.archive())) : std::nullopt};
  }

  static Counters Read(const internal::CountersRow& in) {
    return {.next_keyspace = kv::KeyspaceId(in.next_keyspace_id()),
            .next_group = GroupId(in.next_group_id()),
            .next_job = JobId(in.next_job_id()),
            .next_node = NodeId(in.next_node_id()),
            .edition = in.edition()};
  }

  static RecoveryRecord Read(const internal::RecoveryRow& in) {
    RecoveryRecord record{.recovered_at = Timestamp(in.recovered_timestamp()),
                          .fenced = ReadNodeIds(in.fenced_nodes())};
    for (const internal::RecoveryRow::LostRange& range : in.lost()) {
      record.lost.push_back(
          {range.start_key(), range.end_key(), Timestamp(range.lost_timestamp())});
    }
    for (const internal::RecoveryRow::Gap& gap : in.gaps()) {
      record.gaps.push_back({Timestamp(gap.start_timestamp()), Timestamp(gap.end_timestamp())});
    }
    return record;
  }

  ReplicationPolicy Read(const internal::RowReplication& in) {
    return {.mode = ReadEnum(in.mode(), ReplicationMode::kAsync),
            .lag_max = {.time = ReadDuration(in.max_lag_ns()),
                        .bytes = in.max_lag_bytes(),
                        .entries = in.max_lag_entries(),
                        .refuse = in.refuse_at_bound()}};
  }

  // An enum whose values run from 1 to `last`.
  template <class Enum>
  Enum ReadEnum(int number, Enum last) {
    valid_ = valid_ && number >= 1 && number <= static_cast<int>(last);
    return static_cast<Enum>(number);
  }

  Duration ReadDuration(std::uint64_t nanoseconds) {
    valid_ = valid_ && std::in_range<Duration::rep>(nanoseconds);
    return Duration(static_cast<Duration::rep>(nanoseconds));
  }

  template <class Repeated>
  Labels ReadLabels(const Repeated& in) {
    Labels labels;
    for (const internal::RowLabel& label : in) {
      if (!labels.emplace(label.name(), label.value()).second) valid_ = false;
    }
    return labels;
  }

  template <class Repeated>
  static std::set<NodeId> ReadNodeIds(const Repeated& in) {
    std::set<NodeId> nodes;
    for (const std::uint64_t node : in) nodes.insert(NodeId(node));
    return nodes;
  }

  bool valid_ = true;
};

}  // namespace

std::string EncodeProtoRow(const KeyspaceDescriptor& keyspace) {
  internal::StoredRow row;
  internal::KeyspaceRow& out = *row.mutable_keyspace();
  out.set_id(keyspace.id.value());
  out.set_name(keyspace.name);
  out.set_partitioning(static_cast<internal::KeyspaceRow::Partitioning>(keyspace.partitioning));
  out.set_replicas(keyspace.replicas);
  for (const std::string& name : keyspace.apart) out.add_apart_labels(name);
  StoreLabels(keyspace.require, *out.mutable_required_labels());
  out.set_min_shards(keyspace.shards_min);
  out.set_retention_ns(static_cast<std::uint64_t>(keyspace.retention.count()));
  out.set_dropping(keyspace.dropping);
  StoreReplication(keyspace.replication, *out.mutable_replication());
  out.set_learners(keyspace.learners);
  out.set_restoring(keyspace.restoring);
  out.set_revision_origin(keyspace.revision_origin.value());
  out.set_compacted_revision(keyspace.compacted_revision);
  out.set_created_timestamp(keyspace.created_at.value());
  out.set_restored_timestamp(keyspace.restored_at.value());
  out.set_purge_timestamp(keyspace.purge_at.value());
  out.set_replaced(keyspace.replaced);
  if (!keyspace.quota.empty()) StoreQuota(keyspace.quota, *out.mutable_quota());
  for (const auto& [group, use] : keyspace.used) {
    internal::KeyspaceRow::ShardUse& added = *out.add_used();
    added.set_group_id(group.value());
    added.set_epoch(use.epoch.value());
    added.set_bytes(use.bytes);
  }
  out.set_lease_space(keyspace.lease_space.mask);
  for (const auto& [kind, member] : keyspace.alarms) {
    internal::RosterAlarm& added = *out.add_alarms();
    added.set_kind(kind);
    added.set_member_id(member);
  }
  return SerializeStoredRow(row);
}

std::string EncodeProtoRow(const ShardDescriptor& shard) {
  internal::StoredRow row;
  internal::ShardRow& out = *row.mutable_shard();
  out.set_group_id(shard.group.value());
  out.set_keyspace_id(shard.keyspace.value());
  out.set_start_key(shard.start);
  out.set_end_key(shard.end);
  out.set_epoch(shard.epoch.value());
  StoreNodeIds(shard.voters, *out.mutable_voters());
  StoreNodeIds(shard.learners, *out.mutable_learners());
  out.set_pinned(shard.pinned);
  if (shard.replication) StoreReplication(*shard.replication, *out.mutable_replication());
  StoreNodeIds(shard.placed_learners, *out.mutable_placed_learners());
  return SerializeStoredRow(row);
}

std::string EncodeProtoRow(const NodeRecord& node) {
  internal::StoredRow row;
  internal::NodeRow& out = *row.mutable_node();
  out.set_id(node.node.value());
  out.set_uuid(node.uuid.value());
  out.set_address(node.address);
  StoreLabels(node.labels, *out.mutable_labels());
  out.set_weight(node.weight);
  out.set_disk_bytes(node.disk_bytes);
  out.set_role(static_cast<internal::NodeRow::Role>(node.role));
  return SerializeStoredRow(row);
}

std::string EncodeProtoRow(const JobRecord& job) {
  internal::StoredRow row;
  internal::JobRow& out = *row.mutable_job();
  out.set_id(job.id.value());
  out.set_kind(static_cast<internal::JobRow::Kind>(job.kind));
  out.set_state(static_cast<internal::JobRow::State>(job.state));
  out.set_step(job.step);
  out.set_group_id(job.group.value());
  out.set_other_group_id(job.other.value());
  out.set_split_key(job.key);
  out.set_from_node_id(job.from.value());
  out.set_to_node_id(job.to.value());
  out.set_keyspace_id(job.keyspace.value());
  out.set_reason(job.reason);
  out.set_error(job.error);
  out.set_created_timestamp(job.created.value());
  out.set_updated_timestamp(job.updated.value());
  out.set_learner(job.learner);
  out.set_promotes(job.promotes);
  if (job.archive) StoreArchiveJob(*job.archive, *out.mutable_archive());
  return SerializeStoredRow(row);
}

std::string EncodeProtoRow(const Counters& counters) {
  internal::StoredRow row;
  internal::CountersRow& out = *row.mutable_counters();
  out.set_next_keyspace_id(counters.next_keyspace.value());
  out.set_next_group_id(counters.next_group.value());
  out.set_next_job_id(counters.next_job.value());
  out.set_next_node_id(counters.next_node.value());
  out.set_edition(counters.edition);
  return SerializeStoredRow(row);
}

std::string EncodeProtoRow(const RecoveryRecord& recovery) {
  internal::StoredRow row;
  internal::RecoveryRow& out = *row.mutable_recovery();
  out.set_recovered_timestamp(recovery.recovered_at.value());
  StoreNodeIds(recovery.fenced, *out.mutable_fenced_nodes());
  for (const LostRange& range : recovery.lost) {
    internal::RecoveryRow::LostRange& added = *out.add_lost();
    added.set_start_key(range.start);
    added.set_end_key(range.end);
    added.set_lost_timestamp(range.lost_at.value());
  }
  for (const TimestampGap& gap : recovery.gaps) {
    internal::RecoveryRow::Gap& added = *out.add_gaps();
    added.set_start_timestamp(gap.start.value());
    added.set_end_timestamp(gap.end.value());
  }
  return SerializeStoredRow(row);
}

std::string EncodeProtoRow(const AccessRecord& access) {
  internal::StoredRow row;
  *row.mutable_access() = *access.policy;
  return SerializeStoredRow(row);
}

bool AccessRecord::operator==(const AccessRecord& other) const {
  return policy->SerializeAsString() == other.policy->SerializeAsString();
}

std::string EncodeProtoRow(const RosterRecord& roster) {
  internal::StoredRow row;
  *row.mutable_roster() = *roster.roster;
  return SerializeStoredRow(row);
}

bool RosterRecord::operator==(const RosterRecord& other) const {
  return roster->SerializeAsString() == other.roster->SerializeAsString();
}

std::optional<DirectoryRow> DecodeProtoRow(std::string_view value) {
  internal::StoredRow message;
  if (!value.starts_with(static_cast<char>(kProtoRowFormat)) ||
      !message.ParseFromString(std::string(value.substr(1)))) {
    return std::nullopt;
  }
  // Discarding reaches the unknown fields of nested messages too.
  const std::size_t size = message.ByteSizeLong();
  message.DiscardUnknownFields();
  if (message.ByteSizeLong() != size) return std::nullopt;

  ProtoRowReader reader;
  DirectoryRow row = reader.Read(message);
  if (!reader.valid()) return std::nullopt;
  return row;
}

}  // namespace flotilla
