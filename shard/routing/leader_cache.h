// LeaderCache: the last known leaders of the groups that have no replica on this node. It learns
// them from NOT_LEADER responses, and by asking a group's voters (PeerMethod::kWhoLeads).
//
// Any thread. An entry is a hint: a stale one costs a NOT_LEADER response and a retry. Every cached
// leader is a current peer, and at most one lookup per group and voter is in flight. The mutex is
// never held during a call to another component.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <utility>

#include "base/bytes.h"
#include "base/mutex.h"
#include "base/types.h"
#include "raft/peer_calls.h"
#include "shard/directory/directory.h"

namespace flotilla {

class LeaderCache {
 public:
  // `on_found` runs, on any thread, after a lookup has named a leader. `calls` and `directory`
  // outlive the cache, and `calls` is stopped before the cache is destroyed.
  LeaderCache(raft::PeerCalls* calls, const Directory* directory, std::function<void()> on_found)
      : calls_(calls), directory_(directory), on_found_(std::move(on_found)) {}

  // Serves other nodes' lookups. `local_leader` returns the leader that this node's replica of a
  // group follows, or zero.
  static void ServeLookups(raft::PeerCalls& calls, std::function<NodeId(GroupId)> local_leader);

  // Returns zero if no leader is known.
  NodeId Find(GroupId group) const ABSL_LOCKS_EXCLUDED(mutex_);
  // Returns the leader if it is known, or else each of the group's voters in turn. Returns zero if
  // the directory has none.
  NodeId LeaderOrVoter(GroupId group) ABSL_LOCKS_EXCLUDED(mutex_);
  // Asks all voters of the group for its leader, so that a silent one delays nothing.
  void StartLookup(GroupId group) ABSL_LOCKS_EXCLUDED(mutex_);
  // Calls `on_silent`, on any thread, if `node` does not respond to a lookup in time.
  void Probe(GroupId group, NodeId node, std::function<void()> on_silent) const;
  // Whether the group has an entry, or a lookup in flight.
  bool IsInUse(GroupId group) const ABSL_LOCKS_EXCLUDED(mutex_);

  // Records a hint. A `leader` that is zero or not a peer erases the entry.
  void Update(GroupId group, NodeId leader) ABSL_LOCKS_EXCLUDED(mutex_);
  // Erases the entries that name `node`.
  void Evict(NodeId node) ABSL_LOCKS_EXCLUDED(mutex_);
  // Sets the nodes that the transport can address. Returns those that are no longer among them.
  std::set<NodeId> SetPeers(std::set<NodeId> peers) ABSL_LOCKS_EXCLUDED(mutex_);

 private:
  void OnLookup(GroupId group, NodeId voter, const StatusOr<Bytes>& response)
      ABSL_LOCKS_EXCLUDED(mutex_);

  raft::PeerCalls* const calls_;
  const Directory* const directory_;
  const std::function<void()> on_found_;

  mutable Mutex mutex_;
  std::map<GroupId, NodeId> leaders_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> peers_ ABSL_GUARDED_BY(mutex_);
  std::set<std::pair<GroupId, NodeId>> lookups_in_flight_ ABSL_GUARDED_BY(mutex_);
  // The round-robin position, shared by all groups.
  std::uint64_t next_voter_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace flotilla
