#include "node/lease/lease_monitor.h"

#include <algorithm>
#include <chrono>
#include <string>

#include "base/planted.h"
#include "base/task_status.h"
#include "node/lease/watch_queue.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

// A watch that is silent for this long shows an outage.
constexpr Duration kOutageAfter = seconds(2);
constexpr Duration kAvailableWithin = std::chrono::milliseconds(500);
// Without leases the watch is closed after this long, and the first lease is polled for.
constexpr Duration kIdleAfter = seconds(3);
constexpr Duration kIdlePollPeriod = std::chrono::milliseconds(200);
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
    bool idle = false;
    if (timers_.empty()) idle = co_await HasNoLeases(leases);
    if (!idle) co_await Watch(leases);
    const Duration pause = timers_.empty() ? kIdlePollPeriod : Timer::kStandbyDelay;
    const bool go_on = co_await SleepFor(pause);
    if (!go_on) break;
  }
  timers_.clear();
  schedule_.clear();
  timed_.store(0);
  Run();
  running_.store(false);
}

Task<bool> LeaseMonitor::HasNoLeases(kv::KeyspaceId leases) const {
  GatewayCall call = ScanCall{.request = {.keyspace = leases,
                                          .start = std::string(kLeaseRowsStart),
                                          .end = std::string(kLeaseRowsEnd),
                                          .limit = 1,
                                          .keys_only = true}};
  const GatewayAnswer answer =
      co_await world_.client->Call(std::move(call), world_.client->Now() + kAvailableWithin);
  const auto* const page = std::get_if<kv::ScanPage>(&answer.result);
  co_return page != nullptr && page->rows.empty() && !page->more;
}

Task<> LeaseMonitor::Watch(kv::KeyspaceId leases) {
  const auto queue = std::make_shared<WatchQueue>();
  const std::unique_ptr<WatchStream> stream = world_.feeds->Open(queue);
  stream->Add({{.range = {.keyspace = leases,
                          .start = std::string(kLeaseRowsStart),
                          .end = std::string(kLeaseRowsEnd)},
                .snapshot_from = "",
                .checkpoint_interval = seconds(1)}});
  if (timers_.empty()) last_update_ = Now();
  for (MonoTime last_busy = Now(); world_.duty() != Duty::kNone;) {
    const WatchQueue::Batch batch = co_await queue->Next();
    for (const WatchUpdate& update : batch.updates) {
      if (update.kind == WatchUpdate::Kind::kFailed) co_return;
      OnUpdate();
      for (const auto& change : update.changes) {
        OnChange(*change, update.kind == WatchUpdate::Kind::kChanges);
      }
      if (!timers_.empty() || update.kind != WatchUpdate::Kind::kChanges ||
          !update.changes.empty()) {
        last_busy = Now();
      }
    }
    stream->Consumed(batch.bytes);
    Run();
    if (timers_.empty() && Now() - last_busy >= kIdleAfter) break;
  }
}

void LeaseMonitor::OnUpdate() {
  const MonoTime now = Now();
  const Duration silence = now - std::exchange(last_update_, now);
  if (silence < kOutageAfter) return;
  for (const auto& [id, stored] : timers_) {
    if (!stored.renewal) continue;
    Timer timer = stored;
    timer.EndOutage(silence, now);
    Set(id, timer);
  }
}

void LeaseMonitor::OnChange(const kv::Change& change, bool live) {
  const auto row = ParseLeaseRowKey(change.key);
  if (!row || row->second == LeaseRow::kState) return;
  const auto [id, kind] = *row;
  // The renewal row's deletion comes before the put of the ending row.
  if (change.kind != kv::ChangeKind::kPut) return Erase(id);
  const MonoTime now = Now();
  if (kind == LeaseRow::kEnding) {
    return Set(id, {.renewal = {}, .expiry = now, .due = now + Timer::kStandbyDelay});
  }
  // A new snapshot repeats what is known.
  const auto known = timers_.find(id);
  if (known != timers_.end() && known->second.renewal == change.timestamp) return;
  const LeaseRenewal renewal = LeaseRenewal::Decode(change.value);
  const bool named = renewal.monitors.contains(world_.client->self());
  Restart(id, {.renewal = change.timestamp,
               .expiry = {},
               .due = {},
               .period = std::min(renewal.remaining, kLeaseTtlMax),
               .renewable = named && live,
               .excluded = !named && !renewal.monitors.empty()});
}

void LeaseMonitor::Restart(LeaseId id, Timer timer) {
  timer.Restart(Now());
  Set(id, timer);
}

