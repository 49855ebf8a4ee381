// Stateless maintenance steps that a node applies to its replicas. Any thread may call them.
#pragma once

#include <memory>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "shard/directory/image.h"

namespace flotilla {

class Replica;

// Sets the store's retention to that of its keyspace, if the directory knows the shard. A
// compaction of the keyspace shortens it.
void ApplyRetention(const DirectoryImage& image, Replica& replica);
// Has the replica build its version index, if its keyspace needs one.
void MaintainIndex(const DirectoryImage& image, Replica& replica);

// Starts to flush the store and truncate the log.
void FlushSoon(const std::shared_ptr<Replica>& replica);

// Promotes the learners that have caught up, and updates Replica::behind().
void ReviewFollowers(const std::shared_ptr<Replica>& replica);

// Transfers the leadership of those `replicas` that lead. `done` runs on `strand` once every
// transfer has failed, or has succeeded and the former leader has applied its own proposals. If it
// stopped earlier, their outcome would be unknown to their senders.
void TransferAllLeaderships(std::vector<std::shared_ptr<Replica>> replicas, const Clock* clock,
                            MonoTime deadline, Strand* strand, Closure done);

}  // namespace flotilla
