// Health: what `status` makes of the answers of all nodes. Pure, so that it can be tested.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "flotilla/v1/cluster.pb.h"
#include "flotilla/v1/directory.pb.h"

namespace flotilla::kvctl {

struct NodeAnswer {
  std::string address;
  StatusOr<v1::StatusResponse> status;
};

// One node's part in one group, or a node that did not answer.
struct StatusLine {
  std::string address;
  std::uint64_t node_id = 0;  // 0: unknown
  bool reachable = false;
  std::string error;  // when not reachable
  v1::NodeStatus node;
  v1::GroupStatus group;             // group_id 0: the node has none
  std::optional<std::uint64_t> lag;  // entries behind the leader's commit; nothing: no leader known
  v1::ReplicaLag behind;             // what it has yet to acknowledge, by the leader's view
};

struct ClusterView {
  std::uint64_t cluster_id = 0;
  std::uint64_t leader_id = 0;
  std::uint32_t cluster_version = 0;  // 0: no member has responded
  std::vector<StatusLine> lines;
  // The addresses that have responded, by cluster id.
  std::map<std::uint64_t, std::vector<std::string>> clusters;
  // Kept on nodes that answer, for somebody to look at.
  std::uint64_t lost_writes = 0;
  // What keeps the cluster from being healthy; empty: it is.
  std::vector<std::string> problems;
  // What is not as it should be, and needs nobody's hand.
  std::vector<std::string> notes;
  // By keyspace, the age of its newest backup in seconds. Those without one are absent.
  std::map<std::string, std::uint64_t> backup_ages;
};

// One line of the table: a node, with all of its groups.
struct NodeSummary {
  const StatusLine* first = nullptr;      // of its lines; says what is of the node itself
  const StatusLine* directory = nullptr;  // its part in that group; null: it has none
  const StatusLine* slowest = nullptr;    // of the group in which it lags most; null: none is led
  std::uint64_t shards = 0;               // of which it has a replica
  std::uint64_t leads = 0;                // of those
  std::uint64_t keys_estimate = 0;        // in those
  std::uint64_t disk_bytes = 0;
};

// They point into the view.
std::vector<NodeSummary> NodesOf(const ClusterView& view);

// The addresses of the nodes that have responded and were not removed from the cluster.
std::vector<std::string> RespondingMembers(const ClusterView& view);

// Addresses of members that nobody has asked yet.
std::vector<std::string> UnaskedMembers(const std::vector<NodeAnswer>& answers);

// Removes the addresses that did not respond and belong to no member, unless no member responded.
// The default endpoints are only guesses, so such an address is not a node.
void DropUnreachableNonMembers(std::vector<NodeAnswer>& answers);

// An endpoint that cannot be reached counts as a problem only when it is a member's address, or
// when nobody answered.
ClusterView ViewOf(const std::vector<NodeAnswer>& answers);

// Adds the keyspaces whose shards have fewer replicas than they ask for. It is a problem where the
// next loss stops a shard and there are too few nodes to mend that, which the balancer may give
// replicas to; a cluster of one node is meant so. Without `for_people`, the messages keep the
// released wording of plain and JSON output.
void CountReplicas(const std::vector<v1::Keyspace>& keyspaces, const std::vector<v1::Shard>& shards,
                   const v1::ListNodesResponse& nodes, ClusterView& view, bool for_people = false);

// Adds a note for each member whose removal has begun.
void NoteRemovals(const v1::ListNodesResponse& nodes, ClusterView& view);

}  // namespace flotilla::kvctl