MonitorCalls::Response LeaseMonitor::Serve(const MonitorCalls::Request& request) {
  MonitorCalls::Response response;
  for (const MonitorCalls::Request::Lease& lease : request.leases()) {
    MonitorCalls::Response::Timer& result = *response.add_timers();
    const auto found = timers_.find(LeaseId(lease.id()));
    if (found == timers_.end() || found->second.renewal != Timestamp(lease.renewal())) continue;
    const Timer& timer = found->second;
    if (request.renew() && timer.renewable) Restart(found->first, timer);
    const Duration left = timer.Remaining(Now());
    result.set_remaining_ms(static_cast<std::uint64_t>(left / std::chrono::milliseconds(1)));
    result.set_renewable(timer.renewable);
  }
  return response;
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
  if (now - last_update_ >= kOutageAfter) return;  // The next update runs this again.
  while (!schedule_.empty() && actions_ < kLeaseActionsMax && !world_.scope->stopping()) {
    const auto [due, id] = *schedule_.begin();
    if (due > now) {
      alarm_ = strand.After(due - now, [this] { Run(); });
      return;
    }
    Timer timer = timers_.at(id);
    if (world_.duty() != Duty::kActive && !std::exchange(timer.deferred, true)) {
      timer.due = now + Timer::kStandbyDelay;
      Set(id, timer);
      continue;
    }
    schedule_.erase(schedule_.begin());
    timer.renewable = timers_.at(id).renewable = Planted(Plant::kRenewalWhileEnding);
    ++actions_;
    world_.scope->Spawn(Act(id, timer));
  }
}

// A read at a fresh timestamp waits for the writes in flight, so it also finds a stalled disk.
Task<bool> LeaseMonitor::IsAvailable(LeaseId id) const {
  const MonoTime deadline = world_.client->Now() + kAvailableWithin;
  const StatusOr<Timestamp> now = co_await world_.client->FreshTimestamp(deadline);
  if (!now.ok()) co_return false;
  std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kRenewal)};
  const auto rows = co_await world_.store->Get(std::move(keys), *now, deadline);
  co_return rows.ok();
}

// A later lease with this id may have another account, but then the renewal's version differs too.
Task<Status> LeaseMonitor::Expire(LeaseId id, Timestamp renewal, MonoTime deadline) const {
  std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kState)};
  CO_ASSIGN_OR_RETURN(const auto rows,
                      co_await world_.store->Get(std::move(keys), Timestamp(), deadline));
  const std::uint64_t account =
      DecodeLeaseState(id, rows.front().value).value_or(LeaseInfo()).account;
  co_return co_await world_.store->MarkEnding(id, account, LeaseRow::kRenewal, renewal, deadline);
}

Task<> LeaseMonitor::Act(LeaseId id, Timer timer) {
  LeaseStore& store = *world_.store;
  const Duration left = timer.expiry - Now();
  // An outage may have begun since the last update. A write would take effect at its end.
  bool available = true;
  if (left <= Duration(0) && timer.renewal && !timer.had_grace)
    available = co_await IsAvailable(id);
  const MonoTime start = world_.client->Now();
  Status status;
  if (!available) {
    timer.GiveGrace(Now());
  } else if (left > Duration(0) || timer.excluded) {
    const Duration remaining =
        timer.excluded ? timer.period : left - left / (Timer::kDriftDivisor + 1);
    status = co_await store.RecordRemaining(id, timer.renewal, remaining, start + kMarkTimeout);
  } else {
    if (timer.renewal) status = co_await Expire(id, timer.renewal, start + kMarkTimeout);
    if (timer.renewal && status.ok()) ++expired_;
    if (status.ok()) status = co_await store.DeleteKeys(id, start + kDeleteKeysTimeout);
  }
  --actions_;
  // A timer that the watch has replaced meanwhile stays as it is.
  const auto current = timers_.find(id);
  if (current != timers_.end() && current->second.renewal == timer.renewal) {
    if (available && (status.ok() || ReasonOf(status) == Reason::kConditionFailed)) {
      Erase(id);  // The row has changed, and the watch will report how.
    } else {
      // An outage may have postponed the stored timer meanwhile.
      timer.expiry = std::max(timer.expiry, current->second.expiry);
      timer.due = Now() + kFailedActionPause;
      if (left <= Duration(0)) timer.due = std::max(timer.due, timer.expiry);
      Set(id, timer);
    }
  }
  Run();
}

}  // namespace flotilla
