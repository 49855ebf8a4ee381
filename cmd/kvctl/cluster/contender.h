// Contender: kvctl's place in the queue of a lock, with a lease that it renews in the background.
//
// Use it on the main thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>

#include "base/status.h"
#include "base/thread_pool.h"
#include "client/leases.h"
#include "client/locks.h"
#include "cmd/kvctl/cli/session.h"
#include "cmd/kvctl/cli/stop_on_interrupt.h"
#include "cmd/kvctl/output/json.h"

namespace flotilla::kvctl {

class Contender {
 public:
  explicit Contender(Session& session) : session_(session) {}
  // Revokes the lease, which releases the lock or leaves its queue.
  ~Contender();
  Contender(const Contender&) = delete;
  Contender& operator=(const Contender&) = delete;

  // Gets a lease and waits for the lock. Call it once. It ends with CANCELLED after a signal, and
  // with the keeper's error if the lease is lost.
  StatusOr<client::AcquireResult> Acquire(const client::ClientOptions& client,
                                          const std::string& name, Duration ttl,
                                          client::AcquireOptions options, StopOnInterrupt& stop);

  // These two are valid after Acquire() has succeeded. The lock is lost with its lease, or when its
  // key is deleted.
  std::stop_token lost() const { return lost_.get_token(); }
  Status CheckHeld() const;

 private:
  Session& session_;
  std::unique_ptr<client::Leases> leases_;
  std::unique_ptr<client::Locks> locks_;
  std::uint64_t lease_id_ = 0;
  std::unique_ptr<client::LeaseKeeper> keeper_;
  std::stop_source lost_;
  std::optional<std::stop_callback<std::function<void()>>> on_lease_lost_;
  // It watches the lock's key until `leaving_` is triggered.
  ThreadPool monitor_{{.name = "lock", .threads_max = 1}};
  std::stop_source leaving_;
};

JsonObject ContenderJson(const client::LockContender& contender);

}  // namespace flotilla::kvctl
