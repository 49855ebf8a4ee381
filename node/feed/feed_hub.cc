#include "node/feed/feed_hub.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/gathering_strand.h"
#include "base/planted.h"
#include "base/timestamp.h"
#include "node/feed/change_reads.h"
#include "node/feed/watch_range.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kFeedTick = std::chrono::seconds(1);
constexpr Duration kWatchStartTimeout = std::chrono::seconds(10);
constexpr Duration kSnapshotPageTimeout = std::chrono::seconds(10);
constexpr Duration kCatchUpTimeoutMax = std::chrono::seconds(30);
constexpr Duration kWatchRetryPause = std::chrono::milliseconds(50);
// An asynchronous leader's timestamps may be ahead of the oracle's, so a start this close is
// awaited.
constexpr std::uint64_t kStartAheadMsMax = 5'000;
// Older changes are probably not in the change index.
constexpr std::uint64_t kBulkAfterMs = 5'000;
constexpr int kWatcherReadsMax = 16;
constexpr std::size_t kOversizedPageBytes = 512 << 10;
// A tenant's pages count against its share only once they are read.
constexpr std::uint64_t kTenantPageBytes = 512 << 10;

// Live events up to this size on one stream never wait for the SendBudget.
constexpr std::size_t kUrgentEventBytesMax = 16 << 10;
// Windows and pages do not shrink below this.
constexpr std::size_t kStreamBytesMin = 32 << 10;
// A snapshot's page is limited by its rows.
constexpr std::size_t kExpectedRowBytes = 4 << 10;

std::size_t MemoryOf(const WatchSpec& spec) {
  constexpr std::size_t kFixedBytes = 768;
  return kFixedBytes + 2 * spec.range.start.size() + spec.range.end.size();
}

// A watch that begins with a snapshot of now does not join the feeds, which would close its start.
bool MustCloseStart(const Watcher& watcher) {
  return !watcher.created && watcher.position && watcher.spec.snapshot_from && !watcher.spec.after;
}

// It has a snapshot or missed changes to read on its own.
bool IsBehindItsFeeds(const Watcher& watcher) {
  return watcher.created && (watcher.spec.snapshot_from || watcher.position < watcher.joined);
}

Status KeyspaceDropped() {
  return Error(Reason::kKeyspaceNotFound, "the watched keyspace was dropped");
}

}  // namespace

class FeedHub::Stream final : public WatchStream {
 public:
  Stream(FeedHub* hub, std::shared_ptr<Outlet> outlet) : hub_(hub), outlet_(std::move(outlet)) {}
  Stream(const Stream&) = delete;
  Stream& operator=(const Stream&) = delete;

  ~Stream() override {
    hub_->strand_->Post([hub = hub_, outlet = outlet_] {
      while (!outlet->watchers().empty()) hub->Remove(*outlet->watchers().begin()->second);
      outlet->Close();
    });
  }
  void Add(std::vector<WatchSpec> watches) override {
    hub_->strand_->Post([hub = hub_, outlet = outlet_, watches = std::move(watches)]() mutable {
      for (WatchSpec& spec : watches) hub->Add(*outlet, std::move(spec));
    });
  }
  void Remove(std::vector<std::uint64_t> ids) override {
    hub_->strand_->Post([hub = hub_, outlet = outlet_, ids = std::move(ids)] {
      for (const std::uint64_t id : ids) {
        const auto found = outlet->watchers().find(id);
        if (found != outlet->watchers().end()) hub->Remove(*found->second);
      }
    });
  }
  void RequestCheckpoint(std::vector<std::uint64_t> ids, Timestamp at) override {
    hub_->strand_->Post([hub = hub_, outlet = outlet_, ids = std::move(ids), at] {
      for (const std::uint64_t id : ids) {
        const auto found = outlet->watchers().find(id);
        if (found == outlet->watchers().end()) continue;
        found->second->requested = std::max(found->second->requested, at);
        hub->Advance(*found->second);
      }
    });
  }
  void Consumed(std::size_t bytes) override {
    hub_->strand_->Post([hub = hub_, outlet = outlet_, bytes] { hub->OnConsumed(*outlet, bytes); });
  }

 private:
  FeedHub* const hub_;
  const std::shared_ptr<Outlet> outlet_;
};

