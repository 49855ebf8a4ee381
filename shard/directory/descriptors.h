// What the directory knows: keyspaces, shards, nodes and jobs, as plain data.
//
// Purpose: the words that the directory, the router, the balancer and the jobs share. Rows of the
// directory hold them in the encoding of directory/codec.h.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/strong.h"
#include "base/types.h"
#include "kv/types/request.h"
#include "shard/api/lease_space.h"
#include "shard/api/members.h"
#include "shard/api/quotas.h"
#include "shard/api/replication_policy.h"

namespace flotilla {

namespace internal {
class AccessPolicy;
class Roster;
}  // namespace internal

// 0: none.
using JobId = Strong<struct JobIdTag>;

// "zone" -> "a", "disk" -> "ssd".
using Labels = std::map<std::string, std::string>;

// ---- keyspaces ------------------------------------------------------------------------------

enum class Partitioning : std::uint8_t { kRange = 1, kHash = 2 };

// The size of a shard's present keys and values, as its leader has measured it.
struct ShardUse {
  Epoch epoch;
  std::uint64_t bytes = 0;

  bool operator==(const ShardUse&) const = default;
};

struct KeyspaceDescriptor {
  kv::KeyspaceId id{0};  // says the partitioning as well (kv::IsHashed)
  std::string name;
  Partitioning partitioning = Partitioning::kRange;
  std::uint32_t replicas = 3;
  // No two replicas of a shard on nodes that share the value of one of these labels, as long as
  // there are nodes enough: "zone".
  std::vector<std::string> apart;
  // Replicas only on nodes that have all of these.
  Labels require;
  // What it was split into at its creation; merged into fewer by hand only.
  std::uint32_t shards_min = 1;
  // How long old versions are kept.
  Duration retention{};
  // Its shards are on their way out, and it takes no more requests.
  bool dropping = false;
  // Of its shards that have none of their own.
  ReplicationPolicy replication = {};
  // Learners per shard that the balancer places, beside those that were placed by hand.
  std::uint32_t learners = 0;
  // A restore is filling it, and it takes no requests from clients yet.
  bool restoring = false;
  // Only if kv::HasRevisions(id): the origin of its revisions (base/revisions.h), and the revision
  // before which its history is no longer needed.
  Timestamp revision_origin = {};
  std::int64_t compacted_revision = 0;
  // No client has seen it before this time. Zero if that is not known.
  Timestamp created_at = {};
  // A restore has written versions from before this time, so no earlier state can be read.
  Timestamp restored_at = {};
  // Only if `dropping`: its data is retained until then (keyspace_lifecycle.h), and another
  // keyspace takes its name.
  Timestamp purge_at = {};
  bool replaced = false;
  Quota quota = {};
  // Only with a quota of bytes. It may name shards that were merged away (tenancy.h).
  std::map<GroupId, ShardUse> used = {};
  // Set if it was made for a tenant. It stays with the data, which has the stored ids.
  LeaseSpace lease_space = {};
  // The kind and the member of each alarm that a tenant has raised.
  std::set<std::pair<std::uint32_t, std::uint64_t>> alarms = {};

  bool operator==(const KeyspaceDescriptor&) const = default;
};

// ---- shards ---------------------------------------------------------------------------------

// Of a shard that was not changed since it was founded.
inline constexpr Epoch kFoundedEpoch{2};

// A contiguous range of encoded keys (kv/format/key_codec.h), and the group that holds it.
struct ShardDescriptor {
  GroupId group;
  kv::KeyspaceId keyspace{0};
  std::string start;  // inclusive
  std::string end;    // exclusive; never empty
  Epoch epoch;
  std::set<NodeId> voters;
  std::set<NodeId> learners;
  // Placed by hand: the balancer leaves it where it is.
  bool pinned = false;
  // Instead of its keyspace's.
  std::optional<ReplicationPolicy> replication = {};
  // Nodes where the balancer has placed a learner, or is about to, and may take it away again. Some
  // may have none any more.
  std::set<NodeId> placed_learners = {};

  bool Contains(std::string_view encoded_key) const {
    return encoded_key >= start && encoded_key < end;
  }
  bool Has(NodeId node) const { return voters.contains(node) || learners.contains(node); }
  // Voters, then learners; each in order.
  std::vector<NodeId> Members() const {
    std::vector<NodeId> members(voters.begin(), voters.end());
    members.insert(members.end(), learners.begin(), learners.end());
    return members;
  }
  bool operator==(const ShardDescriptor&) const = default;
};

// ---- nodes ----------------------------------------------------------------------------------

enum class NodeRole : std::uint8_t {
  kActive = 1,
  kDraining = 2,        // gives its replicas and leaderships away, and may come back
  kDecommissioned = 3,  // is being removed for good, or has been: see HasLeft()
};

struct NodeRecord {
  NodeId node;
  NodeUuid uuid;
  std::string address;
  Labels labels;
  // Its share of the replicas, relative to others: 0 (none) or 20 to 1000 (hash_ring.h).
  std::uint32_t weight = 100;
  std::uint64_t disk_bytes = 0;  // its capacity, about; 0: not known
  NodeRole role = NodeRole::kActive;

