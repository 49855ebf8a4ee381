// JobRunner: carries out the directory's jobs, on the node that leads the directory's group.
//
// A step looks at the directory and does the next thing that is missing; it keeps nothing of what
// it did. So every step may be repeated, on this node or another: a crash at any moment resumes the
// job, and two nodes that both believe to lead do no harm. What changes a shard carries the epoch
// that the step saw, and has no effect if the shard has changed since. Likewise, a step's outcome
// is recorded only if the job's record is still the one that the step began with.
//
// On the strand of the scope.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/task.h"
#include "node/control/job_steps.h"
#include "node/control/keyspace_jobs.h"
#include "node/control/member_steps.h"
#include "shard/admin/admin.h"
#include "shard/directory/editor.h"
#include "shard/directory/job_edits.h"

namespace flotilla {

class JobRunner : JobSteps {
 public:
  using JobSteps::World;
  // All outlive the runner.
  explicit JobRunner(const World& world) : JobSteps(world), keyspaces_(world) {}

  // The directory has changed, or who leads it.
  void Look();
  // Begins to purge a retained keyspace that is due. Call it periodically.
  void PurgeIfDue() { keyspaces_.PurgeIfDue(); }

 private:
  // Raises the epoch: no command that counts on that of `shard` has any effect afterwards.
  static AdminRequest Fence(const ShardDescriptor& shard);

  Task<> Run(JobId id);
  Task<Step> Do(JobRecord job);
  Task<Step> DoSplit(JobRecord job);
  Task<Step> CancelByFence(ShardDescriptor shard);
  Task<Step> DoMove(JobRecord job);
  Task<Step> CancelMove(JobRecord job, ShardDescriptor shard, Step end);
  Task<Step> DoDrain(JobRecord job);

  Task<bool> IsSilent(JobRecord job);
  std::uint64_t LeastLag(JobId id, const std::vector<MemberInfo>& members,
                         const MemberInfo& member);
  Task<Step> ChangeMembers(GroupId group, MemberStep change);

  // merge_job.cc
  struct Neighbours {
    ShardDescriptor left;
    ShardDescriptor right;
  };
  // Why a merge waits.
  struct Pause {
    MonoTime since;  // the first of its kind in this job
    MonoTime until{};
    std::uint32_t count = 0;
    std::string why = {};
  };
  // kYes: the right is not frozen, and is not absorbed by what was begun before. kNotYet: it is not
  // known to be so.
  enum class Released { kYes, kNotYet };
  Task<Step> DoMerge(JobRecord job);
  // Freezes the right; it has become a part of the left, or goes on.
  Task<Step> Attempt(JobRecord job, Neighbours pair);
  // That all members have flushed the freeze; else says who has not.
  Task<std::string> AwaitFlushed(ShardDescriptor right, AdminResult frozen, MonoTime until);
  Task<Step> TellMerged(JobRecord job, ShardDescriptor merged);
  Task<Released> Release(Neighbours pair);
  // `end`, once nothing is left of what was begun.
  Task<Step> GiveUp(Neighbours pair, Step end);
  Step Postpone(JobId id, std::string why, Duration at_most);
  Task<> Cancel(JobId id);

  // In the order of voters, then learners.
  Task<std::vector<AdminResult>> AskMembers(ShardDescriptor shard, AdminVerb verb, Duration within);
  Task<Status> Note(JobRecord before, JobRecord after);

  KeyspaceJobs keyspaces_;
  std::set<JobId> running_;
  std::map<JobId, Pause> pauses_;             // of those that run
  std::map<JobId, std::uint64_t> least_lag_;  // of a move's new replica, in entries
};

}  // namespace flotilla
