// What a survivor reads from its own replicas for a recovery. The functions may block on I/O, and
// change nothing.
#pragma once

#include <memory>
#include <vector>

#include "flotilla/internal/recovery.pb.h"
#include "raft/core/core.h"
#include "raft/log/log.h"
#include "shard/directory/image.h"
#include "shard/replica/replica.h"

namespace flotilla {

// A replica's state as its raft strand has seen it.
struct ReplicaSample {
  std::shared_ptr<Replica> replica;
  raft::CoreStatus core;
  raft::Term last_term;
};

// On the replica's raft strand. It does not block.
ReplicaSample SampleReplica(std::shared_ptr<Replica> replica);

// Adds what the store and the log say. NOT_READY if they have changed since the sample.
Status InspectReplica(const ReplicaSample& sample, raft::Log* log, internal::RecoveryReplica& out);

// Lists the transactions that have locks or an unresolved record in these replicas, up to a bound.
void ListOpenTransactions(const std::vector<std::shared_ptr<Replica>>& replicas,
                          internal::RecoveryResponse& out);

// Lists those of the transactions that have left a version in these replicas, with its timestamp.
Status FindCommittedVersions(const std::vector<std::shared_ptr<Replica>>& replicas,
                             const internal::RecoveryRequest::FindCommits& request,
                             internal::RecoveryResponse& out);

// The rows that a plan depends on, and the image that they make.
void EncodeDirectoryCopy(const DirectoryImage& image, internal::RecoveryResponse& out);
StatusOr<DirectoryImage> DecodeDirectoryCopy(const internal::RecoveryResponse& in);

}  // namespace flotilla
