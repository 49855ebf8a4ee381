// QuotaMonitor: keeps the shards that this node leads within their keyspaces' quotas of bytes.
//
// No replica knows the size of its present keys, because a write need not read what it replaces.
// So the leader measures that with a scan, and records it in the keyspace's directory row, from
// which all leaders learn the sum. Between two scans, its ByteAllowance bounds the growth. The
// fuller the keyspace, the fewer bytes lead to the next scan.
//
// The quota leaves out history. In a keyspace with revisions, the monitor compacts history that
// outgrows it. Control strand.
#pragma once

#include <spdlog/logger.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/executor.h"
#include "base/task.h"
#include "shard/directory/editor.h"
#include "shard/local/local_client.h"
#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/replica.h"

namespace flotilla {

class QuotaMonitor final : private ByteAllowance::Listener {
 public:
  // The pointers outlive the monitor.
  struct World {
    Executor* executor = nullptr;
    TaskScope* scope = nullptr;
    const LocalClient* client = nullptr;
    DirectoryEditor* editor = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::shared_ptr<spdlog::logger> logger;
  };
  explicit QuotaMonitor(World world) : world_(std::move(world)) {}

  // Reviews all shards. Call it about once a second.
  void Poll();
  void OnDirectoryChange();
  void Review(GroupId group);

 private:
  // A shard with a quota that has a replica here.
  struct Shard {
    std::weak_ptr<Replica> replica;
    // The result of this leader's last scan. Without one, the directory's figure holds.
    std::optional<ShardUse> measured;
    // The applied index and ByteAllowance::taken() when that scan began, or when this node began
    // to lead.
    raft::Index applied;
    std::uint64_t taken = 0;
    // When the last scan ended, and how long it took.
    MonoTime ended = MonoTime::min();
    Duration took{0};
    bool scanning = false;
    // Writes have caused the last scan. It has missed those that were not applied yet, so another
    // follows soon.
    bool alerted = false;
    // The directory is being edited.
    bool recording = false;
    // It never compacts before this time.
    MonoTime next_compaction = MonoTime::min();
  };
  // A shard's view of its keyspace's quota.
  struct Budget {
    std::uint64_t quota = 0;
    // With this leader's own measurement.
    std::uint64_t used = 0;
    std::uint64_t shards = 1;

    std::uint64_t headroom() const { return quota - std::min(quota, used); }
  };

  void OnAllowanceLow(GroupId group) override;
  void Review(const DirectoryImage& image, const KeyspaceDescriptor& keyspace,
              const ShardDescriptor& descriptor, std::uint64_t shards);
  // Whether deletions and expiries, or the figure that operators see, call for a scan.
  bool IsScanDue(const Shard& shard, const Budget& budget) const;
  // A `routine` scan delays the next routine one of any shard.
  Task<> Measure(ShardDescriptor descriptor, bool routine);
  Task<StatusOr<std::uint64_t>> Scan(std::weak_ptr<Replica> replica, ShardDescriptor descriptor);
  Task<> Record(GroupId group, ShardUse use);
  Task<> Compact(kv::KeyspaceId keyspace);

  const World world_;
  std::map<GroupId, Shard> shards_;
  std::uint64_t seen_edition_ = 0;
  // No routine scan begins before this time. It is the maximum while one runs.
  MonoTime next_routine_ = MonoTime::min();
  // Null until the first scan. It is destroyed first, which waits for the page that it reads.
  std::unique_ptr<Strand> scans_;
};

}  // namespace flotilla
