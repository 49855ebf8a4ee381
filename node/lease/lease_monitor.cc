#include "node/lease/lease_monitor.h"

#include <algorithm>
#include <chrono>
#include <string>

#include "base/planted.h"
#include "node/lease/watch_queue.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

// A lease lasts this part longer, for a clock that runs fast.
constexpr int kDriftDivisor = 50;
// How often the remaining time of a long lease is recorded, so that restarts do not prolong it.
constexpr Duration kRecordEvery = seconds(60);
// How long a lease that is due or ending is left to another node.
constexpr Duration kStandbyDelay = seconds(1);
// After an outage, clients have about the difference of these two to renew their leases.
constexpr Duration kMarkTimeout = seconds(1);
constexpr Duration kFailedActionPause = seconds(3);
constexpr Duration kDeleteKeysTimeout = seconds(15);
constexpr int kLeaseActionsMax = 256;

}  // namespace

MonoTime LeaseMonitor::Now() const {
  if (Planted(Plant::kLeaseByWallClock)) return MonoTime(world_.client->clock().WallNow());
  return world_.client->Now();
}

void LeaseMonitor::Start(kv::KeyspaceId leases) {
  if (!world_.scope->stopping() && !running_.exchange(true)) world_.scope->Spawn(Follow(leases));
}

Task<> LeaseMonitor::Follow(kv::KeyspaceId leases) {
  while (world_.duty() != Duty::kNone) {
    const auto queue = std::make_shared<WatchQueue>();
    const std::unique_ptr<WatchStream> stream = world_.feeds->Open(queue);
    stream->Add({{.range = {.keyspace = leases,
                            .start = std::string(kLeaseRowsStart),
                            .end = std::string(kLeaseRowsEnd)},
                  .snapshot_from = ""}});
    for (bool failed = false; !failed && world_.duty() != Duty::kNone;) {
      const WatchQueue::Batch batch = co_await queue->Next();
      for (const WatchUpdate& update : batch.updates) {
        for (const auto& change : update.changes) OnChange(*change);
        failed = failed || update.kind == WatchUpdate::Kind::kFailed;
      }
      stream->Consumed(batch.bytes);
      Run();
    }
    const bool go_on = co_await SleepFor(kStandbyDelay);
    if (!go_on) break;
  }
  timers_.clear();
  schedule_.clear();
  timed_.store(0);
  Run();
  running_.store(false);
}

void LeaseMonitor::OnChange(const kv::Change& change) {
  const auto row = ParseLeaseRowKey(change.key);
  if (!row || row->second == LeaseRow::kState) return;
  const auto [id, kind] = *row;
  // The renewal row's deletion comes before the put of the ending row.
  if (change.kind != kv::ChangeKind::kPut) return Erase(id);
  const MonoTime now = Now();
  if (kind == LeaseRow::kEnding) {
    return Set(id, {.renewal = {}, .expiry = now, .due = now + kStandbyDelay});
  }
  // A new snapshot repeats what is known.
  const auto known = timers_.find(id);
  if (known != timers_.end() && known->second.renewal == change.timestamp) return;
  const Duration remaining = std::min(RemainingOf(change.value), kLeaseTtlMax);
  const MonoTime expiry = now + remaining + remaining / kDriftDivisor;
  const MonoTime due = remaining > 2 * kRecordEvery ? now + kRecordEvery : expiry;
  Set(id, {.renewal = change.timestamp, .expiry = expiry, .due = due});
}

void LeaseMonitor::Set(LeaseId id, const Timer& timer) {
  Timer& stored = timers_[id];
  schedule_.erase({stored.due, id});
  stored = timer;
  schedule_.emplace(timer.due, id);
  timed_.store(timers_.size());
}

void LeaseMonitor::Erase(LeaseId id) {
  const auto timer = timers_.extract(id);
  if (timer) schedule_.erase({timer.mapped().due, id});
  timed_.store(timers_.size());
}

void LeaseMonitor::Run() {
  Strand& strand = world_.scope->strand();
  if (alarm_ != 0) strand.Cancel(std::exchange(alarm_, 0));
  const MonoTime now = Now();
  while (!schedule_.empty() && actions_ < kLeaseActionsMax && !world_.scope->stopping()) {
    const auto [due, id] = *schedule_.begin();
    if (due > now) {
      alarm_ = strand.After(due - now, [this] { Run(); });
      return;
    }
    Timer timer = timers_.at(id);
    if (world_.duty() != Duty::kActive && !std::exchange(timer.deferred, true)) {
      timer.due = now + kStandbyDelay;
      Set(id, timer);
      continue;
    }
    schedule_.erase(schedule_.begin());
    ++actions_;
    world_.scope->Spawn(Act(id, timer));
  }
}

Task<> LeaseMonitor::Act(LeaseId id, Timer timer) {
  LeaseStore& store = *world_.store;
  const MonoTime start = world_.client->Now();
  const Duration left = timer.expiry - Now();
  Status status;
  if (left > Duration(0)) {
    const Duration remaining = left - left / (kDriftDivisor + 1);
    status = co_await store.RecordRemaining(id, timer.renewal, remaining, start + kMarkTimeout);
  } else {
    if (timer.renewal) {
      status =
          co_await store.MarkEnding(id, LeaseRow::kRenewal, timer.renewal, start + kMarkTimeout);
    }
    if (timer.renewal && status.ok()) ++expired_;
    if (status.ok()) status = co_await store.DeleteKeys(id, start + kDeleteKeysTimeout);
  }
  --actions_;
  // A timer that the watch has replaced meanwhile stays as it is.
  const auto current = timers_.find(id);
  if (current != timers_.end() && current->second.renewal == timer.renewal) {
    if (status.ok() || ReasonOf(status) == Reason::kConditionFailed) {
      Erase(id);  // The row has changed, and the watch will report how.
    } else {
      timer.due = Now() + kFailedActionPause;
      Set(id, timer);
    }
  }
  Run();
}

}  // namespace flotilla
