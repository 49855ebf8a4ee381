// The options of one store, and the resources that all stores of a node share.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/types.h"
#include "kv/types/request.h"
#include "kv/types/unflushed_bytes.h"

namespace rocksdb {
class Cache;
class Env;
class RateLimiter;
class WriteBufferManager;
}  // namespace rocksdb

namespace spdlog {
class logger;  // NOLINT(readability-identifier-naming): the name is spdlog's.
}  // namespace spdlog

namespace flotilla::kv {

class EngineLog;
class Store;

inline constexpr std::uint64_t kKeepAll = UINT64_MAX;

// What a node knows of those who read as of a time: no safe point of its groups passes them. Any
// thread. Only ever a hint: a read below the safe point is refused, whatever was known of it.
struct ReaderHorizon {
  // Nobody reads as of a time before this; 0: that is not known.
  std::atomic<std::uint64_t> oldest{UINT64_MAX};
  // For so long a reader keeps what the retention does not.
  std::atomic<std::uint64_t> hold_ms_max{UINT64_MAX};
  // One who began less than this ago need not have been heard of.
  std::atomic<std::uint64_t> unheard_ms{0};
};

// What all groups of a node share.
struct StoreResources {
  // Production: the default Env. The simulator: its own file system, and background work that runs
  // when the simulator says so.
  rocksdb::Env* env = nullptr;
  std::shared_ptr<rocksdb::Cache> block_cache;
  std::shared_ptr<rocksdb::WriteBufferManager> write_buffer;
  std::shared_ptr<rocksdb::RateLimiter> rate_limiter;
  std::shared_ptr<UnflushedBytes::Total> unflushed_bytes;
  std::shared_ptr<ReaderHorizon> readers;
  std::shared_ptr<EngineLog> log;
  // One group may use all of them.
  int compaction_threads = 1;
  // Set once the cluster version allows kv/format/large_version.h.
  std::shared_ptr<std::atomic<bool>> separate_values;
  // Set once no binary that would leave kv/apply/deletion_summary.h out of date can open the data.
  std::shared_ptr<std::atomic<bool>> summarize_deletions;
  // The same for kv/apply/index_writer.h.
  std::shared_ptr<std::atomic<bool>> index_versions;
  // Runs a function on a thread that may wait for the disk. It may be empty.
  std::function<void(std::function<void()>)> post_disk_read;
};

// Over all groups.
struct ResourceOptions {
  std::size_t cache_bytes = 256 << 20;
  // Memtables.
  std::size_t write_buffer_bytes = 128 << 20;
  // What flushes and compactions write, flushes first. 0: no bound.
  std::uint64_t background_bytes_per_second_max = 0;
  // It decides the number of threads for flushes and compactions.
  std::uint32_t cores = 1;
  // As in StoreOptions.
  bool inline_background_work = false;
  // Receives RocksDB's warnings and errors (kv/engine/engine_log.h). Null discards them.
  std::shared_ptr<spdlog::logger> logger = nullptr;
};

StoreResources MakeStoreResources(rocksdb::Env* env, const ResourceOptions& options);

// Follows the rows of one keyspace. On the apply strand; or, for OnAllRows, while the store is
// opened.
class RowListener {
 public:
  virtual ~RowListener() = default;
  // All rows: the store was opened, or a snapshot has replaced its state.
  virtual void OnAllRows(std::vector<RowChange> rows, Timestamp at) = 0;
  // What was applied together, each key once.
  virtual void OnRows(std::vector<RowChange> rows, Timestamp at) = 0;
};

struct StoreOptions {
  std::string directory;  // data/groups/<id>; holds db/, incoming/, checkpoints/, child/,
                          // taking/
  GroupId group;
  // Where a group is or would be on this node, on the file system of `directory`. A split makes the
  // child's directory, whole, unless there is one: it has then been made before, and what became of
  // it since is not the parent's business. So a child's directory must not disappear while its
  // parent may apply the split once more after a crash, which is until it has flushed it.
  std::function<std::string(GroupId)> directory_of;
  // The child's directory is there, and the parent holds its part alone: the child can be opened.
  // On the apply strand; again when the split is applied once more after a crash.
  std::function<void(GroupId)> on_split;
  // The node that this is on; none: whichever it is, it is a member. One that is not a member at a
  // split gives up its part, and makes no child.
  NodeId self;
  // The store of another group on this node; null: there is none. An absorption reads the right
  // group's, on the apply strand of the left; also when it is applied once more after a crash, so
  // all stores of a node have to be open before any of them applies, and the right one has to stay
  // until durable_range() of the left has reached the epoch of the absorption.
  std::function<std::shared_ptr<Store>(GroupId)> store_of;
  // The simulator's: no thread but the caller's ever works for RocksDB; flushes and compactions
  // run inside Store calls and RunBackgroundWork().
  bool inline_background_work = false;
  std::size_t memtable_bytes = 32 << 20;
  // Reads of tables bypass the page cache.
  bool direct_reads = false;
  // A value of this size or more gets a row of its own. It is at least 1.
  std::size_t large_value_bytes = 64 << 10;
  // The most memory of the index of recent changes, which exists only while there are watches.
  std::size_t change_index_bytes = 8 << 20;
  // The same for the latest values in that index. They get at least half as much.
  std::size_t changed_value_bytes = 0;
  // The version index is built, and its counts are cached, in chunks of this size. At least 1.
  std::size_t index_chunk_rows = 1024;
  // Results kept per client beyond what it has acknowledged; sessions kept per group; replicated
  // time after which an idle session is forgotten. The same on every node of a cluster: they are
  // part of the evaluation.
  std::uint32_t session_results_max = 4096;
  std::uint32_t sessions_max = 10'000;
  std::uint64_t session_idle_ms_max = 60ull * 60 * 1000;
  // Versions that were superseded longer ago than this (replicated time) may be collected, until
  // SetRetention().
  std::uint64_t retention_ms = 10ull * 60 * 1000;
  // Follows the rows of `followed`; outlives the store. Keys that expire are not told of.
  RowListener* listener = nullptr;
  KeyspaceId followed = kDefaultKeyspace;
};

}  // namespace flotilla::kv
