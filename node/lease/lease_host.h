// LeaseHost: implements Leases and NamedLocks by running their tasks on the lease strand, and keeps
// the monitor running where it should. Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>

#include "base/executor.h"
#include "base/task.h"
#include "node/lease/lease_monitor.h"
#include "node/lease/lease_store.h"
#include "node/lease/lock_queues.h"
#include "shard/api/leases.h"

namespace flotilla {

class LeaseHost final : public Leases, public NamedLocks {
 public:
  // The pointers outlive the host.
  struct World {
    Executor* executor = nullptr;
    const LocalClient* client = nullptr;
    raft::PeerCalls* calls = nullptr;
    Transactions* transactions = nullptr;
    Feeds* feeds = nullptr;
    decltype(LeaseStore::World::change) change_directory;
    // Any thread.
    std::function<LeaseMonitor::Duty()> duty;
    std::function<std::set<NodeId>()> directory_voters;
    std::uint64_t seed = 0;
  };
  explicit LeaseHost(const World& world);

  // Leases
  void Grant(LeaseInfo lease, MonoTime deadline, Done<LeaseInfo> done) override;
  void KeepAlive(std::vector<LeaseId> ids, LeaseCaller caller,
                 Done<std::vector<Duration>> done) override;
  void Revoke(LeaseId id, LeaseCaller caller, UniqueFunction<void(Status)> done) override;
  void Inspect(LeaseId id, bool with_keys, LeaseCaller caller, Done<LeaseInfo> done) override;
  void List(LeaseId after, std::uint32_t limit, LeaseCaller caller, Done<LeasePage> done) override;
  LeaseStats stats() const override;

  // NamedLocks
  Interrupt Acquire(AcquireRequest request, Done<AcquireResult> done) override;
  void Release(LockName lock, LeaseId lease, Timestamp token, MonoTime deadline,
               Done<bool> done) override;
  void Describe(LockName lock, Timestamp as_of, MonoTime deadline, Done<LockQueue> done) override;

  // Starts the monitor if there are leases and this node is to time them. Call it periodically.
  void Poll();
  // The gateway and the feeds must have stopped. `done` runs on the lease strand.
  void Stop(Closure done);

 private:
  // Runs `task` on the strand, unless the node is stopping or overloaded.
  template <class Result>
  void Run(Task<Result> task, UniqueFunction<void(Result)> done);
  template <class Result>
  Task<> Respond(Task<Result> task, UniqueFunction<void(Result)> done);

  const LocalClient* const client_;
  const std::function<LeaseMonitor::Duty()> duty_;
  const std::unique_ptr<Strand> strand_;
  MonitorCalls monitor_calls_;
  LeaseStore store_;
  LockQueues locks_;
  LeaseMonitor monitor_;
  std::size_t open_calls_ = 0;
  std::atomic<std::uint64_t> renewed_{0};
  // It is destroyed first, with the tasks that point to the parts above.
  TaskScope scope_;
};

}  // namespace flotilla
