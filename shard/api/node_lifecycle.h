// NodeLifecycle: the state of a node, which all its parts consult, and its fatal error.
//
// Any thread may call any method. started() and stopping() never become false again. Only the first
// fatal error counts, and the owner's handler receives it exactly once.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "base/function.h"
#include "base/mutex.h"
#include "base/status.h"

namespace flotilla {

// kLeft: the node was removed from the cluster, and refers clients to the other nodes.
enum class NodeState : std::uint8_t { kForming, kJoining, kServing, kStopping, kSlowDisk, kLeft };

class NodeLifecycle {
 public:
  explicit NodeLifecycle(std::shared_ptr<spdlog::logger> logger) : logger_(std::move(logger)) {}

  // Call it once. If there was a fatal error while the node was opened, `on_fatal` runs inline.
  void Start(UniqueFunction<void(Status)> on_fatal);
  // Enters kStopping. Returns false if that had been done before.
  bool BeginStop();
  // Reports that the node cannot continue.
  void Fatal(const Status& status);

  bool started() const { return started_.load(); }
  bool stopping() const { return stopping_.load(); }

  NodeState state() const { return state_.load(); }
  void set_state(NodeState state) { state_.store(state); }
  // Changes the state only if it is `from`, and returns whether it was.
  bool Transition(NodeState from, NodeState to) { return state_.compare_exchange_strong(from, to); }

 private:
  const std::shared_ptr<spdlog::logger> logger_;
  std::atomic<NodeState> state_{NodeState::kForming};
  std::atomic<bool> started_{false};
  std::atomic<bool> stopping_{false};

  Mutex mutex_;
  Status fatal_ ABSL_GUARDED_BY(mutex_);
  // Set once under the mutex, and called outside of it by the one thread that finds both set.
  UniqueFunction<void(Status)> on_fatal_;
};

}  // namespace flotilla
