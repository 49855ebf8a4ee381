#include "shard/api/node_lifecycle.h"

#include <utility>

namespace flotilla {

void NodeLifecycle::Start(UniqueFunction<void(Status)> on_fatal) {
  started_ = true;
  Status earlier;
  {
    const MutexLock lock(mutex_);
    on_fatal_ = std::move(on_fatal);
    earlier = fatal_;
  }
  if (!earlier.ok()) on_fatal_(earlier);
}

bool NodeLifecycle::BeginStop() {
  if (stopping_.exchange(true)) return false;
  state_ = NodeState::kStopping;
  return true;
}

void NodeLifecycle::Fatal(const Status& status) {
  bool has_handler = false;
  {
    const MutexLock lock(mutex_);
    if (!fatal_.ok()) return;
    fatal_ = status;
    has_handler = static_cast<bool>(on_fatal_);
  }
  logger_->critical("the node is stopping after a fatal error: {}", MessageOf(status));
  if (has_handler) on_fatal_(status);
}

}  // namespace flotilla