FeedHub::FeedHub(const FeedOptions& options, Executor* executor, const LocalClient* client,
                 Memory* memory)
    : options_(options),
      client_(client),
      strand_(std::make_unique<GatheringStrand>(executor->NewStrand("feeds"))),
      scope_(strand_.get()),
      memory_(*memory),
      live_({.client = client,
             .scope = &scope_,
             .shared = &memory_.changes,
             .listener = this,
             .page_bytes = options.live_page_bytes,
             .timestamp_bytes_max = TimestampBytesMax(options)}),
      awaiting_budget_(&memory_.unsent, &client->clock(), &scope_,
                       [this](Watcher& watcher) { Advance(watcher, /*has_turn=*/true); }) {}

std::unique_ptr<WatchStream> FeedHub::Open(std::shared_ptr<WatchSink> sink) {
  std::shared_ptr<FeedShare> share = memory_.shares.Of(sink->tenant());
  return std::make_unique<Stream>(
      this, std::make_shared<Outlet>(std::move(sink), std::move(share), options_.window_bytes,
                                     &memory_.unsent));
}

FeedStats FeedHub::stats() const {
  const MutexLock lock(mutex_);
  return stats_;
}

void FeedHub::OnDirectoryChange() {
  if (active_.load()) strand_->Post([this] { FollowDirectory(); });
}

void FeedHub::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable {
    for (const auto& watcher : AllWatchers()) Fail(*watcher, StoppingError());
    live_.Tick(Timestamp());
    scope_.Stop(std::move(done));
  });
}

// ---- watchers and their updates --------------------------------------------------------------

void FeedHub::Add(Outlet& outlet, WatchSpec spec) {
  if (outlet.watchers().contains(spec.id)) return;
  const auto watcher = std::make_shared<Watcher>();
  watcher->serial = next_serial_++;
  watcher->position = spec.after;
  watcher->spec = std::move(spec);
  watcher->outlet = &outlet;
  outlet.watchers().emplace(watcher->spec.id, watcher);
  watchers_.emplace(watcher->serial, watcher);
  memory_.watcher_bytes += MemoryOf(watcher->spec);
  watcher->share = outlet.share();
  if (watcher->share) watcher->share->watchers.Add(MemoryOf(watcher->spec));
  if (scope_.stopping()) return Fail(*watcher, StoppingError());
  if (memory_.watcher_bytes > 2 * options_.memory_bytes ||
      (watcher->share && !watcher->share->watchers.HasRoom(0))) {
    return Fail(*watcher,
                Error(Reason::kOverloaded, "the node has too many watches: use another node"));
  }
  if (!active_.exchange(true)) scope_.Spawn(RunTicks());
  if (!watcher->spec.in_outage) return Advance(*watcher);
  FollowDirectory();
  ReplayLocally(*watcher);
}

void FeedHub::Remove(Watcher& watcher) {
  const std::shared_ptr<Watcher> kept = watcher.shared_from_this();
  LiveFeeds::Leave(watcher);
  Outlet& outlet = *std::exchange(watcher.outlet, nullptr);
  outlet.stalled().erase(watcher.serial);
  outlet.watchers().erase(watcher.spec.id);
  watchers_.erase(watcher.serial);
  memory_.watcher_bytes -= MemoryOf(watcher.spec);
  if (watcher.share) watcher.share->watchers.Subtract(MemoryOf(watcher.spec));
}

void FeedHub::Fail(Watcher& watcher, Status error) {
  Send(watcher, {.kind = WatchUpdate::Kind::kFailed, .error = std::move(error)});
  Remove(watcher);
}

void FeedHub::Send(Watcher& watcher, WatchUpdate update) {
  update.id = watcher.spec.id;
  events_ += update.changes.size();
  if (!update.changes.empty()) {
    // The read may have refreshed the directory since `image_` was taken.
    const auto newer = update.checkpoint < image_->window().end ? nullptr : client_->image();
    const auto& recovery = (newer != nullptr ? newer : image_)->recovery();
    for (const auto& change : update.changes) {
      if (recovery.HasSkipped(change->timestamp)) update.last_in_gap = change->timestamp;
    }
  }
  // Ticks decide when a checkpoint is due, and the next one should not miss it by a moment.
  watcher.next_checkpoint = client_->Now() + watcher.spec.checkpoint_interval - kFeedTick / 2;
  watcher.outlet->set_window_bytes(std::min(options_.window_bytes, ShareOfMemory()));
  if (!watcher.outlet->Add(std::move(update))) return;
  strand_->Post([outlet = watcher.outlet->shared_from_this()] { outlet->Flush(); });
}

