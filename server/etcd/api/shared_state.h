// What the calls of all lanes share. Any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/mutex.h"
#include "server/auth/passwords.h"
#include "server/etcd/api/backend.h"
#include "server/etcd/api/call_stats.h"
#include "server/etcd/api/member_health.h"
#include "server/etcd/api/settings.h"
#include "server/etcd/api/tenant.h"
#include "server/memory/memory_queue.h"
#include "server/metrics/request_metrics.h"

namespace flotilla::etcd {

// The number of keys in the rest of recent paged ranges. Each page reports it.
class RemainingCounts {
 public:
  // The strings are a start and an end.
  using Rest = std::tuple<Timestamp, kv::KeyspaceId, std::string, std::string>;

  void Add(Rest rest, std::int64_t count) {
    constexpr std::size_t kCountsMax = 256;
    const MutexLock lock(mutex_);
    if (counts_.size() == kCountsMax) counts_.erase(counts_.begin());
    counts_[std::move(rest)] = count;
  }
  std::optional<std::int64_t> Take(const Rest& rest) {
    const MutexLock lock(mutex_);
    const auto found = counts_.extract(rest);
    return found ? std::optional(found.mapped()) : std::nullopt;
  }

 private:
  Mutex mutex_;
  std::map<Rest, std::int64_t> counts_ ABSL_GUARDED_BY(mutex_);
};

// Kubernetes reads a prefix as a key to learn the present revision, and then waits until its watch
// of the prefix has reached that. This tells such watches of the read.
class ReadListeners {
 public:
  // It runs on the reader's thread, under a lock.
  using Listener = std::function<void(Timestamp)>;
  using Map = std::multimap<std::tuple<kv::KeyspaceId, std::string>, Listener, std::less<>>;

  Map::iterator Add(kv::KeyspaceId keyspace, std::string_view prefix, Listener listener) {
    const MutexLock lock(mutex_);
    return listeners_.emplace(Map::key_type(keyspace, WithoutSlash(prefix)), std::move(listener));
  }
  void Remove(Map::iterator listener) {
    const MutexLock lock(mutex_);
    listeners_.erase(listener);
  }
  void OnRead(kv::KeyspaceId keyspace, std::string_view key, Timestamp at) {
    const MutexLock lock(mutex_);
    const auto [first, last] = listeners_.equal_range(std::tuple(keyspace, WithoutSlash(key)));
    for (auto listener = first; listener != last; ++listener) listener->second(at);
  }

 private:
  static std::string_view WithoutSlash(std::string_view prefix) {
    return prefix.substr(0, prefix.size() - (prefix.ends_with('/') ? 1 : 0));
  }

  Mutex mutex_;
  Map listeners_ ABSL_GUARDED_BY(mutex_);
};

struct SharedState {
  Settings settings;
  // Both are null without access control.
  auth::AccessControl* access = nullptr;
  auth::Passwords* passwords = nullptr;
  // See Frontend::World.
  std::function<void(const std::string&)> on_authenticated;
  // Optional.
  RequestMetrics* metrics = nullptr;
  // See Frontend::Options.
  std::size_t memory_bytes = 0;
  MemoryPressure pressure;
  Tenants tenants;
  std::shared_ptr<MemoryQueue> responses =
      std::make_shared<MemoryQueue>(memory_bytes / 16, pressure);
  // For the responses of one page, which do not wait for the longer ones.
  std::shared_ptr<MemoryQueue> pages = std::make_shared<MemoryQueue>(memory_bytes / 32, pressure);
  // A write is copied several times on its way to the disk, and delays the later ones of its shard.
  std::shared_ptr<MemoryQueue> requests =
      std::make_shared<MemoryQueue>(std::min<std::size_t>(memory_bytes / 32, 128 << 20), pressure);
  // The sum of Context::request_bytes.
  std::atomic<std::size_t> request_bytes = 0;
  // The events that watches have given to their transports, and that have not left yet.
  std::atomic<std::size_t> unsent_event_bytes = 0;
  std::atomic<std::size_t> open_calls = 0;
  // The reads in flight that have no reservation, of single keys and of ranges.
  std::atomic<std::size_t> unreserved_gets = 0;
  std::atomic<std::size_t> unreserved_scans = 0;
  // The calls that wait to be admitted or to log in, and whose callers are not known yet.
  std::atomic<std::size_t> waiting_strangers = 0;
  // Null without a scratch directory.
  std::unique_ptr<Strand> file_strand = nullptr;
  // Those in progress, of the clients without a tenant. Those of tenants wait for a turn.
  std::atomic<int> snapshots = 0;
  std::shared_ptr<MemoryQueue> snapshot_turns =
      std::make_shared<MemoryQueue>(8, [] { return false; });
  // Whether the node has known a leader and the users since its start.
  std::atomic<bool> has_served = false;
  MemberHealth health = {};
  CallStats stats = {};
  KnownTime known_time = {};
  RemainingCounts remaining_counts = {};
  ReadListeners read_listeners = {};
};

}  // namespace flotilla::etcd
