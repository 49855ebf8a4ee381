#include "server/memory/running_writes.h"

#include <chrono>
#include <map>
#include <utility>

#include "base/mutex.h"

namespace flotilla {
namespace {

// A connection counts as concurrent for this long after its last overlapping write.
constexpr Duration kConcurrentFor = std::chrono::seconds(5);

}  // namespace

struct RunningWrites::State {
  struct Connection {
    std::size_t running = 0;
    MonoTime concurrent_until;
  };

  void ForgetIdle(MonoTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    if (now < next_sweep) return;
    next_sweep = now + kConcurrentFor;
    std::erase_if(connections, [now](const auto& one) {
      return one.second.running == 0 && one.second.concurrent_until <= now;
    });
  }

  Mutex mutex;
  std::size_t bytes ABSL_GUARDED_BY(mutex) = 0;
  // The part of `bytes` from connections that are not concurrent.
  std::size_t sequential_bytes ABSL_GUARDED_BY(mutex) = 0;
  std::map<std::string, Connection> connections ABSL_GUARDED_BY(mutex);
  MonoTime next_sweep ABSL_GUARDED_BY(mutex);
};

RunningWrites::RunningWrites(std::shared_ptr<const MemoryQueue> responses)
    : responses_(std::move(responses)), state_(std::make_shared<State>()) {}

StatusOr<MemoryGrant> RunningWrites::Add(std::size_t bytes, const std::string& address,
                                         MonoTime now) const {
  const std::size_t share = 2 * responses_->CurrentBytesMax();
  const std::size_t reserved = share / 8;
  State& all = *state_;
  const MutexLock lock(all.mutex);
  all.ForgetIdle(now);
  State::Connection& connection = all.connections[address];
  const bool concurrent = connection.running > 0 || now < connection.concurrent_until;
  const bool fits =
      all.bytes <= share - reserved || (!concurrent && all.sequential_bytes <= reserved);
  if (connection.running > 0) connection.concurrent_until = now + kConcurrentFor;
  if (!fits) {
    return Error(Reason::kOverloaded,
                 "the node has too many large writes in flight: slow down and try again");
  }
  const std::size_t sequential_bytes = concurrent ? 0 : bytes;
  ++connection.running;
  all.bytes += bytes;
  all.sequential_bytes += sequential_bytes;
  return MemoryGrant(&all, [state = state_, &connection, bytes, sequential_bytes](const void*) {
    const MutexLock releasing(state->mutex);
    --connection.running;
    state->bytes -= bytes;
    state->sequential_bytes -= sequential_bytes;
  });
}

}  // namespace flotilla