void FeedHub::SendCreated(Watcher& watcher) {
  watcher.created = true;
  Send(watcher, {.kind = WatchUpdate::Kind::kCreated, .checkpoint = watcher.position});
}

std::size_t FeedHub::ShareOfMemory() const {
  const std::size_t limit = options_.memory_bytes / 2;
  const std::size_t used = std::max(memory_.changes.held_bytes(), memory_.unsent.charged_bytes());
  const std::size_t free = limit - std::min(limit, used);
  return std::max(kStreamBytesMin, free / (options_.lanes + 1) / kWatcherReadsMax);
}

void FeedHub::OnConsumed(Outlet& outlet, std::size_t bytes) {
  outlet.Consumed(bytes);
  while (!outlet.blocked()) {
    Watcher* const watcher = outlet.TakeStalled();
    if (watcher == nullptr) return;
    Advance(*watcher);
  }
}

void FeedHub::Advance(Watcher& watcher, bool has_turn) {
  if (watcher.outlet == nullptr || watcher.busy) return;
  if (!watcher.created && !watcher.feeds.empty()) {
    if (!LiveFeeds::HasClosedPosition(watcher)) return;
    SendCreated(watcher);
  }
  if (watcher.created && watcher.outlet->blocked()) {
    watcher.outlet->stalled().emplace(watcher.serial, &watcher);
  } else if (!has_turn && MustAwaitBudget(watcher)) {
    awaiting_budget_.Add(watcher);
  } else if (MustCloseStart(watcher) || IsBehindItsFeeds(watcher)) {
    QueueRead(watcher);
  } else if (watcher.feeds.empty()) {
    watcher.busy = true;
    starting_.push_back(watcher.shared_from_this());
    if (!std::exchange(starts_running_, true)) scope_.Spawn(RunStarts());
  } else {
    SendLive(watcher);
  }
}

bool FeedHub::MustAwaitBudget(const Watcher& watcher) const {
  if (!awaiting_budget_.Blocks(watcher)) return false;
  return IsBehindItsFeeds(watcher) ||
         (!watcher.queue.empty() && !Planted(Plant::kSendBudgetIgnored) &&
          watcher.queue_bytes + watcher.outlet->unconsumed_bytes() > kUrgentEventBytesMax);
}

void FeedHub::SendLive(Watcher& watcher) {
  auto changes = LiveFeeds::TakeComplete(watcher);
  const Timestamp frontier = LiveFeeds::FrontierOf(watcher);
  const Timestamp checkpoint = std::max(frontier, watcher.position);
  if (watcher.requested && watcher.requested <= checkpoint) {
    watcher.requested = {};
  } else {
    if (watcher.requested) LiveFeeds::Reach(watcher, watcher.requested);
    if (frontier <= watcher.position) return;
    if (changes.empty() && client_->Now() < watcher.next_checkpoint) return;
  }
  watcher.position = checkpoint;
  Send(watcher, {.changes = std::move(changes), .checkpoint = checkpoint});
}

void FeedHub::OnProgress(Watcher& watcher) {
  Advance(watcher);
  LeaveIfTooFarBehind(watcher);
}

void FeedHub::LeaveIfTooFarBehind(Watcher& watcher) {
  if (watcher.queue.empty()) return;
  const bool is_slow = watcher.busy || watcher.outlet->blocked();
  const bool short_of_memory =
      memory_.changes.held_bytes() > options_.memory_bytes / (is_slow ? 2 : 1);
  if (watcher.queue_bytes <= (short_of_memory ? 0 : options_.queue_bytes)) return;
  ++fell_behind_;
  LiveFeeds::Leave(watcher);
  Advance(watcher);
}

// Each watcher reads the changes on its own, so that only those fail whose keys are at fault.
void FeedHub::OnFailure(ShardFeed& feed, Timestamp unreadable) {
  for (const std::shared_ptr<Watcher>& watcher : live_.Retire(feed)) {
    watcher->joined = std::max(watcher->joined, unreadable);
    Advance(*watcher);
  }
}

// ---- starting --------------------------------------------------------------------------------

