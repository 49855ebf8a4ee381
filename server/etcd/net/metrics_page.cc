#include "server/etcd/net/metrics_page.h"

#include <fmt/format.h>

#include <array>
#include <filesystem>
#include <system_error>
#include <vector>

#include "server/etcd/api/call_stats.h"
#include "server/etcd/api/members.h"
#include "server/etcd/api/stored_size.h"

namespace flotilla::etcd {
namespace {

// In the order of their numbers.
constexpr auto kGrpcCodeNames = std::to_array<const char*>(
    {"OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound",
     "AlreadyExists", "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted",
     "OutOfRange", "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated"});
constexpr auto kUnavailableCode = static_cast<std::size_t>(absl::StatusCode::kUnavailable);
constexpr auto kProposingPaths = std::to_array<std::string_view>(
    {"kv/put", "kv/deleterange", "kv/txn", "kv/compaction", "lease/grant", "lease/revoke"});

double ValueOf(const CallStats::Counter& counter) { return static_cast<double>(counter.load()); }

void AddCalls(Families& out, CallStats& stats) {
  double failed = 0;
  for (const MethodInfo& method : AllMethods()) {
    const CallStats::OfMethod& calls = stats.Of(method);
    const std::size_t dot = method.name.rfind('.');
    const bool is_bidi = method.http_path == "watch" || method.http_path == "lease/keepalive";
    const MetricLabels labels{{"grpc_method", std::string(method.name.substr(dot + 1))},
                              {"grpc_service", std::string(method.name.substr(0, dot))},
                              {"grpc_type", is_bidi            ? "bidi_stream"
                                            : method.streams() ? "server_stream"
                                                               : "unary"}};
    out.Counter("grpc_server_started_total", "Calls that have begun", ValueOf(calls.started),
                labels);
    for (std::size_t code = 0; code < kGrpcCodeNames.size(); ++code) {
      // A rate misses the first count of a series that has just appeared.
      if (calls.handled.at(code) == 0 && code != 0 && code != kUnavailableCode) continue;
      MetricLabels with_code = labels;
      with_code.insert(with_code.begin(), {"grpc_code", kGrpcCodeNames.at(code)});
      out.Counter("grpc_server_handled_total", "Calls that have ended, by their code",
                  ValueOf(calls.handled.at(code)), std::move(with_code));
    }
    if (std::ranges::contains(kProposingPaths, method.http_path))
      failed += ValueOf(calls.handled[kUnavailableCode]);
    if (calls.started == 0) continue;
    const std::vector<std::uint64_t> counts(calls.latencies.begin(), calls.latencies.end());
    out.Histogram("grpc_server_handling_seconds", "Time from the start of a call to its end",
                  CallStats::kBounds, counts, ValueOf(calls.nanoseconds) / 1e9, labels);
  }
  out.Counter("etcd_server_proposals_failed_total", "Writes that have ended as unavailable",
              failed);
  out.Counter("etcd_network_client_grpc_received_bytes_total", "Bytes of messages from clients",
              ValueOf(stats.received_bytes));
  out.Counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages to clients",
              ValueOf(stats.sent_bytes));
}

void AddPeers(Families& out, const NodeInfo& info, const DirectoryImage& image) {
  std::vector<double> bounds;
  for (std::size_t i = 0; i + 1 < PeerTraffic::kBuckets; ++i)
    bounds.push_back(InSeconds(PeerTraffic::kFirstBound * (1 << i)));
  for (const auto& [node, traffic] : info.peers) {
    const std::string id = fmt::format("{:x}", MemberIdOf(image, node));
    out.Counter("etcd_network_peer_sent_bytes_total", "Bytes of messages to a peer",
                static_cast<double>(traffic.sent_bytes), {{"To", id}});
    out.Counter("etcd_network_peer_received_bytes_total", "Bytes of messages from a peer",
                static_cast<double>(traffic.received_bytes), {{"From", id}});
    out.Counter("etcd_network_peer_sent_failures_total",
                "Streams to a peer that broke or could not be opened",
                static_cast<double>(traffic.failures), {{"To", id}});
    out.Histogram("etcd_network_peer_round_trip_time_seconds", "Round trips to a peer", bounds,
                  traffic.round_trips, InSeconds(traffic.round_trip_total), {{"To", id}});
  }
}

// A `quota` of zero is left out.
void AddSize(Families& out, const StoredSize& size, std::uint64_t quota) {
  out.Gauge("etcd_mvcc_db_total_size_in_bytes", "Size of this node's replicas of the keyspace",
            static_cast<double>(size.total));
  out.Gauge("etcd_mvcc_db_total_size_in_use_in_bytes", "The same, without what a vacuum would free",
            static_cast<double>(size.in_use));
  if (quota == 0) return;
  out.Gauge("etcd_server_quota_backend_bytes",
            "The keyspace's quota, or else the size at which the disk would reach its reserve",
            static_cast<double>(quota));
}

void AddWatchers(Families& out, std::uint64_t watches) {
  out.Gauge("etcd_debugging_mvcc_watcher_total", "Watches that this node serves",
            static_cast<double>(watches));
}

}  // namespace

