#include "node/feed/shard_feed.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "node/feed/change_reads.h"
#include "node/feed/watch_range.h"

namespace flotilla {
namespace {

// A tail read that was lost on its way is replaced after this long.
constexpr Duration kTailTimeout = std::chrono::seconds(3);
constexpr Duration kFeedRetryPause = std::chrono::milliseconds(50);
constexpr Duration kClosingPause = std::chrono::milliseconds(1);
// A page with more events than this, over all watchers, is not distributed on the thread that has
// received it, which also receives Raft's messages.
constexpr std::size_t kInlineEventsMax = 256;
// Narrow() looks at no more watchers than this.
constexpr std::size_t kNarrowedWatchersMax = 256;

// A busy feed pauses after a page, so that its pages grow and writers pay less for each event.
Duration PauseAfterPage(std::size_t changes, std::size_t watchers) {
  using std::chrono::microseconds;
  const microseconds pause(100 * changes + 10 * watchers);
  return pause < microseconds(800) ? Duration(0) : std::min<Duration>(pause, microseconds(5'000));
}

}  // namespace

ShardFeed::ShardFeed(const World& world, const ShardDescriptor& shard, Timestamp start)
    : world_(world), group_(shard.group), start_(shard.start), end_(shard.end), resolved_(start) {}

bool ShardFeed::Interest::Covers(const Interest& other) const {
  return RangeCovers(range, other.range) && (previous_values || !other.previous_values);
}

void ShardFeed::Interest::Include(const Interest& other) {
  range = EnclosingRange(range, other.range);
  previous_values = previous_values || other.previous_values;
}

ShardFeed::Interest ShardFeed::InterestOf(const Watcher& watcher) {
  return {.range = watcher.spec.range, .previous_values = watcher.spec.previous_values};
}

std::optional<MonoTime> ShardFeed::overdue_since() const {
  return due_ ? std::optional(due_->since) : std::nullopt;
}

void ShardFeed::Add(Watcher& watcher) {
  watchers_.Add(watcher);
  const Interest more = InterestOf(watcher);
  if (interest_ && interest_->Covers(more)) return;
  if (interest_) {
    interest_->Include(more);
  } else {
    interest_ = more;
  }
  ++generation_;
  StartTail();
  if (!confirmed_) Want(resolved_.Next());
}

void ShardFeed::Remove(const Watcher& watcher) {
  watchers_.Remove(watcher);
  waiting_.erase(watcher.serial);
  lost_watchers_ = true;
}

void ShardFeed::Narrow() {
  if (watchers_.size() == 0 || watchers_.size() > kNarrowedWatchersMax ||
      !std::exchange(lost_watchers_, false)) {
    return;
  }
  const std::vector<Watcher*> all = watchers_.All();
  Interest needed = InterestOf(*all.front());
  for (const Watcher* watcher : all) needed.Include(InterestOf(*watcher));
  if (interest_->Covers(needed)) interest_ = std::move(needed);
}

void ShardFeed::Want(Timestamp timestamp) {
  if (timestamp <= resolved_) return;
  wanted_ = std::max(wanted_, timestamp);
  if (!due_) due_ = Due{.timestamp = wanted_, .since = world_.client->Now()};
  if (!std::exchange(closing_, true)) world_.scope->Spawn(Close(shared_from_this()));
}

kv::ChangesRequest ShardFeed::NextRequest() const {
  kv::ChangesRequest request = ChangesRequestFor(interest_->range);
  request.start = std::max(request.start, start_);
  request.end = std::min(request.end, end_);
  request.after = resolved_;
  request.page_bytes = world_.page_bytes;
  request.previous_values = interest_->previous_values;
  return request;
}

void ShardFeed::StartTail() {
  tail_blocked_ = false;
  world_.scope->Spawn(Tail(shared_from_this(), generation_));
}

Task<> ShardFeed::Tail([[maybe_unused]] std::shared_ptr<ShardFeed> self, std::uint64_t generation) {
  while (!retired_ && generation == generation_) {
    kv::ChangesRequest request = NextRequest();
    const std::string end = request.end;
    const MonoTime deadline = world_.client->Now() + kTailTimeout;
    GatewayCall call = ChangesCall{std::move(request)};
    GatewayAnswer answer =
        co_await world_.client->Call(std::move(call), deadline, ReadBy::kNearest);
    const auto* const read = std::get_if<kv::ChangesPage>(&answer.result);
    if (read != nullptr && MayHaveUnknownGap(*world_.client->image(), start_, *read)) {
      answer.status = co_await world_.client->RefreshDirectory(deadline);
    }
    if (read != nullptr && read->changes.size() * watchers_.size() > kInlineEventsMax) {
      const bool go_on = co_await SleepFor(Duration(0));
      if (!go_on) break;
    }
    if (retired_ || generation != generation_) break;
    // Close() reports a lasting error.
    Duration pause = world_.client->Now() < deadline ? kFeedRetryPause : Duration(0);
    if (answer.status.ok()) {
      auto& page = std::get<kv::ChangesPage>(answer.result);
      Timestamp unread = std::max(page.through, page.blocked_until);
      if (page.through > resolved_ && MayBeAbandoned(*world_.client->image(), page.through)) {
        unread = std::max(unread, GapCheckpointFor(page.through));
      } else if (page.end == end) {
        const std::size_t changes = page.changes.size();
        const std::size_t watchers = Accept(
            {.changes = world_.shared->Share(std::move(page.changes)), .through = page.through});
        pause = PauseAfterPage(changes, watchers);
      }
      if (unread > resolved_ && !retired_ && generation == generation_) {
        tail_blocked_ = true;
        Want(unread);
        break;
      }
    }
    if (pause == Duration(0)) continue;
    const bool go_on = co_await SleepFor(pause);
    if (!go_on) break;
  }
}

Task<> ShardFeed::Close([[maybe_unused]] std::shared_ptr<ShardFeed> self) {
  while (!retired_ && wanted_ > resolved_) {
    const std::uint64_t generation = generation_;
    const Timestamp as_of = wanted_;
    kv::ChangesRequest request = NextRequest();
    request.as_of = as_of;
    StatusOr<SharedPage> page = co_await ReadChanges(
        world_.client, world_.shared, std::move(request), world_.timestamp_bytes_max);
    if (retired_) break;
    if (generation != generation_) continue;
    if (EndsWatch(page.status()) && as_of > resolved_) {
      world_.listener->OnFailure(*this, as_of);
      break;
    }
    const bool read = page.ok();
    if (read) Accept(*std::move(page));
    if (retired_) break;
    if (tail_blocked_ && read) StartTail();
    if (wanted_ <= resolved_) break;
    const Duration pause = read ? kClosingPause : kFeedRetryPause;
    const bool go_on = co_await SleepFor(pause);
    if (!go_on) break;
  }
  closing_ = false;
}

std::size_t ShardFeed::Accept(SharedPage page) {
  if (page.through <= resolved_) return 0;
  std::erase_if(page.changes, [this](const auto& one) { return one->timestamp <= resolved_; });
  resolved_ = page.through;
  confirmed_ = true;
  if (due_ && due_->timestamp <= resolved_) {
    due_.reset();
    if (wanted_ > resolved_) due_ = Due{.timestamp = wanted_, .since = world_.client->Now()};
  }
  std::vector<std::shared_ptr<Watcher>> touched;
  const auto touch = [&](Watcher& watcher) {
    if (!std::exchange(watcher.touched, true)) touched.push_back(watcher.shared_from_this());
  };
  for (const auto& [serial, watcher] : std::exchange(waiting_, {})) touch(*watcher);
  const std::size_t expected = std::min<std::size_t>(page.changes.size(), 32);
  for (const auto& change : std::exchange(page.changes, {})) {
    const std::size_t bytes = change->bytes();
    watchers_.ForEachWatcherOf(change->key, [&](Watcher& watcher) {
      if (change->timestamp <= watcher.joined) return;
      if (watcher.queue.empty()) watcher.queue.reserve(expected);
      watcher.queue.push_back(change);
      watcher.queue_bytes += bytes;
      touch(watcher);
    });
  }
  for (const std::shared_ptr<Watcher>& watcher : touched) {
    watcher->touched = false;
    world_.listener->OnProgress(*watcher);
  }
  return touched.size();
}

}  // namespace flotilla
