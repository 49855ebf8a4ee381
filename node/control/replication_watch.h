// ReplicationWatch: sees to it that the groups that this node leads replicate as the directory
// says.
//
// A leader waits for a majority until its node has confirmed, after that leadership began, that the
// directory wants it otherwise. So once the directory says kSync, none becomes asynchronous; those
// that are hear of it before whoever has changed it is answered, or are named in the answer.
//
//   leadership begins ──▶ Look ──▶ is the copy of the directory up to date? ──▶ SetReplication
//   the directory changes ──▶ Look ───────────────────────────────────────────▶      "
//   somebody changes a policy ──▶ Settle ──▶ all nodes concerned: Look, and a majority has it all
//
// Place in the picture: one per node; on the strand of its scope.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/task.h"
#include "raft/peer_calls.h"
#include "shard/directory/calls.h"
#include "shard/directory/directory.h"
#include "shard/directory/editor.h"
#include "shard/replica/replica.h"

namespace flotilla {

// Whose policy has changed: a keyspace's shards', or one group's.
struct ReplicationConcern {
  kv::KeyspaceId keyspace{0};
  GroupId group;

  bool Covers(const ShardDescriptor& shard) const {
    return group ? shard.group == group : shard.keyspace == keyspace;
  }
  bool operator==(const ReplicationConcern&) const = default;
};

// A node is told that the directory of this version has changed a policy.
struct ReplicationNews {
  ReplicationConcern about;
  Timestamp version;
  Duration patience{};  // in milliseconds on the wire

  bool operator==(const ReplicationNews&) const = default;
};
std::string EncodeReplicationNews(const ReplicationNews& news);
// BAD_REQUEST when it is none.
StatusOr<ReplicationNews> DecodeReplicationNews(std::string_view bytes);
std::string EncodeReplicationResponse(const Status& status);
// Returns false if the bytes are malformed.
bool DecodeReplicationResponse(std::string_view bytes, Status& status);

class ReplicationWatch {
 public:
  // All outlive the watch.
  struct World {
    const Clock* clock = nullptr;
    TaskScope* scope = nullptr;
    raft::PeerCalls* calls = nullptr;
    const Directory* directory = nullptr;
    DirectoryEditor* editor = nullptr;
    std::function<NodeId()> self;
    std::function<std::vector<std::shared_ptr<Replica>>()> replicas;
  };
  // Answers the news of other nodes, too.
  explicit ReplicationWatch(World world);

  // Brings a leader in line with this node's copy of the directory; at once, or once that has been
  // confirmed. Cheap where there is nothing to do.
  void Look(const std::shared_ptr<Replica>& replica);
  void LookAtAll();

  // Until all nodes go by the directory of this version or a later one, and what their
  // asynchronous leaders have answered for is with a majority, where that is what is wanted now.
  // Those of which that is not known when the time is up.
  Task<std::vector<UnsettledNode>> Settle(ReplicationConcern about, Timestamp version,
                                          MonoTime deadline);

 private:
  struct Pending;

  // This node leads in this term.
  void OnLeading(const std::shared_ptr<Replica>& replica, raft::Term term);
  Task<> Confirm(std::shared_ptr<Replica> replica, raft::Term term);
  // On this node.
  Task<Status> Follow(ReplicationNews news);
  Task<> Answer(ReplicationNews news, UniqueFunction<void(Status)> done);
  // On another node.
  Task<> Tell(NodeId node, ReplicationNews news, UniqueFunction<void(Status)> done);
  Task<Status> SendNotice(NodeId node, ReplicationNews news);

  const World world_;
  std::set<GroupId> confirming_;
};

}  // namespace flotilla
