#include "server/diagnostics/load_recorder.h"

#include <algorithm>
#include <cmath>
#include <span>
#include <utility>

#include "server/diagnostics/history.h"

namespace flotilla::diagnostics {
namespace {

constexpr std::size_t kShardsPerSampleMax = 500;
constexpr Duration kRefusalWindow = std::chrono::minutes(1);
constexpr Duration kSyncWindow = std::chrono::seconds(10);

// The counters of a replica start again when it is reopened.
double RateOf(std::uint64_t before, std::uint64_t now, Duration elapsed) {
  return static_cast<double>(now >= before ? now - before : now) / InSeconds(elapsed);
}

}  // namespace

void LoadRecorder::Record(Counters now) {
  if (last_ && now.at > last_->at) {
    const Counters& before = *last_;
    const Duration elapsed = now.at - before.at;
    Entry entry{.at = now.at,
                .cpu_cores = (now.cpu_seconds - before.cpu_seconds) / InSeconds(elapsed),
                .syncs = now.syncs - before.syncs,
                .sync_time = now.sync_time - before.sync_time};
    const auto rate = [&](std::uint64_t RequestMetrics::Totals::* count) {
      return static_cast<float>(RateOf(before.requests.*count, now.requests.*count, elapsed));
    };
    v1::LoadSample& load = *entry.sample.mutable_load();
    load.set_reads_per_second(rate(&RequestMetrics::Totals::reads));
    load.set_writes_per_second(rate(&RequestMetrics::Totals::writes));
    load.set_errors_per_second(rate(&RequestMetrics::Totals::failed));
    for (std::size_t i = 0; i < now.requests.buckets.size(); ++i) {
      entry.sample.add_latency_counts(now.requests.buckets[i] - before.requests.buckets[i]);
    }
    RateShards(before, now);
    RateKeyspaces(before, now);
    for (const ShardRate& shard :
         std::span(busy_shards_).first(std::min(busy_shards_.size(), kShardsPerSampleMax))) {
      load.add_group_ids(shard.group.value());
      load.add_group_rates(static_cast<std::uint32_t>(std::ceil(shard.sum())));
    }
    entries_.push_back(std::move(entry));
    if (std::ssize(entries_) > kHistoryLength / kSamplePeriod) entries_.pop_front();
  }
  last_ = std::move(now);
}

void LoadRecorder::RateKeyspaces(const Counters& before, const Counters& now) {
  keyspace_rates_.clear();
  if (std::ssize(refusals_) >= kRefusalWindow / kSamplePeriod) refusals_.pop_front();
  refusals_.emplace_back();
  for (const auto& [name, use] : now.uses) {
    const auto found = before.uses.find(name);
    const KeyspaceUse earlier = found != before.uses.end() ? found->second : KeyspaceUse();
    if (use.requests != earlier.requests)
      keyspace_rates_[name] = RateOf(earlier.requests, use.requests, now.at - before.at);
    if (use.refused > earlier.refused) refusals_.back()[name] = use.refused - earlier.refused;
  }
}

std::map<std::string, v1::KeyspaceUse> LoadRecorder::Uses() const {
  std::map<std::string, v1::KeyspaceUse> uses;
  if (!last_) return uses;
  for (const auto& [name, use] : last_->uses) {
    if (use.watches > 0) uses[name].set_watches(use.watches);
  }
  for (const auto& [name, rate] : keyspace_rates_) uses[name].set_requests_per_second(rate);
  for (const auto& sample : refusals_) {
    for (const auto& [name, count] : sample)
      uses[name].set_recently_refused(uses[name].recently_refused() + count);
  }
  return uses;
}

void LoadRecorder::RateShards(const Counters& before, const Counters& now) {
  busy_shards_.clear();
  for (const auto& [group, totals] : now.shards) {
    const auto found = before.shards.find(group);
    const LoadMeter::Totals earlier =
        found != before.shards.end() ? found->second : LoadMeter::Totals();
    const ShardRate rate{.group = group,
                         .reads = RateOf(earlier.reads, totals.reads, now.at - before.at),
                         .writes = RateOf(earlier.writes, totals.writes, now.at - before.at)};
    if (rate.sum() > 0) busy_shards_.push_back(rate);
  }
  std::ranges::sort(busy_shards_, std::greater(), &ShardRate::sum);
}

void LoadRecorder::Describe(const internal::InspectionRequest& request, MonoTime now,
                            internal::InspectionResponse& out) const {
  if (entries_.empty()) return;
  // The first point of the merged history needs the sample before it.
  const Duration length = std::chrono::seconds(request.history_seconds()) + 2 * kSamplePeriod;
  std::uint64_t syncs = 0;
  Duration sync_time{};
  for (const Entry& entry : entries_) {
    if (now - entry.at < kSyncWindow) {
      syncs += entry.syncs;
      sync_time += entry.sync_time;
    }
    if (request.history_seconds() == 0 || now - entry.at > length) continue;
    auto& sample = *out.add_history() = entry.sample;
    sample.set_age_ms((now - entry.at) / std::chrono::milliseconds(1));
    if (request.with_shards()) continue;
    sample.mutable_load()->clear_group_ids();
    sample.mutable_load()->clear_group_rates();
  }
  v1::NodeSnapshot& report = *out.mutable_report();
  const v1::LoadSample& latest = entries_.back().sample.load();
  report.set_cpu_cores(entries_.back().cpu_cores);
  report.set_requests_per_second(latest.reads_per_second() + latest.writes_per_second());
  report.set_syncs(static_cast<std::uint32_t>(syncs));
  if (syncs > 0) report.set_sync_seconds(InSeconds(sync_time) / static_cast<double>(syncs));
}

}  // namespace flotilla::diagnostics
