// Bootstrapper: makes a new node a member. It runs the bootstrap protocol (Formation), and makes
// its outcome durable: the node either founds a cluster or joins one.
//
// Invariant: the log is durable before the identity names a cluster. A member without a log has
// therefore certainly lost it.
//
// All methods run on the control strand.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/log/log.h"
#include "raft/transport/transport.h"
#include "shard/api/node_lifecycle.h"
#include "shard/bootstrap/formation.h"
#include "shard/datadir/data_directory.h"
#include "shard/datadir/local_identity.h"

namespace flotilla {

// The first log write of a new group, which is the same on each of its voters.
raft::LogWrite FirstLogWrite(const FoundedGroup& group);

class Bootstrapper {
 public:
  // The pointers outlive the bootstrapper.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    Strand* disk = nullptr;
    raft::Transport* transport = nullptr;
    raft::Log* log = nullptr;
    const DataDirectory* data = nullptr;
    LocalIdentity* identity = nullptr;
    NodeLifecycle* lifecycle = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // The group's first entries are in the log. Precedes open_group for all groups.
    std::function<void(GroupId)> note_founded;
    // Opens the group's replica unless it is open. Runs on the disk strand.
    std::function<Status(const FoundedGroup&)> open_group;
    // The node is a member now, and `contacts` are the members that it knows of.
    std::function<void(const std::vector<MemberRecord>& contacts)> on_member;
  };
  explicit Bootstrapper(World world) : world_(std::move(world)) {}

  void Start(const Formation::Options& options);
  void Stop();

  // Null unless the protocol is running.
  Formation* formation() const { return formation_.get(); }

 private:
  using Done = UniqueFunction<void(Status)>;

  void Found(const Founding& founding, Done done);
  // These two retry while the disk is full.
  void OpenFoundedGroups(const Identity& identity, Done done);
  void Join(const Identity& identity, const std::vector<MemberRecord>& contacts);
  // Stores the identity if `logged` is OK. Any thread; `done` runs on the control strand.
  void StoreAfterLog(const Status& logged, const Identity& identity, Done done);
  void BecomeMember(const Identity& identity, const std::vector<MemberRecord>& contacts);

  const World world_;
  std::shared_ptr<Formation> formation_;
};

}  // namespace flotilla
