// RosterLoad: manages the cluster through etcd's API. For the Operator it announces, starts and
// promotes learners, and removes members. One more client updates members and raises alarms, so
// that edits of the roster race with each other and with the nodes that publish themselves.
//
// It checks that:
// - a learner has no vote and no replica of a shard before its promotion is requested;
// - an announced member stays listed until its removal is requested, and is a learner until it is
//   promoted;
// - a member is never listed again once its removal was acknowledged;
// - an alarm is listed from when it is raised until it is disarmed.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "shard/directory/image.h"
#include "tests/sim/loads/etcd_client.h"
#include "tests/sim/loads/node_caller.h"
#include "tests/sim/simulation.h"

namespace flotilla::sim {

class RosterLoad {
 public:
  // Gets the learners that are to be removed instead of promoted.
  using Reject = std::function<void(int machine, NodeId learner)>;

  RosterLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed, Reject reject);

  void Start() { caller_.Spawn(RunClient()); }
  // It finishes the changes that have begun, and checks the member list once more.
  void End() { ended_ = true; }
  bool idle() const { return caller_.idle(); }
  // Whether the cluster has the version for AddLearner() and Remove().
  bool usable() const { return directory_->cluster_version() >= kRosterVersion; }

  // The machine must not be in use.
  void AddLearner(int machine);
  // True from AddLearner() until the learner is promoted or rejected.
  bool Adds(int machine) const { return adding_.contains(machine); }
  bool WasAnnounced(NodeId node) const { return aliases_.contains(node); }
  // Makes one attempt, through the machine `asked`.
  void Remove(int asked, NodeId node, std::function<void(const Status&)> done);
  // The operator asks for the node's removal, through either API. It also does so for a learner
  // that was admitted, but has not learned of that for a long time.
  void NoteLeaving(NodeId node) { leaving_.insert(node); }
  void NoteRemoved(NodeId node);

  // The newest directory that any node has shown.
  void Note(std::shared_ptr<const DirectoryImage> directory);
  // The configuration of a group on any node, committed or not.
  void Note(GroupId group, const raft::Configuration& configuration);

  const std::string& failure() const { return caller_.failure(); }
  std::string Describe() const { return idle() ? "" : "\n  roster: " + last_error_; }
  void Count(RareEvents& rare) const;

 private:
  enum class Expected { kLearner, kListed, kPromoted, kGone };

  template <class Response>
  Task<StatusOr<Response>> Invoke(const char* path, const etcd::Message* request,
                                  std::optional<NodeCaller::Target> target = {});
  Task<> RunLearner(int machine);
  // These retry until they succeed. Announce() returns the member's id.
  Task<std::uint64_t> Announce(int machine);
  Task<> Withdraw(std::uint64_t id);
  Task<> Promote(std::uint64_t id);
  Task<> RunRemoval(NodeCaller::Target target, NodeId node,
                    std::function<void(const Status&)> done);

  Task<> RunClient();
  // Updates a member, and checks the list in the response. Returns whether it has succeeded. That
  // list is linearizable, unlike MemberList's, which prefers a stale list to an error.
  Task<bool> CheckMembers(NodeCaller::Target target);
  Task<> CycleAlarm();
  Task<> CheckAlarm(const etcdserverpb::AlarmRequest* alarm, bool raised);
  // Zero until the announced node has recorded itself.
  NodeId NodeOf(std::uint64_t id) const;

  const Reject reject_;
  std::shared_ptr<const DirectoryImage> directory_ = std::make_shared<const DirectoryImage>();
  std::set<int> adding_;
  std::set<NodeId> leaving_;
  // By member id.
  std::map<std::uint64_t, Expected> expected_;
  // They outlast the entries in the roster.
  std::map<NodeId, std::uint64_t> aliases_;
  std::uint64_t next_alarm_ = 1'000'000;
  RareEvents counts_;
  bool ended_ = false;
  std::string last_error_;
  NodeCaller caller_;
};

}  // namespace flotilla::sim