Task<> FeedHub::RunStarts() {
  while (!starting_.empty()) {
    const Watchers watchers = std::exchange(starting_, {});
    const MonoTime deadline = client_->Now() + kWatchStartTimeout;
    StatusOr<Timestamp> now = co_await client_->FreshTimestamp(deadline);
    FollowDirectory();
    // Before a watch is refused, this node's copy of the directory must be current. It must also be
    // recent enough to know of the gaps from the position on.
    const auto is_refused = [&](const auto& watcher) {
      return !CheckWatchable(*watcher).ok() ||
             (!watcher->created && watcher->position &&
              std::max(watcher->position, *now) >= image_->window().end);
    };
    if (now.ok() && std::ranges::any_of(watchers, is_refused)) {
      const Status refreshed = co_await client_->RefreshDirectory(deadline);
      if (!refreshed.ok()) now = refreshed;
      FollowDirectory();
    }
    bool started = false;
    for (const std::shared_ptr<Watcher>& watcher : watchers) {
      watcher->busy = false;
      if (watcher->outlet == nullptr) continue;
      if (!now.ok() && watcher->spec.outlasts_outages &&
          ReasonOf(now.status()) != Reason::kNodeStopping) {
        ReplayLocally(*watcher);
      } else if (!now.ok()) {
        Fail(*watcher, now.status());
      } else if (watcher->position <= *now) {
        started = true;
        Start(*watcher, *now);
      } else if (watcher->created ||
                 MillisecondsOf(watcher->position) <= MillisecondsOf(*now) + kStartAheadMsMax) {
        Advance(*watcher);
      } else {
        Fail(*watcher, Error(Reason::kBadRequest,
                             "the watch's start timestamp is in the future: use one that the "
                             "cluster has issued, from a response or from `kvctl timestamp`"));
      }
    }
    if (started || starting_.empty()) continue;
    const bool go_on = co_await SleepFor(kWatchRetryPause);
    if (!go_on) break;
  }
  starts_running_ = false;
}

void FeedHub::Start(Watcher& watcher, Timestamp now) {
  if (Status refused = CheckWatchable(watcher); !refused.ok()) {
    return Fail(watcher, std::move(refused));
  }
  if (!watcher.position) watcher.position = now;
  // Only a watch from now has to wait until its shards have closed its start.
  if (!watcher.created && watcher.spec.after) SendCreated(watcher);
  if (watcher.spec.snapshot_from) return Advance(watcher);
  Join(watcher, now);
}

void FeedHub::ReplayLocally(Watcher& watcher) {
  const Timestamp local = LocallyCompleteUpTo(*client_, watcher.spec.range);
  if (watcher.position < std::min(local, image_->window().end) && CheckWatchable(watcher).ok()) {
    if (!watcher.created) SendCreated(watcher);
    watcher.joined = local;
    if (Planted(Plant::kOutageSkipsHistory)) watcher.position = local;
  }
  Advance(watcher);
}

void FeedHub::Join(Watcher& watcher, Timestamp recent) {
  if (!live_.Join(watcher, recent, *image_)) return Fail(watcher, KeyspaceDropped());
  if (!watcher.created || Planted(Plant::kFeedJoinsWithGap)) watcher.position = watcher.joined;
  Advance(watcher);
}

Status FeedHub::CheckWatchable(const Watcher& watcher) const {
  RETURN_IF_ERROR(CheckFeedVersion(*image_));
  const KeyspaceDescriptor* const keyspace = image_->Find(watcher.spec.range.keyspace);
  if (keyspace != nullptr && keyspace->replaced) {
    return Error(Reason::kTimestampTooOld,
                 "the keyspace was replaced: start again with a snapshot");
  }
  if (keyspace == nullptr || keyspace->dropping) return KeyspaceDropped();
  if (keyspace->restoring) {
    return Error(Reason::kTimestampTooOld,
                 "the keyspace is being restored: start again with a snapshot when that has ended");
  }
  RETURN_IF_ERROR(CheckNotBeforeRestore(*keyspace, watcher.position));
  if (!watcher.created && MayBeAbandoned(*image_, watcher.position)) {
    return Error(Reason::kTimestampTooOld,
                 "the cluster was down at the watch's position, which may be from a history that a "
                 "rollback has abandoned: start again with a snapshot");
  }
  const Timestamp recovered_at = image_->recovery().recovered_at;
  if (!watcher.position || watcher.position >= recovered_at) return absl::OkStatus();
  return Error(Reason::kTimestampTooOld,
               fmt::format("the cluster was recovered at timestamp {}, and may have lost changes "
                           "that this watch has reported: start again with a snapshot",
                           recovered_at.value()));
}

// ---- snapshots and catching up ---------------------------------------------------------------

void FeedHub::QueueRead(Watcher& watcher) {
  ReadQueue& queue = watcher.oversized ? oversized_reads_ : reads_;
  watcher.busy = true;
  queue.watchers.Push(watcher.shared_from_this());
  if (queue.running == (watcher.oversized ? 1 : kWatcherReadsMax)) return;
  ++queue.running;
  scope_.Spawn(RunReads(&queue));
}

