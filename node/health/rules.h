// The rules that decide whether a cluster is healthy. They are pure.
//
// The node's monitor and its metrics, `kvctl status`, the doctor and the console all judge by
// these. deploy/prometheus/alerts.yml repeats the thresholds, and a test compares the two.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>

namespace flotilla::health {

// How many more voters may fail. It is negative if the group has no quorum.
constexpr int SpareVoters(std::size_t voters, std::size_t live) {
  return static_cast<int>(live) - static_cast<int>(voters / 2 + 1);
}

// What a shard's number of voters means. Only kAtRisk makes a cluster unhealthy.
enum class Shortage : std::uint8_t {
  kNone,
  // The balancer has nodes for the missing replicas.
  kBeingRepaired,
  // It lacks nodes, but survives a failure, or the cluster has only one node.
  kNeedsNodes,
  // It lacks nodes, and the next failure stops it.
  kAtRisk,
};

struct ShardReplicas {
  // The keyspace's --replicas.
  std::size_t wanted = 0;
  std::size_t voters = 0;
  // The nodes of the cluster that respond, and those of them that may hold the shard.
  std::size_t nodes = 0;
  std::size_t eligible_nodes = 0;
};

constexpr Shortage JudgeShortage(const ShardReplicas& shard) {
  if (shard.voters >= shard.wanted) return Shortage::kNone;
  if (shard.eligible_nodes >= shard.wanted) return Shortage::kBeingRepaired;
  const bool survives_a_failure = SpareVoters(shard.voters, shard.voters) > 0;
  return shard.nodes == 1 || survives_a_failure ? Shortage::kNeedsNodes : Shortage::kAtRisk;
}

// The balancer fills disks up to this share.
inline constexpr double kDiskFilledShareMax = 0.9;
// A disk is low below this many times --disk-reserve.
inline constexpr std::uint64_t kLowDiskReserves = 4;
constexpr bool IsDiskFull(std::uint64_t free_bytes, std::uint64_t reserve_bytes) {
  return free_bytes < std::max<std::uint64_t>(reserve_bytes, 1);
}
constexpr bool IsDiskLow(std::uint64_t free_bytes, std::uint64_t reserve_bytes) {
  return free_bytes / kLowDiskReserves < reserve_bytes || IsDiskFull(free_bytes, reserve_bytes);
}

// The mean time of a sync of the log above which its disk is slow.
inline constexpr double kSlowSyncSeconds = 0.1;
inline constexpr int kCertificateWarningDays = 14;

// A continuous backup is stale beyond this many periods and seconds.
inline constexpr int kStaleBackupPeriods = 2;
inline constexpr int kStaleBackupSlackSeconds = 60;
constexpr bool IsBackupStale(double age_seconds, double period_seconds) {
  return age_seconds > kStaleBackupPeriods * period_seconds + kStaleBackupSlackSeconds;
}

}  // namespace flotilla::health
