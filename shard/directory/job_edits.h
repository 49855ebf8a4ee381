// Jobs as rows of the directory: how they begin, go on and end. Pure functions of the image.
//
// A shard takes part in one job at a time. A record says what is wanted, not how far it is: whoever
// carries it out looks at the cluster to see what is left to do.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "shard/api/members.h"
#include "shard/directory/calls.h"
#include "shard/directory/edits.h"

namespace flotilla {

// The job that runs and takes in the shard, in whatever part; null: none does.
const JobRecord* JobAbout(const DirectoryImage& image, GroupId group);
Status NoSuchShard(GroupId group);
bool Ended(const JobRecord& job);

// Each gives the job the next free id; errors as in directory/calls.h. `now`: of the wall clock.
StatusOr<DirectoryEdit> BeginSplit(const DirectoryImage& image, const SplitCall& call,
                                   std::string_view reason, Timestamp now);
StatusOr<DirectoryEdit> BeginMerge(const DirectoryImage& image, const MergeCall& call,
                                   std::string_view reason, Timestamp now);
StatusOr<DirectoryEdit> BeginMove(const DirectoryImage& image, const MoveCall& call,
                                  std::string_view reason, Timestamp now);
// Whether the move is that of a learner, or adds or removes one.
bool AboutLearner(const ShardDescriptor& shard, const MoveCall& call);

// The role, with the job that waits until the node is empty; the end of such a job, when it is to
// be active again.
StatusOr<DirectoryEdit> BeginRole(const DirectoryImage& image, const SetNodeRoleCall& call,
                                  std::string_view reason, Timestamp now);
// Decommissions the node as BeginRole() does. If it is one of the committed `members` and has not
// recorded itself yet, the edit creates its record, so that the node cannot add an active one
// later.
StatusOr<DirectoryEdit> BeginRemoval(const DirectoryImage& image, const Members& members,
                                     NodeId node, std::string_view reason, Timestamp now);
// The running job that empties the node; null: none does.
const JobRecord* DrainOf(const DirectoryImage& image, NodeId node);
// Whether the job is to end as cancelled. From a node that is empty and is to leave the cluster,
// the way out is the shorter one.
bool DrainIsCancelled(const DirectoryImage& image, const JobRecord& job);
// Ends the job, and its node is active again; nothing unless DrainIsCancelled(). So who comes late
// with it does not undo what a later job has begun.
DirectoryEdit CancelDrain(const DirectoryImage& image, JobId id, Timestamp now);
// The node has been taken off the registry: it takes no replicas, even if its job was cancelled
// while that happened.
DirectoryEdit NoteRemoved(const DirectoryImage& image, NodeId node);
// NoteRemoved() for every node that the committed `members` once had and no longer have.
DirectoryEdit NoteAllRemoved(const DirectoryImage& image, const Members& members);
// Of the job of a node that was decommissioned: it is removed from the cluster, too.
bool RemovesNode(const DirectoryImage& image, const JobRecord& job);
// Whether the node's removal has ended. Until then it serves clients, and may lead groups.
bool HasLeft(const DirectoryImage& image, const NodeRecord& node);
// Shards with a replica on the node.
std::size_t ShardsOn(const DirectoryImage& image, NodeId node);

StatusOr<DirectoryEdit> CancelJob(const DirectoryImage& image, JobId job, Timestamp now);

// The record as it now is; nothing when the directory's has ended already.
DirectoryEdit UpdateJob(const DirectoryImage& image, JobRecord job, Timestamp now);
// Records the outcome of a step that began with the record `before`. It is nothing if the job has
// moved on since: a deposed leader's step may end long after its successor has acted on the job.
DirectoryEdit RecordJobStep(const DirectoryImage& image, JobRecord before, JobRecord after,
                            Timestamp now);

// Adds `job` with the id `image.counters().next_job`.
DirectoryEdit BeginJob(const DirectoryImage& image, JobRecord job, Timestamp now);
// The oldest timestamp at which a backup or restore holds back the keyspace's vacuum, or zero.
Timestamp HoldOn(const DirectoryImage& image, std::string_view keyspace);

}  // namespace flotilla
