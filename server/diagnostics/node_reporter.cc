#include "server/diagnostics/node_reporter.h"

#include <algorithm>
#include <filesystem>
#include <span>
#include <string>
#include <vector>

#include "kv/format/key_codec.h"
#include "node/inspector.h"
#include "server/diagnostics/history.h"
#include "server/v1/codec/status_codec.h"
#include "server/v1/codec/txn_codec.h"
#include "shard/directory/tenancy.h"

namespace flotilla::diagnostics {
namespace {

// diagnostics.proto states these limits.
constexpr std::size_t kReportedTransactionsMax = 100;
constexpr std::size_t kReportedWaitersMax = 200;
constexpr std::size_t kReportedBlockersMax = 8;
constexpr std::size_t kReportedLocksMax = 20;
constexpr std::size_t kReportedHotKeysMax = 8;
constexpr std::size_t kExaminedLocksMax = 10'000;

template <class T>
std::span<const T> FirstOf(const std::vector<T>& all, std::size_t count) {
  return std::span(all).first(std::min(count, all.size()));
}

template <class Message>
void SetUserKey(const std::string& encoded, const DirectoryImage& image, Message& out) {
  kv::KeyspaceId id;
  if (!kv::DecodeKey(encoded, id, *out.mutable_key())) return out.clear_key();
  if (const KeyspaceDescriptor* const keyspace = image.Find(id)) out.set_keyspace(keyspace->name);
}

void AddStoredBytes(const DirectoryImage& image, const Inspector::Shard& led,
                    std::map<std::string, v1::KeyspaceUse>& uses) {
  const ShardDescriptor* const shard = image.Find(led.group);
  const KeyspaceDescriptor* const keyspace = shard ? image.Find(shard->keyspace) : nullptr;
  if (keyspace == nullptr || !IsMetered(*keyspace)) return;
  v1::KeyspaceUse& use = uses[keyspace->name];
  use.set_stored_bytes(use.stored_bytes() + led.bytes);
}

}  // namespace

void NodeReporter::Start() {
  strand_->Post([this] { Sample(); });
  disk_strand_->Post([this] { MeasureDisk(); });
}

void NodeReporter::Sample() {
  const Inspector& inspector = world_.node->inspector();
  const raft::LogStats log = inspector.Summary().log;
  const auto shards = inspector.Requests();
  recorder_.Record({.at = world_.clock->Now(),
                    .requests = world_.requests->Sum(),
                    .shards = {shards.begin(), shards.end()},
                    .cpu_seconds = MetricsPage::ReadProcess().cpu_seconds,
                    .syncs = log.syncs,
                    .sync_time = log.sync_time_total,
                    .uses = world_.node->gateway().meters().Uses()});
  strand_->After(kSamplePeriod, [this] { Sample(); });
}

void NodeReporter::MeasureDisk() {
  std::error_code error;
  const std::filesystem::space_info space = std::filesystem::space(world_.disk.directory, error);
  const StatusOr<std::uint64_t> free_bytes = world_.node->inspector().FreeBytes();
  if (free_bytes.ok()) disk_free_bytes_ = *free_bytes;
  disk_total_bytes_ = error || !free_bytes.ok() ? 0 : space.capacity;
  disk_strand_->After(kSamplePeriod, [this] { MeasureDisk(); });
}

internal::InspectionResponse NodeReporter::Report(
    const internal::InspectionRequest& request) const {
  internal::InspectionResponse out;
  out.set_wall_us(world_.clock->WallNow().count());
  const MonoTime now = world_.clock->Now();
  const NodeInfo info = world_.node->inspector().Summary();
  v1::NodeSnapshot& report = *out.mutable_report();
  report.set_state(EncodeState(info.state));
  report.set_release(info.binary_version);
  report.set_max_cluster_version(kNewestClusterVersion.value());
  report.set_uptime_seconds(InSeconds(now - started_));
  report.set_memory_bytes(MetricsPage::ReadProcess().resident_bytes);
  report.set_disk_total_bytes(disk_total_bytes_);
  report.set_disk_free_bytes(disk_free_bytes_);
  report.set_disk_reserve_bytes(world_.disk.reserve_bytes);
  report.set_certificate_expiry_seconds(world_.certificate_expiry());
  report.set_admits_anonymous_tls(world_.admits_anonymous_tls());
  report.set_lost_writes(info.lost_writes.writes);
  report.set_vacuum_hold_seconds(InSeconds(world_.vacuum_hold));
  for (const Problem& problem : info.health.problems)
    EncodeProblem(problem, *report.add_problems());
  if (info.oldest_reader) {
    v1::OldReader& reader = *report.mutable_oldest_reader();
    reader.set_transaction_id(info.oldest_reader->txn.value());
    reader.set_node_id(info.oldest_reader->node.value());
    reader.set_read_timestamp(info.oldest_reader->reads_at.value());
  }
  recorder_.Describe(request, now, out);
  AddShards(request.with_shards(), out);
  AddTransactions(info.node, report);
  AddLocks(report);
  return out;
}

void NodeReporter::AddShards(bool with_shards, internal::InspectionResponse& out) const {
  const Inspector& inspector = world_.node->inspector();
  const NodeId self = world_.node->gateway().self();
  v1::NodeSnapshot& report = *out.mutable_report();
  const std::shared_ptr<const DirectoryImage> image = world_.node->DirectoryView();
  std::map<std::string, v1::KeyspaceUse> uses = recorder_.Uses();
  for (const Inspector::Shard& shard : inspector.Shards()) {
    if (shard.leads) AddStoredBytes(*image, shard, uses);
    report.set_replicas(report.replicas() + 1);
    report.set_leaders(report.leaders() + (shard.leads ? 1 : 0));
    report.set_write_stalled_replicas(report.write_stalled_replicas() +
                                      (shard.write_stalled ? 1 : 0));
    report.set_stored_bytes(report.stored_bytes() + shard.bytes);
    if (!with_shards || !shard.leads) continue;
    v1::ShardLoad& load = (*out.mutable_shards())[shard.group.value()];
    load.set_leader_id(self.value());
    load.set_bytes(shard.bytes);
    load.set_keys(shard.keys);
  }
  for (auto& [name, use] : uses) {
    use.set_keyspace(name);
    *report.add_uses() = std::move(use);
  }
  for (const LoadRecorder::ShardRate& shard :
       FirstOf(recorder_.busy_shards(), kReportedHotKeysMax)) {
    const LoadMeter::TopKey top = inspector.TopKeyOf(shard.group);
    if (top.share == 0) continue;
    v1::HotKey& hot = *report.add_hot_keys();
    hot.set_group_id(shard.group.value());
    hot.set_share(top.share);
    hot.set_requests_per_second(top.share * shard.sum());
    SetUserKey(top.key, *image, hot);
  }
  if (!with_shards) return;
  for (const LoadRecorder::ShardRate& shard : recorder_.busy_shards()) {
    v1::ShardLoad& load = (*out.mutable_shards())[shard.group.value()];
    load.set_reads_per_second(shard.reads);
    load.set_writes_per_second(shard.writes);
  }
}

void NodeReporter::AddTransactions(NodeId self, v1::NodeSnapshot& report) const {
  std::vector<TransactionInfo> open = world_.node->transactions().List();
  std::ranges::sort(open, {}, &TransactionInfo::id);
  report.set_open_transactions(static_cast<std::uint32_t>(open.size()));
  for (const TransactionInfo& one : FirstOf(open, kReportedTransactionsMax)) {
    Encode(one, self, *report.add_transactions());
  }
}

void NodeReporter::AddLocks(v1::NodeSnapshot& report) const {
  const std::shared_ptr<const DirectoryImage> image = world_.node->DirectoryView();
  for (const ReportedWait& wait : world_.node->inspector().Waits(kReportedWaitersMax)) {
    v1::LockWait& added = *report.add_waits();
    added.set_transaction_id(wait.waiter.txn.value());
    for (const LockOwner& owner : FirstOf(wait.for_whom, kReportedBlockersMax))
      added.add_waits_for(owner.txn.value());
    SetUserKey(wait.key, *image, added);
  }
  std::vector<LockInfo> locks = world_.node->Locks(kExaminedLocksMax);
  std::erase_if(locks, [](const LockInfo& lock) { return lock.waiting == 0; });
  std::ranges::sort(locks, std::greater(), &LockInfo::waiting);
  for (const LockInfo& lock : FirstOf(locks, kReportedLocksMax))
    Encode(lock, *image, *report.add_contended_locks());
}

}  // namespace flotilla::diagnostics
