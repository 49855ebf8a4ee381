// Snapshots of one group, to others and from them: see raft/group.h.

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "raft/group.h"

namespace flotilla::raft {
namespace {

// Of housekeeping, some 0.2 s apart.
constexpr int kSnapshotDelayLooks = 5;
constexpr int kSnapshotDelayLooksMax = 50;

// One that was not taken in may have been refused for want of space, and would be again: each costs
// a flush. The first time it is tried again at once.
int DelayAfter(int failures) {
  int looks = 0;
  for (; failures > 1 && looks < kSnapshotDelayLooksMax; --failures) {
    looks = std::max(kSnapshotDelayLooks, 2 * looks);
  }
  return std::min(looks, kSnapshotDelayLooksMax);
}

}  // namespace

void Group::WantSnapshot(NodeId to) {
  const auto failed = failed_snapshots_.find(to);
  int delay = failed == failed_snapshots_.end() ? 0 : DelayAfter(failed->second);
  if (ahead_->base()) {
    // Of a state machine that runs ahead there is that of its base, which may be old. A newer one
    // is worth a moment, in which there will be one if there is a quorum.
    ahead_->Renew(/*long_log=*/false);
    delay = std::max(delay, kSnapshotDelayLooks);
  }
  if (delay == 0) {
    SendSnapshot(to);
  } else {
    delayed_snapshots_[to] = delay;
  }
}

// To those who have an earlier one after all, and go on from the log.
void Group::EndNeedlessSnapshots() {
  if (sending_.empty() && delayed_snapshots_.empty()) return;
  const CoreStatus status = core_->Status();
  for (const FollowerProgress& follower : status.followers) {
    if (follower.state == FollowerProgress::State::kSnapshot || !follower.match) continue;
    delayed_snapshots_.erase(follower.node);
    if (const auto sent = sending_.extract(follower.node)) {
      sent.mapped()->store(false);
      held_log_.CatchesUp(follower.node, follower.match);
    }
  }
}

void Group::SendDelayedSnapshots() {
  std::vector<NodeId> due;
  for (auto& [to, looks] : delayed_snapshots_) {
    if (--looks == 0) due.push_back(to);
  }
  for (const NodeId to : due) {
    delayed_snapshots_.erase(to);
    SendSnapshot(to);
  }
}

void Group::SendSnapshot(NodeId to) {
  held_log_.Sending(to, std::min(applied_, ahead_->base() ? world_.machine->durable() : applied_),
                    core_->Status());
  // It may have left the group and come back: one that is still under way would undo this one.
  std::shared_ptr<std::atomic<bool>>& newest = sending_[to];
  if (newest) newest->store(false);
  newest = std::make_shared<std::atomic<bool>>(true);
  pump_->Post([this, to, wanted = newest] {
    StatusOr<SnapshotInfo> snapshot = world_.machine->TakeSnapshot();
    if (!snapshot.ok()) {
      world_.logger->warn("group {}: cannot create a snapshot for node {}: {}",
                          options_.group.value(), to.value(), MessageOf(snapshot.status()));
      Post([this, to, wanted, status = snapshot.status()] {
        EndSnapshot(to, wanted, false, {});
        if (!MayPass(status)) world_.listener->OnFatal(Annotate(status, "taking a snapshot"));
      });
      return;
    }
    world_.snapshots->Send(
        options_.group, to, *snapshot, [wanted] { return wanted->load(); },
        [this, hold = Hold(), to, wanted, snapshot = *snapshot](Status status) {
          world_.machine->DropSnapshot(snapshot);
          Post([this, to, wanted, delivered = status.ok(), mark = snapshot.mark] {
            EndSnapshot(to, wanted, delivered, mark);
          });
        });
  });
}

void Group::EndSnapshot(NodeId to, const std::shared_ptr<std::atomic<bool>>& wanted, bool delivered,
                        const SnapshotMark& mark) {
  // Only a leader speaks in the name of its term.
  if (!wanted->load() || core_->role() != Role::kLeader) return;
  sending_.erase(to);
  held_log_.Sent(to, delivered);
  if (!delivered) {
    ++failed_snapshots_[to];
  } else {
    failed_snapshots_.erase(to);
    std::vector<PeerMessage> announce;
    announce.push_back(
        {.from = options_.core.self,
         .to = to,
         .payload = GroupMessage{.group = options_.group,
                                 .message = {.from = options_.core.self,
                                             .to = to,
                                             .term = core_->term(),
                                             .body = SnapshotRequest{.mark = mark}}}});
    world_.transport->Send(std::move(announce));
  }
  core_->SnapshotSent(to, delivered, mark.index);
}

// This node does not lead any more, or anew.
void Group::EndSending() {
  for (const auto& [to, wanted] : sending_) wanted->store(false);
  sending_.clear();
  delayed_snapshots_.clear();
  failed_snapshots_.clear();
  held_log_.Clear();
}

void Group::InstallSnapshot(const SnapshotMark& mark) {
  installing_ = true;
  GiveLate();  // what the snapshot takes the place of
  // Proposals of an earlier leadership that the snapshot covers: applied elsewhere, or lost.
  while (!proposals_.empty() && proposals_.front().placed.index <= mark.index) {
    proposals_.front().placed.proposal->Fail(
        Error(Reason::kOutcomeUnknown,
              "leadership was lost and the outcome of the write is unknown: retry it with the same "
              "client id and sequence number"));
    proposals_.pop_front();
  }
  pump_->Post([this, mark] {
    const auto directory = world_.snapshots->Received(options_.group, mark);
    Status status = directory ? world_.machine->InstallSnapshot(*directory, mark)
                              : Error(Reason::kInternal, "the received snapshot has disappeared");
    Post([this, mark, status] {
      if (IsShortage(status)) {
        install_again_ = mark;
      } else if (!status.ok()) {
        world_.listener->OnFatal(Annotate(status, "installing a snapshot"));
      } else {
        FinishInstall(mark);
      }
    });
  });
}

void Group::FinishInstall(const SnapshotMark& mark) {
  installing_ = false;
  world_.snapshots->Discard(options_.group);
  persister_->Reset(mark.index, mark.term, [this, mark] {
    log_bytes_ = 0;
    log_sizes_.clear();
    applied_ = std::max(applied_, mark.index);
    given_ = mark.index;
    committed_.store(mark.index.value());
    core_->SnapshotInstalled(mark.index);
    world_.listener->OnApplied(applied_);
  });
}

}  // namespace flotilla::raft