  bool operator==(const NodeRecord&) const = default;
};

// ---- jobs -----------------------------------------------------------------------------------

enum class JobKind : std::uint8_t {
  kSplit = 1,
  kMerge = 2,
  kMove = 3,
  kDrain = 4,
  kDropKeyspace = 5,
  kBackup = 6,
  kRestore = 7,
  kUndropKeyspace = 8,
};

enum class JobState : std::uint8_t {
  kRunning = 1,
  kCancelling = 2,  // on its way back to where it began
  kDone = 3,
  kCancelled = 4,
  kFailed = 5,
};

// The state of a backup or restore job (node/backup/README.md).
struct ArchiveJob {
  // The random id of the backup location, and its name for people. It holds no credentials.
  std::uint64_t archive = 0;
  std::string location = {};
  // The keyspaces that are backed up or restored into. In a backup, none means all.
  std::vector<std::string> keyspaces = {};
  // Their safe points do not pass this timestamp; zero if they are not held.
  Timestamp hold = {};
  // A random number of the run that drives the job, and its last sign of life; zero if none does.
  std::uint64_t owner = 0;
  Timestamp heartbeat = {};
  // The newest complete backup, or the point in time that is restored.
  Timestamp timestamp = {};
  // The period of a continuous backup, and its throttle in bytes per second.
  Duration every = {};
  std::uint64_t rate = 0;
  // A restore has ingested everything before `key` in pass `pass` of the plan with this checksum.
  // The checksum is zero until the targets are known to be empty. A backup keeps its attempts in
  // `key` (node/backup/lineage.h).
  std::uint32_t plan = 0;
  std::uint32_t pass = 0;
  std::string key = {};
  // The restore fills the live keyspaces' ranges that were lost at this time; zero if it does not.
  Timestamp lost_at = {};
  // Restored keys keep their versions: in the keyspaces that the job creates, and in `default`.
  bool keeps_versions = false;
  bool keeps_default_versions = false;

  bool KeepsVersionsIn(kv::KeyspaceId keyspace) const {
    return keyspace == kv::kDefaultKeyspace ? keeps_default_versions : keeps_versions;
  }

  bool operator==(const ArchiveJob&) const = default;
};

// What a running job is about to do is `step`; each step can be repeated.
struct JobRecord {
  JobId id;
  JobKind kind = JobKind::kSplit;
  JobState state = JobState::kRunning;
  std::string step;
  GroupId group;    // the shard that it is about
  GroupId other;    // the new half, or the right neighbour
  std::string key;  // where to split; encoded
  NodeId from;      // kMove (none: only adds `to`), kDrain
  NodeId to;        // kMove (none: only removes `from`)
  kv::KeyspaceId keyspace{0};
  std::string reason;  // "by hand", or the balancer's
  std::string error;   // kFailed
  Timestamp created;
  Timestamp updated;
  bool learner = false;   // kMove: `to` becomes one, and stays one
  bool promotes = false;  // kMove: `to` was a learner before, and stays one if this is cancelled
  std::optional<ArchiveJob> archive = {};  // kBackup, kRestore

  bool operator==(const JobRecord&) const = default;
};

// ---- disaster recovery ----------------------------------------------------------------------

// Encoded keys of which no replica survived, and which no restore has filled yet.
struct LostRange {
  std::string start;
  std::string end;
  Timestamp lost_at;

  bool operator==(const LostRange&) const = default;
};

// Timestamps in [start, end), which this history of the cluster has skipped while it was down. If
// the cluster was rolled back, the abandoned history has used them.
struct TimestampGap {
  Timestamp start;
  Timestamp end;

  bool operator==(const TimestampGap&) const = default;
};

// What all recoveries so far have left (node/recovery/README.md).
struct RecoveryRecord {
  // When the last one began. A backup from before then may hold writes that were lost.
  Timestamp recovered_at = {};
  std::set<NodeId> fenced = {};
  std::vector<LostRange> lost = {};
  // The newest ones, in order. From cluster version 14 on.
  std::vector<TimestampGap> gaps = {};

  bool HasSkipped(Timestamp time) const {
    return !gaps.empty() && time < gaps.back().end &&
           std::ranges::any_of(
               gaps, [&](const TimestampGap& gap) { return time >= gap.start && time < gap.end; });
  }

  bool operator==(const RecoveryRecord&) const = default;
};

// ---- access control -------------------------------------------------------------------------

// Users and roles (node/auth/README.md). Images share the policy until it changes.
struct AccessRecord {
  // Never null.
  std::shared_ptr<const internal::AccessPolicy> policy;

  // Compares the contents.
  bool operator==(const AccessRecord& other) const;
};

// ---- the roster -----------------------------------------------------------------------------

// See proto/flotilla/internal/roster.proto. Images share it until it changes.
struct RosterRecord {
  // Never null.
  std::shared_ptr<const internal::Roster> roster;

  // Compares the contents.
  bool operator==(const RosterRecord& other) const;
};

}  // namespace flotilla
