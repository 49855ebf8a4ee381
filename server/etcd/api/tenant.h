// Tenant: what the calls of one tenant may take of this node, and Tenants, which finds it.
//
// Two kinds of limit keep a busy tenant from harming the others. Its open calls and their memory
// are a FairShare of the node's, beyond which its calls are refused. And only a few of its costly
// calls run at once, so the node's queues never hold much of one tenant's work. The rest wait for a
// turn, behind the same tenant's calls alone.
//
// Any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "base/clock.h"
#include "base/fair_share.h"
#include "base/mutex.h"
#include "server/etcd/api/method_table.h"
#include "server/memory/memory_queue.h"

namespace flotilla::etcd {

// The kinds of work that wait in separate queues, so that a tenant's lists do not delay its own
// heartbeats either.
enum class Work : std::uint8_t {
  kSmall,
  // It may pass over many keys, and returns few.
  kScan,
  kList,
  kLargeWrite,
  kRenewal,
  // An edit of the directory, which all tenants share.
  kChange,
  kVacuum,
};

struct Turn {
  Work work = Work::kSmall;
  // In the unit of its queue: bytes, leases, or else calls.
  std::size_t weight = 1;
};

// The turn that a call waits for before it runs. `request` is null for a stream. Nothing for the
// calls that last, unless they read a range.
std::optional<Turn> TurnOf(const MethodInfo& method, const Message* request);

struct Tenant {
  const std::string name;
  // Open calls, and those of them that occupy a connection of the JSON gateway.
  const std::shared_ptr<FairShare> calls;
  const std::shared_ptr<FairShare> connections;
  const std::shared_ptr<FairShare> request_bytes;
  // Responses that fit here wait for no other tenant's.
  const std::shared_ptr<FairShare> response_bytes;
  std::array<std::shared_ptr<MemoryQueue>, 7> turns = {};
  std::atomic<int> snapshots = 0;

  const std::shared_ptr<MemoryQueue>& TurnsFor(Work work) const {
    return turns.at(static_cast<std::size_t>(work));
  }
};

class Tenants {
 public:
  // The bounds of all tenants together.
  struct Options {
    std::size_t calls = 0;
    std::size_t connections = 0;
    std::size_t request_bytes = 0;
    std::size_t response_bytes = 0;
  };
  // The clock outlives the calls.
  Tenants(const Options& options, const Clock* clock);

  std::shared_ptr<Tenant> Of(const std::string& name);
  // Call it for each call that uses keys, with null for a client without a tenant. A tenant that
  // has had the node to itself for a while gets more turns.
  void NoteCall(const Tenant* tenant);

 private:
  struct Activity {
    const Clock* clock = nullptr;
    std::atomic<const Tenant*> last = nullptr;
    std::atomic<MonoTime> shared_until = MonoTime::min();
  };

  const std::shared_ptr<FairShare::Pool> calls_;
  const std::shared_ptr<FairShare::Pool> connections_;
  const std::shared_ptr<FairShare::Pool> request_bytes_;
  const std::shared_ptr<FairShare::Pool> response_bytes_;
  const std::shared_ptr<Activity> activity_ = std::make_shared<Activity>();
  Mutex mutex_;
  std::map<std::string, std::shared_ptr<Tenant>> tenants_ ABSL_GUARDED_BY(mutex_);
  // Those without calls are forgotten when there are this many.
  std::size_t sweep_at_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace flotilla::etcd
