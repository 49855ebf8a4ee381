// Flusher: makes a store's applied state durable on request.
//
// Before a requested flush it makes the writes that a vacuum needs to free space, if the last
// measurement asked for them. Apply strand, without the engine's mutex.
#pragma once

#include "base/status.h"
#include "kv/apply/applied_state.h"
#include "kv/engine/engine.h"
#include "kv/store/size_tracker.h"

namespace flotilla::kv {

class Flusher {
 public:
  Flusher(Engine& engine, const AppliedState& applied, SizeTracker& sizes)
      : engine_(engine), applied_(applied), sizes_(sizes) {}

  // Implements raft::StateMachine::Flush().
  void Flush(FlushTracker::Waiter done) ABSL_LOCKS_EXCLUDED(engine_.mutex());
  // Returns once the database's files hold everything that was written. It must be open.
  Status FlushAndWait() ABSL_LOCKS_EXCLUDED(engine_.mutex());

 private:
  Status PrepareReclaim() ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());

  Engine& engine_;
  const AppliedState& applied_;
  SizeTracker& sizes_;
};

}  // namespace flotilla::kv