void EtcdMetricsPage::AddConsensus(Families& out, const NodeInfo& info,
                                   const DirectoryImage& image) {
  raft::CoreStatus directory;
  double uncommitted = 0;
  double unapplied = 0;
  for (const GroupInfo& group : info.groups) {
    if (group.group == kDirectoryGroup) directory = group.core;
    const std::uint64_t commit = group.core.commit.value();
    uncommitted += static_cast<double>(std::max(group.core.last.value(), commit) - commit);
    unapplied += static_cast<double>(commit - std::min(commit, group.applied.value()));
  }
  const std::uint64_t term = directory.term.value();
  if (std::uint64_t none = 0; directory.leader) first_term_.compare_exchange_strong(none, term);
  const std::uint64_t first = first_term_;
  out.Gauge("etcd_server_is_leader", "1 if this node leads the directory",
            directory.role == raft::Role::kLeader ? 1 : 0);
  out.Gauge("etcd_server_is_learner", "1 until this node is promoted",
            IsLearner(image, info.node) ? 1 : 0);
  out.Counter("etcd_server_leader_changes_seen_total",
              "Terms of the directory since the first scrape",
              first == 0 ? 0 : static_cast<double>(std::max(term, first) - first + 1));
  const double applied = lasting_.Sum(info.groups).commands;
  out.Gauge("etcd_server_proposals_applied_total",
            "Commands that this node's replicas have applied", applied);
  out.Gauge("etcd_server_proposals_committed_total",
            "The same, and the committed entries that wait", applied + unapplied);
  out.Gauge("etcd_server_proposals_pending", "Entries in this node's logs that are not committed",
            uncommitted);
}

void EtcdMetricsPage::AddSizes(Families& out, const NodeInfo& info,
                               const DirectoryImage& image) const {
  const KeyspaceDescriptor* const keyspace = image.FindKeyspace(frontend_->options().keyspace);
  const StoredSize size =
      keyspace == nullptr ? StoredSize{1, 1} : StoredSizeOf(info, image, keyspace->id);
  std::error_code error;
  const std::uintmax_t available = std::filesystem::space(disk_.directory, error).available;
  std::uint64_t quota = error ? 0
                              : static_cast<std::uint64_t>(size.total) + available -
                                    std::min(available, disk_.reserve_bytes);
  if (keyspace != nullptr && keyspace->quota.bytes != 0) quota = keyspace->quota.bytes;
  AddSize(out, size, quota);
}

void EtcdMetricsPage::AddIdentity(Families& out, const DirectoryImage& image) const {
  const Settings& settings = frontend_->options().settings;
  const std::string cluster_version = settings.cluster_version();
  out.Gauge("etcd_server_id", "Always 1; the label has the member's id", 1,
            {{"server_id", fmt::format("{:x}", MemberIdOf(image, node_->gateway().self()))}});
  out.Gauge("etcd_server_version", "Always 1; the label has the reported version", 1,
            {{"server_version", settings.version}});
  out.Gauge("etcd_cluster_version", "Always 1; the label has the reported version", 1,
            {{"cluster_version", cluster_version.substr(0, cluster_version.rfind('.'))}});
  out.Gauge("etcd_server_has_leader", "1 if the directory has a leader",
            node_->HasLeader() ? 1 : 0);
}

std::string EtcdMetricsPage::RenderForTenant(const std::string& tenant) const {
  const std::shared_ptr<const DirectoryImage> image = node_->DirectoryView();
  Families out;
  AddIdentity(out, *image);
  if (const KeyspaceDescriptor* const keyspace = image->FindKeyspace(tenant)) {
    AddSize(out, StoredSizeOf(node_->inspector(), *image, keyspace->id), keyspace->quota.bytes);
    AddWatchers(out, node_->gateway().meters().Uses()[tenant].watches);
  }
  return out.Text();
}

std::string EtcdMetricsPage::Render(const NodeInfo& info) {
  const std::shared_ptr<const DirectoryImage> image = node_->DirectoryView();
  Families out;
  AddIdentity(out, *image);
  AddWatchers(out, info.feeds.watches);
  AddConsensus(out, info, *image);
  AddSizes(out, info, *image);
  AddSyncLatency(out, "etcd_disk_wal_fsync_duration_seconds", info.log);
  AddPeers(out, info, *image);
  AddCalls(out, frontend_->stats());
  AddProcess(out);
  return out.Text();
}

}  // namespace flotilla::etcd
