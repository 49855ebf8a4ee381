// What people and nodes ask of the directory, and what it answers. Plain data.
//
// Whoever asks gets the answer once the change is committed; `version` says from which image on it
// can be seen. What takes long becomes a job, whose id is the answer.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "base/status.h"
#include "shard/directory/edits.h"

namespace flotilla {

// KEYSPACE_EXISTS, BAD_REQUEST, NO_QUORUM (too few nodes). Answered once the keyspace's groups have
// leaders, or at the deadline.
struct CreateKeyspaceCall {
  KeyspaceSpec spec;
  // If the keyspace has revisions from the present on, they begin above this one.
  std::int64_t revision_min = 0;
};

// What is given changes of a policy.
struct ReplicationChange {
  std::optional<ReplicationMode> mode = {};
  std::optional<Duration> time = {};  // of the bound on lag, as the rest
  std::optional<std::uint64_t> bytes = {};
  std::optional<std::uint64_t> entries = {};
  std::optional<bool> refuse = {};

  void ApplyTo(ReplicationPolicy& policy) const;
};

// The limits that are present change.
struct QuotaChange {
  std::optional<std::uint64_t> bytes = {};
  std::optional<std::uint32_t> requests_per_second = {};
  std::optional<std::uint32_t> watches = {};
  std::optional<std::uint32_t> leases = {};

  void ApplyTo(Quota& quota) const;
};

// What is given changes. KEYSPACE_NOT_FOUND, BAD_REQUEST. The balancer follows.
struct AlterKeyspaceCall {
  std::string name;
  std::optional<std::uint32_t> replicas = {};
  std::optional<std::vector<std::string>> apart = {};
  std::optional<Labels> require = {};
  std::optional<Duration> retention = {};
  std::optional<ReplicationChange> replication = {};
  std::optional<std::uint32_t> learners = {};
  // Raises the compacted revision to this one, but not beyond the present.
  std::optional<std::int64_t> compact_to = {};
  // Forgets its lost ranges.
  bool accept_loss = false;
  // The response waits for the other nodes.
  std::optional<QuotaChange> quota = {};
};

// Of one shard, on top of what holds for it; none: it is as its keyspace has it. SHARD_NOT_FOUND;
// BAD_REQUEST for the directory, which always waits for a majority.
struct SetReplicationCall {
  GroupId group;
  std::optional<ReplicationChange> change = {};
};

// It takes no requests from the answer on; a job removes its shards. KEYSPACE_NOT_FOUND,
// BAD_REQUEST for `default`.
struct DropKeyspaceCall {
  std::string name;
  // From cluster version 14 on, the job keeps the shards for kUndropPeriod.
  bool retain = false;
};

// A job. KEYSPACE_NOT_FOUND; KEYSPACE_EXISTS unless `replace`.
struct UndropKeyspaceCall {
  // NAME@ID, or NAME for the last one that had this name.
  std::string name;
  std::string into = {};
  bool replace = false;
};

// A job. SHARD_NOT_FOUND; SHARD_BUSY while another job is about the shard; BAD_REQUEST when there
// is nothing between that could be split.
struct SplitCall {
  GroupId group;
  std::string key;  // encoded, a slot's start or a key in the shard; empty: in the middle
};

// A job: the shard takes in its right neighbour. Errors as of a split.
struct MergeCall {
  GroupId left;
};

// A job: a replica goes from one node to another; without `from` one is added, without `to` one is
// removed. Errors as of a split; NODE_NOT_FOUND. The shard stays where it was put (`pinned`).
// Where a learner was, or is wanted (`learner`), `to` gets one, and nothing is pinned.
struct MoveCall {
  GroupId group;
  NodeId from = {};
  NodeId to = {};
  bool learner = false;
  // The balancer's own wish: it may take that learner away again.
  bool placed = false;
};

// A shard that is not pinned is left as it is. SHARD_NOT_FOUND.
struct UnpinCall {
  GroupId group;
};

// A job that has ended is left as it is. JOB_NOT_FOUND.
struct CancelJobCall {
  JobId job;
};

// kActive: takes replicas again. A job: kDraining: the balancer empties the node, which may come
// back; kDecommissioned: that, and the node is removed from the cluster. NODE_NOT_FOUND;
// BAD_REQUEST when it was decommissioned before; MEMBERSHIP_REFUSED when no other node is active.
struct SetNodeRoleCall {
  NodeId node;
  NodeRole role = NodeRole::kActive;
};
// In the metadata of MEMBERSHIP_REFUSED, if the node cannot leave because other voters are down.
inline constexpr char kDownVotersKey[] = "down_voters";

// What the balancer would do, and why, as text. With `node`: as if that were draining.
struct PlanCall {
  NodeId node;
};

// What the leaders of shards have told of them lately.
struct SurveyCall {};

// Changes users and roles (node/auth/policy_edits.h), or the roster; `edit` may run several times.
// The response waits for the other nodes.
struct ChangeAccessCall {
  std::function<StatusOr<DirectoryEdit>(const DirectoryImage&)> edit;
};

// Changes a tenant's role and users together with its keyspace. The response waits for the other
// nodes.
struct ChangeTenantCall {
  ChangeAccessCall access;
  // It sees the directory after `access`. The drop of a keyspace that is missing is no error.
  std::variant<CreateKeyspaceCall, DropKeyspaceCall> keyspace;
};

using DirectoryCall =
    std::variant<CreateKeyspaceCall, AlterKeyspaceCall, DropKeyspaceCall, SplitCall, MergeCall,
                 MoveCall, CancelJobCall, SetNodeRoleCall, PlanCall, SurveyCall, SetReplicationCall,
                 ChangeAccessCall, UndropKeyspaceCall, ChangeTenantCall, UnpinCall>;

// A shard as its leader told of it.
struct ShardSurvey {
  GroupId group;
  NodeId leader;  // none: nobody has told
  std::uint64_t bytes = 0;
  std::uint64_t keys = 0;
  double reads_per_s = 0;
  double writes_per_s = 0;
};

// A node that is not known to go by a new replication, and why.
struct UnsettledNode {
  NodeId node;
  std::string reason;
};

struct DirectoryAnswer {
  Status status;
  Timestamp version;
  kv::KeyspaceId keyspace{0};            // CreateKeyspaceCall
  JobId job;                             // of calls that begin one
  std::string text;                      // PlanCall
  std::vector<ShardSurvey> shards;       // SurveyCall
  std::vector<UnsettledNode> unsettled;  // of what changes a replication
};

// The edit that a call asks for, and in `answer` what it makes. Nothing for calls that only look.
// `dead`: nodes that are taken for that now.
StatusOr<DirectoryEdit> EditFor(const DirectoryCall& call, const DirectoryImage& image,
                                Timestamp now, DirectoryAnswer& answer,
                                const std::set<NodeId>& dead = {});

}  // namespace flotilla
