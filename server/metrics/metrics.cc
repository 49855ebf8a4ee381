#include "server/metrics/metrics.h"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <future>
#include <span>
#include <sstream>
#include <system_error>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "server/metrics/families.h"
#include "server/metrics/keyspace_metrics.h"

namespace flotilla {
namespace {

void AddBackups(Families& out, const NodeInfo& node) {
  BackupLag latest;
  for (const BackupLag& backup : node.backups) {
    if (!latest.job || backup.lag - 2 * backup.every > latest.lag - 2 * latest.every)
      latest = backup;
  }
  out.Gauge("flotilla_backup_lag_seconds",
            "Age of the most overdue continuous backup; 0 without one", InSeconds(latest.lag));
  out.Gauge("flotilla_backup_period_seconds", "Period of that continuous backup job",
            InSeconds(latest.every));
  double lost_ranges = 0;
  for (const KeyspaceProtection& keyspace : node.keyspaces) lost_ranges += keyspace.lost_ranges;
  out.Gauge("flotilla_ranges_lost", "Lost ranges that are not filled", lost_ranges);
}

// A series of each for so many groups, those with the lowest numbers; of all there are sums.
constexpr std::size_t kGroupsShown = 16;

void AddSums(Families& out, const std::vector<GroupInfo>& groups,
             const LastingCounts::Counts& counts) {
  double led = 0;
  double quiescent = 0;
  double leaderless = 0;
  double keys = 0;
  double disk_bytes = 0;
  double memtable_bytes = 0;
  double sessions = 0;
  double lag_max = 0;
  ReplicaLag worst;
  double dead = 0;
  double dead_bytes = 0;
  double due = 0;
  double running = 0;
  double stalled = 0;
  for (const GroupInfo& group : groups) {
    led += group.core.role == raft::Role::kLeader ? 1 : 0;
    quiescent += group.core.quiescent ? 1 : 0;
    leaderless += group.core.leader ? 0 : 1;
    keys += static_cast<double>(group.sizes.keys_estimate);
    disk_bytes += static_cast<double>(group.sizes.disk_bytes);
    memtable_bytes += static_cast<double>(group.sizes.memtable_bytes);
    sessions += static_cast<double>(group.counts.sessions);
    dead += static_cast<double>(group.versions.dead);
    dead_bytes += static_cast<double>(group.versions.dead_bytes);
    due += static_cast<double>(group.versions.due);
    stalled += group.counts.write_stalled ? 1 : 0;
    running += group.vacuum.running ? 1 : 0;
    for (const raft::FollowerProgress& follower : group.core.followers) {
      lag_max =
          std::max(lag_max, static_cast<double>(group.core.last.value() - follower.match.value()));
    }
    for (const MemberInfo& member : group.members) {
      if (!member.lag) continue;
      worst.bytes = std::max(worst.bytes, member.lag->bytes);
      worst.time = std::max(worst.time, member.lag->time);
    }
  }
  out.Gauge("flotilla_groups", "Groups with a replica on this node",
            static_cast<double>(groups.size()));
  out.Gauge("flotilla_groups_led", "Groups that this node leads", led);
  out.Gauge("flotilla_groups_quiescent", "Idle groups that send no heartbeats", quiescent);
  out.Gauge("flotilla_groups_without_leader", "Groups on this node with no known leader",
            leaderless);
  out.Gauge("flotilla_groups_keys_estimate", "Estimated keys in all groups, including old versions",
            keys);
  out.Gauge("flotilla_groups_disk_bytes", "Size of the data files of all groups", disk_bytes);
  out.Gauge("flotilla_groups_memtable_bytes", "Bytes in memtables of all groups", memtable_bytes);
  out.Gauge("flotilla_groups_sessions", "Client sessions of all groups", sessions);
  out.Gauge("flotilla_groups_follower_lag_entries_max",
            "Largest follower lag of the led groups, in log entries", lag_max);
  out.Gauge("flotilla_groups_follower_lag_bytes_max",
            "Largest follower lag of the led groups, in bytes", static_cast<double>(worst.bytes));
  out.Gauge("flotilla_groups_follower_lag_seconds_max",
            "Largest follower lag of the led groups, in seconds", InSeconds(worst.time));
  out.Counter("flotilla_groups_applied_commands_total", "Commands applied by all groups",
              counts.commands);
  out.Counter("flotilla_kv_write_stalls_total", "Times that RocksDB began to stall writes",
              counts.write_stalls);
  out.Gauge("flotilla_kv_write_stalled_groups",
            "Groups whose writes RocksDB is delaying or stopping", stalled);
  out.Gauge("flotilla_vacuum_dead_versions", "Estimated superseded versions on disk", dead);
  out.Gauge("flotilla_vacuum_dead_bytes", "Uncompressed size of superseded versions", dead_bytes);
  out.Gauge("flotilla_vacuum_due_versions",
            "Old versions and tombstones that the vacuum may remove", due);
  out.Counter("flotilla_vacuum_runs_total", "Finished vacuum runs, summed over all groups",
              counts.vacuums);
  out.Gauge("flotilla_vacuum_running", "Vacuum runs in progress", running);
  out.Counter("flotilla_vacuum_seconds_total",
              "Time spent in vacuum runs, including throttling pauses", counts.vacuum_seconds);
  out.Counter("flotilla_vacuum_collected_versions_total",
              "Versions removed by vacuum runs and other compactions", counts.collected);
}

// Who holds the collectors up is named by `kvctl vacuum status`.
void AddReader(Families& out, const NodeInfo& node) {
  std::uint64_t now_ms = 0;
  for (const GroupInfo& group : node.groups) {
    now_ms = std::max(now_ms, MillisecondsOf(group.last_timestamp));
  }
  double age = 0;
  if (node.oldest_reader) {
    const std::uint64_t reads_at_ms = MillisecondsOf(node.oldest_reader->reads_at);
    age = static_cast<double>(now_ms - std::min(now_ms, reads_at_ms)) / 1000;
  }
  out.Gauge("flotilla_vacuum_oldest_reader_age_seconds",
            "Age of the oldest transaction; 0 without one", age);
  out.Gauge("flotilla_vacuum_oldest_reader_node",
            "Id of the oldest transaction's coordinator; 0 without one",
            node.oldest_reader ? static_cast<double>(node.oldest_reader->node.value()) : 0);
}

void AddGroup(Families& out, const GroupInfo& group) {
  const MetricLabels labels{{"group", std::to_string(group.group.value())}};
  const auto gauge = [&](const char* name, const char* help, std::uint64_t value) {
    out.Gauge(name, help, static_cast<double>(value), labels);
  };
  gauge("flotilla_raft_term", "Current Raft term", group.core.term.value());
  gauge("flotilla_raft_leader", "1 when this node leads the group",
        group.core.role == raft::Role::kLeader ? 1 : 0);
  gauge("flotilla_raft_leader_node", "The leader's node id; 0 when none is known",
        group.core.leader.value());
  gauge("flotilla_raft_last_index", "Index of the last entry in the Raft log",
        group.core.last.value());
  gauge("flotilla_raft_commit_index", "Index of the last committed entry",
        group.core.commit.value());
  gauge("flotilla_raft_applied_index", "Index of the last applied entry", group.applied.value());
  gauge("flotilla_raft_snapshot_index", "Last index truncated from the Raft log",
        group.core.snapshot.index.value());
  gauge("flotilla_kv_keys_estimate", "Estimated keys in the group, including old versions",
        group.sizes.keys_estimate);
  gauge("flotilla_kv_disk_bytes", "Size of the group's data files", group.sizes.disk_bytes);
  gauge("flotilla_kv_memtable_bytes", "Bytes in memtables", group.sizes.memtable_bytes);
  gauge("flotilla_kv_sessions", "Client sessions", group.counts.sessions);
  out.Counter("flotilla_kv_applied_commands_total", "Commands applied",
              static_cast<double>(group.counts.applied_commands), labels);
  out.Counter("flotilla_raft_implausible_messages_total",
              "Raft messages that violated the protocol",
              static_cast<double>(group.core.messages_dropped), labels);
  out.Counter("flotilla_raft_follower_rollbacks_total",
              "Times that a follower lost acknowledged entries",
              static_cast<double>(group.core.follower_rollbacks), labels);
  out.Counter("flotilla_kv_versions_collected_total", "Old versions collected",
              static_cast<double>(group.counts.versions_collected), labels);
  for (const raft::FollowerProgress& follower : group.core.followers) {
    MetricLabels of_follower = labels;
    of_follower.push_back({"follower", std::to_string(follower.node.value())});
    out.Gauge("flotilla_raft_follower_lag_entries", "Follower lag in log entries",
              static_cast<double>(group.core.last.value() - follower.match.value()),
              std::move(of_follower));
  }
  for (const MemberInfo& member : group.members) {
    if (!member.lag) continue;
    MetricLabels of_follower = labels;
    of_follower.push_back({"follower", std::to_string(member.node.value())});
    out.Gauge("flotilla_raft_follower_lag_bytes", "Follower lag in bytes",
              static_cast<double>(member.lag->bytes), of_follower);
    out.Gauge("flotilla_raft_follower_lag_seconds", "Follower lag in seconds",
              InSeconds(member.lag->time), of_follower);
  }
}

void AddVersions(Families& out, const NodeInfo& node) {
  out.Gauge("flotilla_build_info", "Always 1; the label names the release of the binary", 1,
            {{"version", node.binary_version}});
  out.Gauge("flotilla_cluster_version", "The active cluster version; 0 before joining",
            node.cluster_version.value());
  out.Gauge("flotilla_cluster_version_supported_max",
            "The newest cluster version that the binary supports", kNewestClusterVersion.value());
}

void AddHealth(Families& out, const NodeHealth& health) {
  const auto gauge = [&](const char* name, const char* help, std::uint64_t value) {
    out.Gauge(name, help, static_cast<double>(value));
  };
  const auto count = [&](ProblemKind kind) {
    return health.counts[static_cast<std::size_t>(kind)];
  };
  gauge("flotilla_peers", "Other members of the cluster", health.peers);
  gauge("flotilla_peers_live", "Members reached directly or through a relay", health.live_peers);
  gauge("flotilla_links_broken", "Running peers that this node cannot reach directly",
        count(ProblemKind::kLinkBroken));
  gauge("flotilla_shards_unavailable", "Groups with a replica on this node that cannot commit",
        count(ProblemKind::kShardUnavailable));
  gauge("flotilla_shards_under_replicated",
        "Shards on this node with fewer live voters than configured",
        health.under_replicated_shards);
  gauge("flotilla_shards_degraded", "Under-replicated shards that need repair",
        health.degraded_shards);
  gauge("flotilla_replicas_stalled", "Stalled replicas on this node, or of groups that it leads",
        count(ProblemKind::kReplicaStalled));
  gauge("flotilla_identity_conflicts", "Members whose copy was refused in the last minute",
        count(ProblemKind::kDuplicateIdentity));
  out.Counter("flotilla_identity_refusals_total", "Refused copies of members' data directories",
              static_cast<double>(health.identity_refusals));
}

void AddVerification(Families& out, const NodeInfo& node) {
  const auto differing = static_cast<std::size_t>(ProblemKind::kReplicaDiffers);
  out.Gauge("flotilla_verify_differing_replicas", "Replicas found different or corrupt",
            static_cast<double>(node.health.counts[differing]));
  out.Counter("flotilla_verify_checks_total", "Comparisons of replicas that this node coordinated",
              static_cast<double>(node.verify.checks));
  out.Counter("flotilla_verify_incomplete_checks_total",
              "Comparisons that left a replica unchecked",
              static_cast<double>(node.verify.incomplete_checks));
  out.Counter("flotilla_verify_read_bytes_total", "Bytes that this node has read for comparisons",
              static_cast<double>(node.verify.bytes_read));
  out.Gauge("flotilla_verify_captures", "Views of replicas held for comparisons",
            static_cast<double>(node.verify.captures));
}

// The page stays small: the details of watches and of leases appear once the node has had some.
void AddWatches(Families& out, const FeedStats& feeds) {
  out.Gauge("flotilla_watches", "Watches that this node serves; each part counts",
            static_cast<double>(feeds.watches));
  out.Gauge("flotilla_feed_lag_seconds", "How long this node has waited for the slowest shard",
            InSeconds(feeds.lag));
  if (feeds.watches == 0 && feeds.events == 0) return;
  out.Gauge("flotilla_feed_blocking_shard", "The id of the slowest shard; 0 if there is no lag",
            static_cast<double>(feeds.blocking_group.value()));
  out.Gauge("flotilla_watches_catching_up", "Watches that read a snapshot or are behind the feed",
            static_cast<double>(feeds.catching_up));
  out.Counter("flotilla_watch_events_total", "Events that this node has sent to watches",
              static_cast<double>(feeds.events));
  out.Counter("flotilla_watch_overflows_total", "How often a watch fell behind the feed",
              static_cast<double>(feeds.fell_behind));
  out.Gauge("flotilla_feed_shards", "Shards whose changes this node follows",
            static_cast<double>(feeds.shards));
  out.Gauge("flotilla_feed_queued_bytes", "Memory of the changes that wait for watches",
            static_cast<double>(feeds.queued_bytes));
}

void AddLeases(Families& out, const LeaseStats& leases) {
  if (leases.timed == 0 && leases.renewed == 0 && leases.expired == 0) return;
  out.Gauge("flotilla_leases", "Leases that this node times; each directory voter times all",
            static_cast<double>(leases.timed));
  out.Counter("flotilla_lease_renewals_total", "Renewals of leases through this node",
              static_cast<double>(leases.renewed));
  out.Counter("flotilla_leases_expired_total", "Leases that this node has expired",
              static_cast<double>(leases.expired));
}

void AddPeerTraffic(Families& out, const NodeInfo& node) {
  double messages = 0;
  double sent_bytes = 0;
  for (const auto& [peer, traffic] : node.peers) {
    messages += static_cast<double>(traffic.sent_messages);
    sent_bytes += static_cast<double>(traffic.sent_bytes);
  }
  out.Counter("flotilla_peer_messages_total", "Messages sent to other nodes", messages);
  out.Counter("flotilla_peer_sent_bytes_total", "Bytes sent to other nodes", sent_bytes);
}

// When this process began, in seconds since the epoch.
double StartSeconds() {
  std::ifstream stat("/proc/self/stat");
  std::string line;
  std::getline(stat, line);
  // The name may have spaces in it; the time, in ticks after the boot, is the 20th field behind it.
  std::istringstream fields(line.substr(std::min(line.size(), line.rfind(')') + 1)));
  std::string skipped;
  for (int i = 0; i < 19; ++i) fields >> skipped;
  double ticks = 0;
  fields >> ticks;
  std::ifstream system("/proc/stat");
  double boot_seconds = 0;
  for (std::string word; boot_seconds == 0 && system >> word;) {
    if (word == "btime") system >> boot_seconds;
  }
  return boot_seconds + ticks / static_cast<double>(sysconf(_SC_CLK_TCK));
}

void AddDescriptors(Families& out) {
  double open = 0;
  std::error_code error;
  for (std::filesystem::directory_iterator one("/proc/self/fd", error), end; !error && one != end;
       one.increment(error)) {
    ++open;
  }
  out.Gauge("process_open_fds", "Open file descriptors", open);
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  out.Gauge("process_max_fds", "Limit on open file descriptors",
            static_cast<double>(limit.rlim_cur));
}

void AddDisk(Families& out, const DataDisk& disk) {
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(disk.directory, error);
  if (error) return;
  out.Gauge("flotilla_disk_free_bytes", "Free space on the disk of the data directory",
            static_cast<double>(space.available));
  out.Gauge("flotilla_disk_reserve_bytes",
            "Free space below which writes are refused with DISK_FULL",
            static_cast<double>(disk.reserve_bytes));
}

}  // namespace

void AddSyncLatency(Families& out, const std::string& name, const raft::LogStats& log) {
  std::vector<double> bounds;
  bounds.reserve(raft::kSyncLatencyBounds.size());
  for (const Duration bound : raft::kSyncLatencyBounds) bounds.push_back(InSeconds(bound));
  out.Histogram(name, "Latency of the syncs of the write-ahead log", bounds,
                log.sync_latency_counts, InSeconds(log.sync_time_total));
}

void AddProcess(Families& out) {
  const MetricsPage::Process process = MetricsPage::ReadProcess();
  out.Counter("process_cpu_seconds_total", "CPU time of this process", process.cpu_seconds);
  out.Gauge("process_resident_memory_bytes", "Resident memory of this process",
            static_cast<double>(process.resident_bytes));
  // Once: what the system makes of it moves a little with the clock.
  static const double start_seconds = StartSeconds();
  out.Gauge("process_start_time_seconds", "Start of the process, in Unix time", start_seconds);
  AddDescriptors(out);
}

HttpServer::Page MetricsPage::Serve(Node& node,
                                    const std::function<std::string(const NodeInfo&)>& render) {
  auto promise = std::make_shared<std::promise<NodeInfo>>();
  std::future<NodeInfo> info = promise->get_future();
  node.Info([promise](NodeInfo got) { promise->set_value(std::move(got)); });
  if (info.wait_for(std::chrono::seconds(2)) != std::future_status::ready) {
    return {.code = 503,
            .body =
                "the node did not report its metrics within 2 s: it is overloaded, or its disk is "
                "slow\n"};
  }
  return {.type = kMetricsPageType, .body = render(info.get())};
}

MetricsPage::Process MetricsPage::ReadProcess() {
  Process process;
  rusage usage{};
  if (getrusage(RUSAGE_SELF, &usage) == 0) {
    const auto seconds = [](const timeval& time) {
      return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6;
    };
    process.cpu_seconds = seconds(usage.ru_utime) + seconds(usage.ru_stime);
  }
  std::ifstream statm("/proc/self/statm");
  std::uint64_t total_pages = 0;
  std::uint64_t resident_pages = 0;
  if (statm >> total_pages >> resident_pages) {
    process.resident_bytes = resident_pages * static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
  }
  return process;
}

std::string MetricsPage::Render(const RequestMetrics& requests, const NodeInfo& node,
                                const DataDisk& disk, LastingCounts* lasting,
                                std::uint64_t dropped_log_lines, std::int64_t tls_expiry) {
  Families out;
  for (std::size_t i = 0; i < kMethods; ++i) {
    const RequestMetrics::PerMethod& one = requests.methods_[i];
    const MetricLabels method{{"method", kMethodNames[i]}};
    for (const auto& [result, count] :
         {std::pair("ok", one.ok.load()), std::pair("error", one.failed.load())}) {
      MetricLabels labels = method;
      labels.push_back({"result", result});
      out.Counter("flotilla_requests_total",
                  "Requests by method and result, including those on streams",
                  static_cast<double>(count), std::move(labels));
    }
    const std::vector<std::uint64_t> counts(one.buckets.begin(), one.buckets.end());
    out.Histogram("flotilla_request_duration_seconds", "Time from a request to its response",
                  RequestMetrics::kBounds, counts,
                  static_cast<double>(one.nanoseconds.load()) / 1e9, method);
  }
  for (const Reason reason : kAllReasons) {
    out.Counter("flotilla_errors_total", "Failed requests by error reason",
                static_cast<double>(requests.errors_[static_cast<std::size_t>(reason)].load()),
                {{"reason", std::string(InfoOf(reason).name)}});
  }
  out.Counter("flotilla_pipelined_requests_total", "Requests on streams, also in transactions",
              static_cast<double>(requests.pipelined_.load()));
  out.Gauge("flotilla_node_id", "This node's id; 0 until it is a member",
            static_cast<double>(node.node.value()));
  out.Gauge("flotilla_log_segments", "Segment files of the write-ahead log",
            static_cast<double>(node.log.segments));
  out.Gauge("flotilla_log_live_bytes", "Bytes of the write-ahead log that are still needed",
            static_cast<double>(node.log.live_bytes));
  out.Gauge("flotilla_log_pending_bytes", "Bytes waiting to be written to the write-ahead log",
            static_cast<double>(node.log.pending_bytes));
  out.Counter("flotilla_log_appended_bytes_total", "Bytes written to the write-ahead log",
              static_cast<double>(node.log.appended_bytes));
  out.Counter("flotilla_log_entries_total", "Entries written to the write-ahead log",
              static_cast<double>(node.log.entries));
  AddPeerTraffic(out, node);
  out.Gauge("flotilla_block_cache_used_bytes", "Bytes in the block cache",
            static_cast<double>(node.block_cache_used_bytes));
  out.Counter("flotilla_disk_read_jobs_total", "Batches of reads that missed the caches",
              static_cast<double>(node.disk_read_jobs));
  out.Counter("flotilla_log_syncs_total", "Syncs of the write-ahead log",
              static_cast<double>(node.log.syncs));
  out.Counter("flotilla_log_sync_seconds_total", "Time spent syncing the write-ahead log",
              InSeconds(node.log.sync_time_total));
  out.Gauge("flotilla_lost_writes", "Lost asynchronous writes saved on this node",
            static_cast<double>(node.lost_writes.writes));
  AddBackups(out, node);
  AddKeyspaceMetrics(out, node);
  AddSyncLatency(out, "flotilla_log_sync_duration_seconds", node.log);
  out.Counter("flotilla_logger_dropped_lines_total", "Log lines that could not be written",
              static_cast<double>(dropped_log_lines));
  out.Gauge("flotilla_tls_expiry_timestamp_seconds",
            "First expiry in the node's certificates; 0 without TLS",
            static_cast<double>(tls_expiry));
  AddVersions(out, node);
  AddHealth(out, node.health);
  AddVerification(out, node);
  AddWatches(out, node.feeds);
  AddLeases(out, node.leases);
  if (!disk.directory.empty()) AddDisk(out, disk);
  LastingCounts first;
  AddSums(out, node.groups, (lasting == nullptr ? first : *lasting).Sum(node.groups));
  AddReader(out, node);
  std::vector<const GroupInfo*> shown;
  for (const GroupInfo& group : node.groups) shown.push_back(&group);
  std::sort(shown.begin(), shown.end(),
            [](const GroupInfo* a, const GroupInfo* b) { return a->group < b->group; });
  if (shown.size() > kGroupsShown) shown.erase(shown.begin() + kGroupsShown, shown.end());
  for (const GroupInfo* group : shown) AddGroup(out, *group);
  AddProcess(out);
  return out.Text();
}

}  // namespace flotilla
