// LockLoad: clients that contend for two named locks and make fenced writes while they hold one.
// Some pause beyond their lease's TTL, or release the lock, in the middle of a write.
//
// It checks that only the oldest contender acquires a lock, that each fenced write commits while
// its writer is the oldest contender, that tokens never decrease in commit order, and that a holder
// with a live lease is not refused.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/loads/checked_lease.h"
#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class LockLoad {
 public:
  LockLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  void Start(const std::vector<kv::KeyspaceId>& keyspaces, std::int64_t drift_ppm_max);
  // The load becomes idle once a further fenced write has committed, and every waiter has had its
  // turn.
  void End() { ended_ = true; }
  bool idle() const { return caller_.idle(); }

  std::uint64_t committed() const { return committed_; }
  // The writes that failed with LOCK_LOST.
  std::uint64_t fenced_off() const { return fenced_off_; }
  const std::string& failure() const { return caller_.failure(); }
  std::string Describe() const {
    return ended_ && !idle() ? "\n    locks: " + caller_.last_error() : "";
  }

 private:
  struct Lock {
    LockName name;
    // The key that its holders write. The value is the writer's token.
    LeasedKey resource;
    // The largest token with which it has been acquired.
    Timestamp newest_token = {};
    // The tokens of the known writes of the resource, by commit timestamp.
    std::map<Timestamp, Timestamp> writes = {};
  };
  // One client's use of one lock, with a lease of its own.
  struct Contender {
    CheckedLease lease;
    Lock* lock = nullptr;
    Fence fence = {};
    bool renews = true;
    bool released = false;
  };

  Task<> RunClient();
  Task<> RunRenewals(std::shared_ptr<Contender> contender);
  // Returns whether the lock was acquired.
  Task<bool> Acquire(Contender* contender);
  Task<StatusOr<AcquireResult>> CallAcquire(AcquireRequest request);
  Task<> Hold(std::shared_ptr<Contender> contender);
  Task<> Write(std::shared_ptr<Contender> contender, bool last);
  Task<> Release(std::shared_ptr<Contender> contender, Duration delay);

  // No contender is older. With a timestamp, the contender's key must also exist then.
  Task<> CheckOldest(Contender* contender, Timestamp as_of);
  // Finds the writes whose outcome their writers have not learned.
  Task<> CheckHistory(Lock* lock);
  void NoteWrite(Lock& lock, Timestamp commit, Timestamp token);

  std::int64_t drift_ppm_max_ = 0;
  std::vector<Lock> locks_;
  bool ended_ = false;
  bool committed_since_end_ = false;
  std::uint64_t committed_ = 0;
  std::uint64_t fenced_off_ = 0;
  NodeCaller caller_;
};

}  // namespace flotilla::sim