Task<> FeedHub::RunReads(ReadQueue* queue) {
  while (const std::shared_ptr<Watcher> watcher = queue->watchers.Pop()) {
    Status read;
    if (watcher->outlet != nullptr && MustCloseStart(*watcher)) {
      read = co_await CloseStart(watcher);
    } else if (watcher->outlet != nullptr && !watcher->outlet->blocked() &&
               awaiting_budget_.HasRoom(*watcher)) {
      Task<Status> page =
          watcher->spec.snapshot_from ? ReadSnapshotPage(watcher) : ReadMissedChanges(watcher);
      read = co_await std::move(page);
    }
    if (watcher->outlet != nullptr && EndsWatch(read)) {
      Fail(*watcher, std::move(read));
    } else if (!read.ok()) {
      const bool go_on = co_await SleepFor(kWatchRetryPause);
      if (!go_on) break;
    }
    watcher->busy = false;
    Advance(*watcher);
  }
  --queue->running;
}

Task<Status> FeedHub::CloseStart(std::shared_ptr<Watcher> watcher) {
  kv::ChangesRequest request = ChangesRequestFor(watcher->spec.range);
  request.after = watcher->position.Previous();
  request.as_of = watcher->position;
  const StatusOr<SharedPage> page = co_await ReadChanges(
      client_, &memory_.changes, std::move(request), TimestampBytesMax(options_));
  if (page.ok() && watcher->outlet != nullptr) SendCreated(*watcher);
  co_return page.status();
}

Task<Status> FeedHub::ReadSnapshotPage(std::shared_ptr<Watcher> watcher) {
  const WatchRange& range = watcher->spec.range;
  kv::ScanPage page;
  const std::string start = std::max(range.start, watcher->spec.snapshot_from.value_or(""));
  if (range.end.empty() || start < range.end) {
    const auto rows_max =
        std::min<std::size_t>(options_.snapshot_page_rows, ShareOfMemory() / kExpectedRowBytes);
    GatewayCall call = ScanCall{.request = {.keyspace = range.keyspace,
                                            .start = start,
                                            .end = range.end,
                                            .as_of = watcher->position,
                                            .limit = static_cast<std::uint32_t>(rows_max),
                                            .first_slot = range.first_slot,
                                            .past_last_slot = range.past_last_slot}};
    GatewayAnswer answer = co_await client_->Call(
        std::move(call), client_->Now() + kSnapshotPageTimeout, ReadBy::kNearest);
    if (!answer.status.ok() || watcher->outlet == nullptr) co_return answer.status;
    page = std::get<kv::ScanPage>(std::move(answer.result));
  }
  std::vector<kv::Change> rows;
  rows.reserve(page.rows.size());
  for (kv::ScanRow& row : page.rows) {
    rows.push_back({.timestamp = row.version,
                    .key = std::move(row.key),
                    .value = std::move(row.value),
                    .expires_at_ms = row.expires_at_ms,
                    .metadata = row.metadata});
  }
  watcher->spec.snapshot_from.reset();
  if (page.more) watcher->spec.snapshot_from = std::move(page.resume_key);
  Send(*watcher, {.kind = WatchUpdate::Kind::kSnapshot,
                  .changes = memory_.changes.Share(std::move(rows)),
                  .checkpoint = watcher->position,
                  .snapshot_from = watcher->spec.snapshot_from});
  co_return absl::OkStatus();
}

