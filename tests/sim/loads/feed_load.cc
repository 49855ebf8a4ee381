#include "tests/sim/loads/feed_load.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/timestamp.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kFeedProcess = 920;
constexpr int kFeedWatchers = 3;
constexpr Duration kFeedWritePauseMax = std::chrono::milliseconds(500);
constexpr Duration kFeedPollMax = std::chrono::milliseconds(80);
constexpr Duration kFeedRetryMax = std::chrono::milliseconds(300);
constexpr Duration kWatchLifeMax = std::chrono::seconds(25);
constexpr Duration kOfflineMax = std::chrono::seconds(4);
constexpr Duration kConsumePauseMax = std::chrono::seconds(4);
constexpr Duration kComparePauseMax = std::chrono::milliseconds(1500);
constexpr std::uint32_t kComparedRowsMax = 40;
// A watch from a timestamp starts at one of the load's latest puts.
constexpr std::size_t kStartPutsBack = 40;

// They lie before, between and after the keys at which shards are split.
std::vector<std::string> FeedKeys() {
  return {"a/feed0", "a/feed1", "l/feed0", "l/feed1", "z/feed0", "z/feed1"};
}

}  // namespace

FeedLoad::FeedLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : caller_(loop, cluster, kFeedProcess, seed) {}

void FeedLoad::Start(Options options) {
  options_ = std::move(options);
  for (const kv::KeyspaceId keyspace : options_.keyspaces) caller_.Require(keyspace);
  if (options_.async_keyspace) caller_.Require(options_.async_keyspace);
  caller_.Spawn(RunWriter());
  for (int number = 0; number < kFeedWatchers; ++number) caller_.Spawn(RunWatcher(number));
}

std::string FeedLoad::Describe() const {
  if (!ended_ || idle()) return "";
  std::string text = "\n    feeds: " + caller_.last_error();
  for (const auto& [number, client] : clients_) {
    for (const FeedMirror& mirror : client->mirrors()) text += "\n      " + mirror.Describe();
  }
  return text;
}

kv::KeyspaceId FeedLoad::AnyKeyspace() {
  if (options_.async_keyspace && caller_.random().Chance(0.4)) return options_.async_keyspace;
  return caller_.OneOf(options_.keyspaces);
}

