// SnapshotCoordinator: decides when a leader sends snapshots, and installs those that a follower
// receives. SnapshotTransfer moves the files.
//
// Called on the group's raft strand. Snapshots are taken and installed on the apply strand.
//
// Invariants:
// - At most one transfer to each follower is wanted, and none outlasts the leadership that began
//   it.
// - The core learns of a received snapshot only if the snapshot is complete and claimed, so that no
//   other transfer can replace it. The claim lasts until it is installed or the core ignores it.
// - At most one snapshot is being installed.
#pragma once

#include <spdlog/logger.h>

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/status.h"
#include "raft/ahead.h"
#include "raft/apply_pump.h"
#include "raft/core/core.h"
#include "raft/held_log.h"
#include "raft/mailbox.h"
#include "raft/snapshot_transfer.h"
#include "raft/state_machine.h"
#include "raft/transport/transport.h"

namespace flotilla::raft {

class SnapshotCoordinator {
 public:
  // The pointers stay valid while the group runs. The callbacks run on the raft strand.
  struct World {
    GroupId group;
    NodeId self;
    Core* core = nullptr;
    StateMachine* machine = nullptr;
    SnapshotTransfer* transfer = nullptr;
    Transport* transport = nullptr;
    HeldLog* held_log = nullptr;
    Ahead* ahead = nullptr;
    ApplyPump* pump = nullptr;
    Mailbox* mailbox = nullptr;
    std::function<Index()> applied;
    // Called before each attempt to install. What it passes to the pump is applied first.
    std::function<void(const SnapshotMark&)> before_install;
    // The state machine has the snapshot. The log must now be reset to it.
    std::function<void(const SnapshotMark&)> on_installed;
    std::function<void(const Status&)> on_fatal;
    std::shared_ptr<spdlog::logger> logger;
  };

  explicit SnapshotCoordinator(World world) : world_(std::move(world)) {}

  // Cancels needless transfers, starts delayed ones, and retries an install that lacked disk space.
  // Called periodically, about every 0.2 s.
  void Poll();

  // ---- leader ----------------------------------------------------------------------------------

  // Sends the follower a snapshot, now or after a delay, and reports the outcome to the core.
  void SendTo(NodeId to);
  // Cancels all transfers. Called whenever the leadership changes.
  void EndSending();

  // ---- follower --------------------------------------------------------------------------------

  // Claims the snapshot that a leader announces. If this fails, the core must not see the message.
  bool Claim(const SnapshotMark& mark);
  // Releases a claimed snapshot that the core ignored. Called once the core has no more output.
  void ReleaseUnusedClaim();
  void Install(const SnapshotMark& mark);
  bool installing() const { return installing_; }

 private:
  // Read by the transfer's strand. Set to false to cancel the transfer.
  using WantedFlag = std::shared_ptr<std::atomic<bool>>;

  void CancelNeedlessTransfers();
  void StartDelayedTransfers();
  void StartTransfer(NodeId to);
  void FinishTransfer(NodeId to, const WantedFlag& wanted, bool delivered,
                      const SnapshotMark& mark);
  void FinishInstall(const SnapshotMark& mark, const Status& status);

  const World world_;

  std::map<NodeId, WantedFlag> sending_;
  std::map<NodeId, int> polls_until_send_;
  std::map<NodeId, int> consecutive_failures_;

  bool claimed_ = false;  // since the last ReleaseUnusedClaim()
  bool installing_ = false;
  std::optional<SnapshotMark> install_to_retry_;
};

}  // namespace flotilla::raft
