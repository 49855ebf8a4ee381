// LeaseMonitor: times all leases, and ends those that were not renewed.
//
// It runs on every voter of the directory, so an election restarts no countdown. It learns of
// renewals from a watch or from MonitorCalls, and counts from then by the monotonic clock, which is
// later than the moment that the client counts from. A lease ends only by a write on condition that
// its renewal row is unchanged, so a monitor that is behind or cut off does no harm.
//
// The watch gets a checkpoint every second, which needs the oracle and the leaders of @leases. A
// longer silence is taken for an outage, and does not count against any lease.
//
// Lease strand, except for stats().
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <utility>

#include "base/task.h"
#include "node/lease/lease_store.h"
#include "node/lease/lease_timer.h"
#include "shard/api/feeds.h"

namespace flotilla {

class LeaseMonitor {
 public:
  enum class Duty : std::uint8_t {
    kNone,
    // It acts a little later than the leader's monitor would.
    kStandby,
    kActive,
  };
  // The pointers outlive the scope's tasks. The feeds stop before the scope does.
  struct World {
    const LocalClient* client = nullptr;
    TaskScope* scope = nullptr;
    Feeds* feeds = nullptr;
    LeaseStore* store = nullptr;
    std::function<Duty()> duty;
  };
  explicit LeaseMonitor(World world) : world_(std::move(world)) {}

  // Runs until the duty is kNone, unless it is running already.
  void Start(kv::KeyspaceId leases);
  MonitorCalls::Response Serve(const MonitorCalls::Request& request);
  // These three may be called from any thread.
  bool running() const { return running_.load(); }
  std::uint64_t timed() const { return timed_.load(); }
  std::uint64_t expired() const { return expired_.load(); }

 private:
  using Timer = LeaseTimer;

  MonoTime Now() const;
  Task<> Follow(kv::KeyspaceId leases);
  // Returns when the watch has failed, the duty has ended, or there has long been no lease.
  Task<> Watch(kv::KeyspaceId leases);
  // Returns true if it found that there is no lease. Unlike a watch, it causes no writes.
  Task<bool> HasNoLeases(kv::KeyspaceId leases) const;
  // Notes an update of the watch, and postpones all timers if it ends an outage.
  void OnUpdate();
  // `live` means that it is not from a snapshot.
  void OnChange(const kv::Change& change, bool live);
  void Restart(LeaseId id, Timer timer);
  void Set(LeaseId id, const Timer& timer);
  void Erase(LeaseId id);
  // Starts the actions that are due, and sets the strand's timer for the next one.
  void Run();
  Task<> Act(LeaseId id, Timer timer);
  Task<Status> Expire(LeaseId id, Timestamp renewal, MonoTime deadline) const;
  // Whether a renewal could be served now.
  Task<bool> IsAvailable(LeaseId id) const;

  const World world_;
  std::map<LeaseId, Timer> timers_;
  // The timers whose action is not in flight.
  std::set<std::pair<MonoTime, LeaseId>> schedule_;
  MonoTime last_update_;
  TimerId alarm_ = 0;
  int actions_ = 0;

  std::atomic<bool> running_{false};
  std::atomic<std::uint64_t> timed_{0};
  std::atomic<std::uint64_t> expired_{0};
};

}  // namespace flotilla
