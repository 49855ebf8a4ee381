#include "raft/snapshot_coordinator.h"

#include <algorithm>
#include <vector>

namespace flotilla::raft {
namespace {

constexpr int kSnapshotDelayPolls = 5;
constexpr int kSnapshotDelayPollsMax = 50;

// A follower that refused a snapshot for lack of space will refuse the next one too, and each costs
// a flush. Only the first failure is therefore retried immediately.
int SnapshotBackoffPolls(int failures) {
  int polls = 0;
  for (; failures > 1 && polls < kSnapshotDelayPollsMax; --failures) {
    polls = std::max(kSnapshotDelayPolls, 2 * polls);
  }
  return std::min(polls, kSnapshotDelayPollsMax);
}

}  // namespace

void SnapshotCoordinator::Poll() {
  CancelNeedlessTransfers();
  StartDelayedTransfers();
  if (install_to_retry_) Install(*std::exchange(install_to_retry_, std::nullopt));
}

void SnapshotCoordinator::SendTo(NodeId to) {
  const auto failures = consecutive_failures_.find(to);
  int delay = failures == consecutive_failures_.end() ? 0 : SnapshotBackoffPolls(failures->second);
  if (world_.ahead->base()) {
    // A state machine that runs ahead takes snapshots of its base, which may be old. If there is a
    // quorum, a short wait yields a newer base.
    world_.ahead->Renew(/*long_log=*/false);
    delay = std::max(delay, kSnapshotDelayPolls);
  }
  if (delay == 0) {
    StartTransfer(to);
  } else {
    polls_until_send_[to] = delay;
  }
}

void SnapshotCoordinator::EndSending() {
  for (const auto& [to, wanted] : sending_) wanted->store(false);
  sending_.clear();
  polls_until_send_.clear();
  consecutive_failures_.clear();
  world_.held_log->Clear();
}

// A follower may have installed an earlier snapshot after all, and continue from the log.
void SnapshotCoordinator::CancelNeedlessTransfers() {
  if (sending_.empty() && polls_until_send_.empty()) return;
  const CoreStatus status = world_.core->Status();
  for (const FollowerProgress& follower : status.followers) {
    if (follower.state == FollowerProgress::State::kSnapshot || !follower.match) continue;
    polls_until_send_.erase(follower.node);
    if (const auto transfer = sending_.extract(follower.node)) {
      transfer.mapped()->store(false);
      world_.held_log->CatchesUp(follower.node, follower.match);
    }
  }
}

void SnapshotCoordinator::StartDelayedTransfers() {
  std::vector<NodeId> due;
  for (auto& [to, polls] : polls_until_send_) {
    if (--polls == 0) due.push_back(to);
  }
  for (const NodeId to : due) {
    polls_until_send_.erase(to);
    StartTransfer(to);
  }
}

void SnapshotCoordinator::StartTransfer(NodeId to) {
  Index covered = world_.applied();
  if (world_.ahead->base()) covered = std::min(covered, world_.machine->durable());
  world_.held_log->Sending(to, covered, world_.core->Status());
  // The follower may have left the group and returned. An older transfer would undo this one.
  WantedFlag& newest = sending_[to];
  if (newest) newest->store(false);
  newest = std::make_shared<std::atomic<bool>>(true);
  world_.pump->Post([this, to, wanted = newest] {
    StatusOr<SnapshotInfo> snapshot = world_.machine->TakeSnapshot();
    if (!snapshot.ok()) {
      world_.logger->warn("group {}: cannot create a snapshot for node {}: {}",
                          world_.group.value(), to.value(), MessageOf(snapshot.status()));
      world_.mailbox->Post([this, to, wanted, status = snapshot.status()] {
        FinishTransfer(to, wanted, /*delivered=*/false, {});
        if (!MayPass(status)) world_.on_fatal(Annotate(status, "taking a snapshot"));
      });
      return;
    }
    world_.transfer->Send(
        world_.group, to, *snapshot, [wanted] { return wanted->load(); },
        [this, hold = world_.mailbox->Hold(), to, wanted, snapshot = *snapshot](Status status) {
          world_.machine->DropSnapshot(snapshot);
          world_.mailbox->Post([this, to, wanted, delivered = status.ok(), mark = snapshot.mark] {
            FinishTransfer(to, wanted, delivered, mark);
          });
        });
  });
}

void SnapshotCoordinator::FinishTransfer(NodeId to, const WantedFlag& wanted, bool delivered,
                                         const SnapshotMark& mark) {
  // Only the leader of a term may announce a snapshot in it.
  if (!wanted->load() || world_.core->role() != Role::kLeader) return;
  sending_.erase(to);
  world_.held_log->Sent(to, delivered);
  if (!delivered) {
    ++consecutive_failures_[to];
  } else {
    consecutive_failures_.erase(to);
    std::vector<PeerMessage> announcement;
    announcement.push_back(
        {.from = world_.self,
         .to = to,
         .payload = GroupMessage{.group = world_.group,
                                 .message = {.from = world_.self,
                                             .to = to,
                                             .term = world_.core->term(),
                                             .body = SnapshotRequest{.mark = mark}}}});
    world_.transport->Send(std::move(announcement));
  }
  world_.core->SnapshotSent(to, delivered, mark.index);
}

bool SnapshotCoordinator::Claim(const SnapshotMark& mark) {
  if (installing_ || !world_.transfer->Claim(world_.group, mark)) return false;
  claimed_ = true;
  return true;
}

void SnapshotCoordinator::ReleaseUnusedClaim() {
  if (std::exchange(claimed_, false) && !installing_) world_.transfer->Release(world_.group);
}

void SnapshotCoordinator::Install(const SnapshotMark& mark) {
  installing_ = true;
  world_.before_install(mark);
  world_.pump->Post([this, mark] {
    const auto directory = world_.transfer->Received(world_.group, mark);
    Status status = directory ? world_.machine->InstallSnapshot(*directory, mark)
                              : Error(Reason::kInternal, "the received snapshot has disappeared");
    world_.mailbox->Post([this, mark, status] { FinishInstall(mark, status); });
  });
}

void SnapshotCoordinator::FinishInstall(const SnapshotMark& mark, const Status& status) {
  if (IsShortage(status)) {
    install_to_retry_ = mark;
  } else if (!status.ok()) {
    world_.on_fatal(Annotate(status, "installing a snapshot"));
  } else {
    installing_ = false;
    world_.transfer->Discard(world_.group);
    world_.on_installed(mark);
  }
}

}  // namespace flotilla::raft
