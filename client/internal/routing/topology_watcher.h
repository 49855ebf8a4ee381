// TopologyWatcher: keeps the client's view of the cluster current: the shard map, and the members
// and leaders in Routes.
//
// It learns from responses, from the list of members, and from a stream of directory changes. The
// stream is opened only when it can help: once responses have come from several nodes, or when
// reads may go to any replica. With a single group, there are no shards to tell apart.
//
// Not synchronized: the listener locks its own mutex and passes each event back to this class.
//
// Invariant: at most one stream and one request for the members are open, and both are
// rate-limited.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "client/connection.h"
#include "client/internal/routing/routes.h"
#include "client/internal/routing/shard_map.h"

namespace flotilla::client {

class TopologyWatcher {
 public:
  // Called on the network's threads, never from within a method of the watcher.
  class Listener : public DirectoryObserver {
   public:
    virtual void OnMembers(const StatusOr<std::vector<MemberAddress>>& members) = 0;
  };

  // The pointers outlive the watcher. `listener` is called for each stream and request.
  TopologyWatcher(Connector* connector, Duration request_timeout, Routes* routes,
                  std::function<std::weak_ptr<Listener>()> listener);

  const ShardMap& shard_map() const { return shard_map_; }

  // `leader` served a request for `group` that was sent to `address`.
  void OnServedByLeader(const std::string& address, GroupId group, NodeId leader, MonoTime now);
  // The node at `address` has named the leader of `group`, or zero if it knows none. Opens the
  // stream, because the directory says where the group's replicas are.
  void OnLeaderHint(const std::string& address, GroupId group, NodeId leader, MonoTime now);

  // The listener's events.
  void OnDirectory(const v1::WatchDirectoryResponse& change);
  void OnDirectoryClosed(const Status& status);
  void OnMembers(const StatusOr<std::vector<MemberAddress>>& members);

  // Closes the stream. Only OnDirectoryClosed() and shard_map() may be called afterwards.
  void Stop();

 private:
  void WatchDirectory(const std::string& address, MonoTime now);
  void RequestMembers(const std::string& address, MonoTime now);

  Connector* const connector_;
  const Duration request_timeout_;
  Routes* const routes_;
  const std::function<std::weak_ptr<Listener>()> listener_;

  ShardMap shard_map_;
  std::shared_ptr<DirectoryWatch> watch_;  // null while no stream is open
  bool directory_unsupported_ = false;
  MonoTime next_watch_ = MonoTime::min();
  // Counted only while no stream is open.
  NodeId last_leader_;
  std::uint32_t leader_changes_ = 0;

  bool members_requested_ = false;
  MonoTime next_members_request_ = MonoTime::min();
};

}  // namespace flotilla::client