Task<> FeedLoad::RunWriter() {
  Random& random = caller_.random();
  while (!ended_) {
    co_await SleepFor(caller_.UpTo(kFeedWritePauseMax));
    const kv::KeyspaceId keyspace = AnyKeyspace();
    std::vector<TxnMutation> mutations;
    for (const std::string& key : FeedKeys()) {
      if (!random.Chance(0.3)) continue;
      TxnMutation mutation{.keyspace = keyspace, .deletes = random.Chance(0.2), .key = key};
      if (!mutation.deletes) mutation.value = fmt::format("f{}", next_value_++);
      if (!mutation.deletes && random.Chance(0.5)) mutation.ttl_ms = random.Between(1, 2'000);
      mutations.push_back(std::move(mutation));
    }
    if (!mutations.empty()) std::ignore = co_await Write(std::move(mutations));
  }
}

Task<StatusOr<Timestamp>> FeedLoad::Write(std::vector<TxnMutation> mutations) {
  StatusOr<Timestamp> version = co_await caller_.Write(mutations, std::nullopt);
  for (const TxnMutation& mutation : mutations) {
    if (!version.ok() || mutation.deletes || mutation.keyspace == options_.async_keyspace) continue;
    puts_.push_back({mutation.keyspace, mutation.key, *version});
  }
  co_return version;
}

WatchRange FeedLoad::AnyRange() {
  const kv::KeyspaceId keyspace = AnyKeyspace();
  const auto prefix = [keyspace](const std::string& start) {
    return WatchRange{.keyspace = keyspace, .start = start, .end = PastPrefix(start)};
  };
  const auto key = [keyspace](const std::string& name) {
    return WatchRange::OfKey(keyspace, name);
  };
  const WatchRange whole{.keyspace = keyspace};
  const std::uint64_t digit = caller_.random().Below(4);
  const std::string own = caller_.OneOf(FeedKeys());
  if (keyspace == options_.async_keyspace) {
    return caller_.OneOf<WatchRange>({whole,
                                      key(own),
                                      prefix(fmt::format("a{}", digit)),
                                      {.keyspace = keyspace, .start = "", .end = "a2"},
                                      {.keyspace = keyspace, .start = "a3", .end = "a5"},
                                      {.keyspace = keyspace, .start = "a5", .end = "z5"}});
  }
  return caller_.OneOf<WatchRange>({whole,
                                    whole,
                                    key(own),
                                    key(fmt::format("key{}", digit)),
                                    prefix("key"),
                                    prefix("other"),
                                    prefix("txn"),
                                    prefix("l/"),
                                    {.keyspace = keyspace, .start = "", .end = "txn"},
                                    {.keyspace = keyspace, .start = "key2", .end = "txn-b"}});
}

std::vector<WatchSpec> FeedLoad::AnyWatches(NodeCaller::Target target) {
  Random& random = caller_.random();
  WatchSpec spec{.range = AnyRange(), .previous_values = random.Chance(0.6)};
  if (random.Chance(0.7)) spec.checkpoint_interval = std::chrono::seconds(1);
  if (!puts_.empty() && random.Chance(0.35)) {
    const std::size_t back = random.Below(std::min(puts_.size(), kStartPutsBack));
    spec.after = puts_[puts_.size() - 1 - back].version;
    if (random.Chance(0.5)) spec.after = spec.after.Previous();
  }
  if (random.Chance(0.5)) spec.snapshot_from = spec.range.start;
  if (!random.Chance(0.25)) return {spec};

  const std::vector<WatchRange> parts =
      caller_.cluster().node(target.node)->feeds().Partition(spec.range);
  std::vector<std::string> keys = FeedKeys();
  for (int key = 0; key < 8; ++key) keys.push_back(fmt::format("key{}", key));
  for (const std::string& key : keys) {
    const auto count =
        std::ranges::count_if(parts, [&](const WatchRange& one) { return RangeHasKey(one, key); });
    if (count == (RangeHasKey(spec.range, key) ? 1 : 0)) continue;
    caller_.Fail(fmt::format("'{}' is in {} parts of {}", key, count, FeedMirror(spec).Describe()));
  }
  std::vector<WatchSpec> specs(parts.size(), spec);
  for (std::size_t i = 0; i < parts.size(); ++i) {
    specs[i].range = parts[i];
    if (spec.snapshot_from) specs[i].snapshot_from = parts[i].start;
  }
  return specs;
}

Task<> FeedLoad::RunWatcher(int number) {
  for (bool last = false; !last;) {
    const NodeCaller::Target target = co_await caller_.AnyNode();
    FeedClient client(&caller_, AnyWatches(target));
    client.Connect(target);
    clients_[number] = &client;
    co_await Follow(&client);
    last = ended_;
    client.Disconnect();
    for (FeedMirror& mirror : client.mirrors()) {
      for (;;) {
        const bool compared = co_await Compare(&mirror, /*whole=*/true);
        if (compared || !last) break;
        co_await SleepFor(kFeedRetryMax);
      }
    }
    clients_.erase(number);
    // Shards must also be able to go idle, and nodes to subscribe again.
    if (!ended_ && caller_.random().Chance(0.3)) co_await SleepFor(caller_.UpTo(kOfflineMax));
  }
}

Task<> FeedLoad::Follow(FeedClient* client) {
  Random& random = caller_.random();
  std::vector<FeedMirror>& mirrors = client->mirrors();
  const MonoTime until = caller_.now() + caller_.UpTo(kWatchLifeMax);
  const bool slow = random.Chance(0.3);
  MonoTime consume_at;
  MonoTime compare_at;
  Timestamp fresh;
  const auto has_reached = [&](const FeedMirror& mirror) {
    return fresh && mirror.streaming() && mirror.checkpoint() >= fresh;
  };
  while (ended_ ? caller_.upgraded() && !std::ranges::all_of(mirrors, has_reached)
                : caller_.now() < until) {
    // CheckStart() needs to write right after a watch was created. After End(), the consumer must
    // keep up: a small window admits one page for each poll, and a snapshot may have hundreds.
    const bool starting = client->connected() && !mirrors.front().start();
    const Duration poll_max = starting || ended_ ? kFeedPollMax / 10 : kFeedPollMax;
    co_await SleepFor(caller_.UpTo(poll_max));
    Receive(*client);
    if (!slow || ended_ || caller_.now() >= consume_at) {
      client->Consume();
      consume_at = caller_.now() + caller_.UpTo(kConsumePauseMax);
    }
    if (ended_ && !fresh) {
      const StatusOr<Timestamp> taken = co_await caller_.TakeTimestamp();
      fresh = taken.value_or(Timestamp());
    }
    if (!client->connected() || (!ended_ && random.Chance(0.008))) {
      client->Disconnect();
      const Duration pause_max = !ended_ && random.Chance(0.4) ? kOfflineMax : kFeedRetryMax;
      co_await SleepFor(caller_.UpTo(pause_max));
      const NodeCaller::Target target = co_await caller_.AnyNode();
      resumptions_ += mirrors.front().start() ? 1 : 0;
      client->Connect(target);
    } else if (!ended_ && random.Chance(0.003)) {
      client->Replace(random.Below(mirrors.size()));
    } else if (caller_.now() >= compare_at) {
      co_await Compare(&mirrors[random.Below(mirrors.size())], /*whole=*/false);
      compare_at = caller_.now() + caller_.UpTo(kComparePauseMax);
    }
  }
}

void FeedLoad::Receive(FeedClient& client) {
  const FeedClient::News news = client.Poll();
  events_ += news.events;
  for (const std::size_t watch : news.started) {
    const FeedMirror& mirror = client.mirrors()[watch];
    caller_.Spawn(CheckStart(mirror.spec().range, mirror.start()));
  }
  for (const std::size_t watch : news.too_old) {
    const FeedMirror& mirror = client.mirrors()[watch];
    caller_.Spawn(
        CheckTooOld(mirror.Describe(), mirror.spec().range.keyspace, mirror.checkpoint()));
    client.Restart(watch);
  }
}

Task<bool> FeedLoad::Compare(FeedMirror* mirror, bool whole) {
  if (!mirror->streaming() || mirror->checkpoint() < stable_from_) co_return true;
  Random& random = caller_.random();
  const WatchRange range = mirror->spec().range;
  kv::ScanRequest scan{.keyspace = range.keyspace, .start = range.start, .end = range.end};
  if (!mirror->has_rows()) {
    mirror->Apply(std::max(mirror->applied(), stable_from_));
    scan.as_of = mirror->applied();
    const StatusOr<kv::ScanPage> base = co_await caller_.Scan(scan);
    const bool too_old = ReasonOf(base.status()) == Reason::kTimestampTooOld;
    if (too_old) mirror->Apply(mirror->checkpoint());
    if (!base.ok() || scan.as_of < stable_from_) co_return too_old;
    mirror->Adopt(base->rows);
  }
  scan.as_of = mirror->checkpoint();
  if (!whole) scan.limit = kComparedRowsMax;
  if (!whole && mirror->pending() > 0) {
    // The rows must also be right at the timestamp of an event, and just before it.
    const kv::Change& event = mirror->pending_event(random.Below(mirror->pending()));
    if (random.Chance(0.5)) scan.start = event.key;
    if (random.Chance(0.3) && event.timestamp > stable_from_) {
      scan.as_of = random.Chance(0.5) ? event.timestamp : event.timestamp.Previous();
    }
  }
  mirror->Apply(scan.as_of);
  for (const AcknowledgedPut& put : puts_) {
    if (put.keyspace != range.keyspace || put.version < stable_from_) continue;
    mirror->ExpectPut(put.key, put.version);
  }
  caller_.Fail(mirror->failure());
  const StatusOr<kv::ScanPage> page = co_await caller_.Scan(scan);
  if (!page.ok()) co_return ReasonOf(page.status()) == Reason::kTimestampTooOld;
  if (scan.as_of < stable_from_) co_return true;
  mirror->Compare(page->rows, scan.start, page->more ? page->resume_key : scan.end);
  caller_.Fail(mirror->failure());
  ++comparisons_;
  co_return true;
}

// If the write has a later timestamp, the comparisons check that it is reported.
Task<> FeedLoad::CheckStart(WatchRange range, Timestamp start) {
  std::vector<std::string> keys = FeedKeys();
  std::erase_if(keys, [&](const std::string& key) { return !RangeHasKey(range, key); });
  if (keys.empty()) co_return;
  const std::string key = caller_.OneOf(keys);
  std::vector<TxnMutation> put{{.keyspace = range.keyspace, .key = key, .value = "start"}};
  const StatusOr<Timestamp> version = co_await Write(std::move(put));
  if (!version.ok() || *version > start || start < stable_from_) co_return;
  if (range.keyspace == options_.async_keyspace) {
    // A deposed leader may have acknowledged the write, which is then lost.
    kv::ScanRequest scan{.keyspace = range.keyspace, .start = key, .end = key + '\0'};
    scan.as_of = *version;
    const StatusOr<kv::ScanPage> page = co_await caller_.Scan(std::move(scan));
    if (!page.ok() || page->rows.empty() || page->rows.front().version != *version) co_return;
  }
  caller_.Fail(
      fmt::format("a watch from now started at {}, and a later put of '{}' in keyspace {} "
                  "was committed at {}",
                  start.value(), key, range.keyspace.value(), version->value()));
}

Task<> FeedLoad::CheckTooOld(std::string watch, kv::KeyspaceId keyspace, Timestamp checkpoint) {
  for (;; co_await SleepFor(kFeedRetryMax)) {
    const StatusOr<Timestamp> now = co_await caller_.TakeTimestamp();
    if (stable_from_ && checkpoint <= stable_from_) co_return;
    if (!now.ok()) continue;
    const std::chrono::milliseconds age(std::max(MillisecondsOf(*now), MillisecondsOf(checkpoint)) -
                                        MillisecondsOf(checkpoint));
    if (age >= options_.retention_min(keyspace)) co_return;
    caller_.Fail(
        fmt::format("{}: it is refused as too old, but is only {} ms behind", watch, age.count()));
    co_return;
  }
}

}  // namespace flotilla::sim
