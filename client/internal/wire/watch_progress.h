// WatchProgress: turns the updates of a watch into batches, and tracks where the watch resumes.
//
// The position covers exactly the batches that Apply() has returned. No I/O; not thread-safe.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "client/watch.h"
#include "flotilla/v1/watch.pb.h"

namespace flotilla::client {

class WatchProgress {
 public:
  WatchProgress(const std::string& keyspace, const WatchOptions& options);

  // The request that starts the watch, or resumes it at its position.
  v1::WatchCreate Request() const;
  // Begins a new stream, and drops the fragments of the previous one.
  void Begin(const v1::WatchCreated& created);
  // Moves the events out of `update`. Returns no batch for a fragment, or for a checkpoint that the
  // caller has not asked for. INTERNAL if the update is malformed.
  StatusOr<std::optional<WatchBatch>> Apply(v1::WatchEvents& update);

  const std::vector<WatchPart>& position() const { return parts_; }

 private:
  const bool checkpoints_;
  v1::WatchCreate request_;
  std::vector<WatchPart> parts_;
  // For each part, the events that wait for the rest of their transaction.
  std::vector<std::vector<WatchEvent>> fragments_;
};

}  // namespace flotilla::client