Task<Status> FeedHub::ReadMissedChanges(std::shared_ptr<Watcher> watcher) {
  if (watcher->position >= watcher->joined) co_return absl::OkStatus();
  kv::ChangesRequest request = ChangesRequestFor(watcher->spec.range);
  request.after = watcher->position;
  request.as_of = watcher->joined;
  if (watcher->prefers_local) {  // A shard may have no quorum.
    const Timestamp local = LocallyCompleteUpTo(*client_, watcher->spec.range);
    if (local > request.after) request.as_of = std::min(request.as_of, local);
  }
  request.previous_values = watcher->spec.previous_values;
  request.bulk = MillisecondsOf(request.after) + kBulkAfterMs < MillisecondsOf(request.as_of);
  request.page_bytes = std::min(options_.catch_up_page_bytes, ShareOfMemory());
  if (watcher->share) request.page_bytes = std::min(request.page_bytes, kTenantPageBytes);
  // A lost read stalls the watch until its timeout, so that grows only for reads that need it.
  const Duration timeout = std::clamp(2 * watcher->last_read, kChangesTimeout, kCatchUpTimeoutMax);
  const MonoTime began = client_->Now();
  const bool runs_alone = watcher->oversized;
  if (runs_alone) request.page_bytes = std::max(request.page_bytes, kOversizedPageBytes);
  bool oversized = false;
  bool* const stop_flag = runs_alone ? nullptr : &oversized;
  StatusOr<SharedPage> page = co_await ReadChanges(client_, &memory_.changes, std::move(request),
                                                   TimestampBytesMax(options_), timeout, stop_flag);
  watcher->oversized = oversized;
  if (oversized) co_return absl::OkStatus();
  watcher->last_read = client_->Now() - began;
  watcher->prefers_local =
      !page.ok() || (watcher->prefers_local && page->through < watcher->joined);
  if (!page.ok() || watcher->outlet == nullptr) co_return page.status();
  watcher->position = page->through;
  Send(*watcher, {.changes = std::move(page->changes), .checkpoint = page->through});
  co_return absl::OkStatus();
}

// ---- the directory and time ------------------------------------------------------------------

void FeedHub::FollowDirectory() {
  const std::shared_ptr<const DirectoryImage> before = std::exchange(image_, client_->image());
  if (before == nullptr || before == image_) return;
  if (before->recovery().recovered_at != image_->recovery().recovered_at ||
      !HaveSameLifecycles(*before, *image_)) {
    for (const auto& watcher : AllWatchers()) {
      Status refused = watcher->position && watcher->joined ? CheckWatchable(*watcher) : Status();
      if (!refused.ok()) Fail(*watcher, std::move(refused));
    }
  }
  if (before->SharesShardsWith(*image_)) return;
  // All outdated feeds go first, so that no watcher joins one of them.
  std::vector<std::pair<Timestamp, Watchers>> moved;
  for (const std::shared_ptr<ShardFeed>& feed : live_.Outdated(*image_)) {
    moved.emplace_back(feed->resolved(), live_.Retire(*feed));
  }
  for (const auto& [resolved, watchers] : moved) {
    for (const std::shared_ptr<Watcher>& watcher : watchers) {
      Join(*watcher, std::max(resolved, watcher->joined));
    }
  }
}

Task<> FeedHub::RunTicks() {
  std::optional<MonoTime> without_oracle_since;
  MonoTime last_fresh = client_->Now();
  for (bool active = true; active;) {
    const bool go_on = co_await SleepFor(kFeedTick);
    if (!go_on) break;
    const MonoTime asked = client_->Now();
    StatusOr<Timestamp> now = co_await client_->IdleTimestamp();
    if (!*now || !live_.MayTickAt(*now, asked - last_fresh, *client_->image())) {
      now = co_await client_->FreshTimestamp(asked + kFeedTick);
      if (now.ok()) last_fresh = asked;
    }
    if (scope_.stopping()) break;
    without_oracle_since =
        now.ok() ? std::nullopt : std::optional(without_oracle_since.value_or(asked));
    FeedStats stats{.watches = watchers_.size(), .events = events_, .fell_behind = fell_behind_};
    if (without_oracle_since) {
      stats.lag = client_->Now() - *without_oracle_since;
      stats.blocking_group = kDirectoryGroup;
    }
    live_.Measure(client_->Now(), stats);
    live_.Tick(now.value_or(Timestamp()));
    stats.catching_up = ReviewWatchers();
    stats.queued_bytes = memory_.changes.held_bytes();
    active = !watchers_.empty();
    const MutexLock lock(mutex_);
    stats_ = active ? stats : FeedStats{.events = events_, .fell_behind = fell_behind_};
  }
  active_.store(false);
}

std::uint64_t FeedHub::ReviewWatchers() {
  const MonoTime now = client_->Now();
  std::uint64_t catching_up = 0;
  // These calls end no watcher.
  for (const auto& [serial, watcher] : watchers_) {
    if (now >= watcher->next_checkpoint) Advance(*watcher);
    LeaveIfTooFarBehind(*watcher);
    if (watcher->feeds.empty() || watcher->position < watcher->joined) ++catching_up;
  }
  return catching_up;
}

FeedHub::Watchers FeedHub::AllWatchers() const {
  Watchers all;
  all.reserve(watchers_.size());
  for (const auto& [serial, watcher] : watchers_) all.push_back(watcher);
  return all;
}

}  // namespace flotilla
