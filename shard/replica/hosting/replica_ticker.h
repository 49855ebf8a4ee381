// ReplicaTicker: ticks the active replicas, and drives the node's periodic work from the same
// timer.
//
// Quiesced replicas cost nothing. While all are quiesced the timer fires only for housekeeping, and
// a replica that wakes up brings the next tick forward.
//
// The methods and callbacks run on the control strand unless they say otherwise.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"
#include "shard/api/node_lifecycle.h"
#include "shard/directory/directory.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class ReplicaTicker {
 public:
  static constexpr int kTicksPerHousekeeping = 30;
  static constexpr int kTicksPerResourceCheck = 5;
  // A full round also catches what happened to a group just before it quiesced.
  static constexpr int kRoundsPerFullRound = 30;

  struct Options {
    Duration tick{};
    Duration election_timeout{};
  };
  // The pointers outlive the ticker. A tick calls the callbacks that are due in this order.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::function<void()> on_tick;
    // A `full` round must examine the quiesced replicas too.
    std::function<void(bool full)> housekeep;
    std::function<void()> check_resources;
  };
  ReplicaTicker(const Options& options, World world)
      : options_(options), world_(std::move(world)) {}

  // Ticks now, and from then on until the node is stopping and has no open replica.
  void Start() { Tick(); }

  // The group's replica is new or has woken up, and needs ticks. Any thread.
  void OnAwake(GroupId group);
  // Adds those replicas to active() now instead of at the next tick.
  void CollectAwakened();
  // These drop the ticker's references to retired replicas.
  void Forget(GroupId group) { active_.erase(group); }
  void ForgetAll() { active_.clear(); }

  Duration tick() const { return options_.tick; }
  const std::map<GroupId, std::shared_ptr<Replica>>& active() const { return active_; }
  // The groups that have quiesced since the last call.
  std::set<GroupId> TakeQuiesced() { return std::exchange(quiesced_, {}); }

 private:
  void Tick();
  void NoteAbsence();
  void TickActive();
  void ScheduleNext();

  const Options options_;
  const World world_;
  std::map<GroupId, std::shared_ptr<Replica>> active_;
  std::set<GroupId> quiesced_;
  int ticks_until_housekeeping_ = 0;
  int ticks_until_resource_check_ = 0;
  int rounds_until_full_ = 0;
  MonoTime next_tick_{};    // zero before the first tick
  TimerId idle_timer_ = 0;  // the next tick, if it is more than one tick away

  Mutex mutex_;
  std::vector<GroupId> awakened_ ABSL_GUARDED_BY(mutex_);  // not in active_ yet
  // The last tick found no active replica, and none has woken up since.
  bool idle_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla
