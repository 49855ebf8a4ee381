// KeyspaceJobs: the steps that drop, undrop and purge keyspaces. Their edits of the directory are
// in shard/directory/keyspace_lifecycle.h.
#pragma once

#include <set>
#include <string>

#include "node/control/job_steps.h"

namespace flotilla {

class KeyspaceJobs : public JobSteps {
 public:
  explicit KeyspaceJobs(const World& world) : JobSteps(world) {}

  // It waits for the transactions that have also written to other keyspaces. A node that finds a
  // part's keyspace gone thus knows that the part was never prepared, or no longer matters
  // (shard/txn/settler.cc).
  Task<Step> Drop(JobRecord job);
  Task<Step> Undrop(JobRecord job);
  void PurgeIfDue();

 private:
  // Why shards are not done yet.
  struct Waits {
    std::set<std::string> silent;
    std::set<std::string> busy;
  };

  Task<> Purge();
  // Sends a Close or a Reopen until the shard reports that it is idle, or adds to `waits`. After a
  // Close, no transaction is prepared in it, and other keyspaces need nothing of those that were.
  // It returns OK in any case, so that RunConcurrently() goes on to the other shards.
  Task<Status> SetAccess(ShardDescriptor shard, kv::ControlCommand command, Waits* waits);
  Task<Waits> SetAccessOfAll(kv::KeyspaceId keyspace, kv::ControlCommand command);

  bool purging_ = false;
};

}  // namespace flotilla
