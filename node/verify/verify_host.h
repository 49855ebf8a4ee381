// VerifyHost: runs this node's part in the comparison of replicas on a strand of its own.
//
// It coordinates the checks that clients request, serves the steps of other coordinators, and
// checks the groups that this node leads automatically, one at a time. Any thread may call the
// public methods.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>

#include "base/random.h"
#include "base/task.h"
#include "node/verify/capture_service.h"
#include "node/verify/check.h"
#include "node/verify/findings.h"
#include "node/verify/schedule.h"
#include "raft/peer_calls.h"
#include "shard/datadir/data_directory.h"
#include "shard/directory/directory.h"

namespace flotilla {

class VerifyHost final : public Verification {
 public:
  using Options = VerifyOptions;
  // The pointers outlive the host. `self` may be called on any thread.
  struct World {
    Executor* executor = nullptr;
    const Clock* clock = nullptr;
    raft::PeerCalls* calls = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    const DataDirectory* data = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    std::uint64_t seed = 0;
    std::function<NodeId()> self;
  };
  VerifyHost(const Options& options, World world);

  Interrupt Verify(VerifyRequest request, VerifyObserver observer) override;

  // Call it about once a second, always on the same strand. It seldom wakes the host's.
  void Poll();
  // Ends all checks. Calls to peers must have ended, and the replicas must be stopping.
  void Stop(Closure done);

  NodeHealth WithFindings(NodeHealth health) const;
  VerifyStats stats() const;

 private:
  using Flag = std::shared_ptr<std::atomic<bool>>;

  // The rest runs on the strand.
  void Start(VerifyRequest request, bool automatic, Flag interrupted, VerifyObserver observer);
  // The members to begin with, or why the check is refused.
  StatusOr<std::set<NodeId>> Admit(const VerifyRequest& request) const;
  Task<> RunCheck(ReplicaCheck::Options options, Flag interrupted, VerifyObserver observer);
  void UpdateFindings();
  void StartDueCheck();
  void Send(NodeId node, const ReplicaCheck::Request& request, Duration timeout,
            CaptureService::Done done);
  VerifySchedule::Time Now() const { return {world_.clock->Now(), world_.clock->WallNow()}; }

  const Options options_;
  const World world_;
  const std::unique_ptr<Strand> strand_;
  VerifyFindings findings_;
  std::atomic<std::uint64_t> checks_{0};
  std::atomic<std::uint64_t> incomplete_checks_{0};
  MonoTime last_poll_;  // Only Poll() uses it.

  // These belong to the strand.
  Random random_;
  CaptureService service_;
  std::optional<VerifySchedule> schedule_;  // Empty if automatic checks are off.
  std::size_t running_ = 0;
  bool automatic_running_ = false;
  TaskScope scope_;
};

}  // namespace flotilla
