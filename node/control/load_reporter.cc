#include "node/control/load_reporter.h"

#include "node/control/cluster_watch.h"

namespace flotilla {
namespace {

constexpr Duration kLoadPeriod = std::chrono::seconds(1);
// While all groups are quiesced. The directory's leader must not find the silence suspicious.
constexpr Duration kIdleLoadPeriod = std::chrono::seconds(2);
static_assert(2 * kIdleLoadPeriod <= ClusterWatch::kSuspectAfter);
constexpr Duration kEarlyReportDelay = std::chrono::milliseconds(200);
// An idle node passes an unchanged load to gossip only once in this many periods.
constexpr int kLoadRepeatedEvery = 16;
// At least one in this many reports is a full one.
constexpr int kFullReportEvery = 5;

}  // namespace

void LoadReporter::OnPeriod() {
  if (world_.lifecycle->stopping()) return;
  const bool idle = world_.ticker->active().empty() && !world_.control_plane->busy();
  const Duration elapsed = std::exchange(period_, idle ? kIdleLoadPeriod : kLoadPeriod);
  world_.control->After(period_, [this] { OnPeriod(); });
  const gossip::LoadReport before = world_.sampler->node_load();
  world_.sampler->Sample(elapsed);
  world_.on_sample();
  const gossip::LoadReport& load = world_.sampler->node_load();
  if (!idle || load != before || world_.sampler->samples() % kLoadRepeatedEvery == 0) {
    world_.gossip->SetLoad(load);
  }
  ReportShards();
}

void LoadReporter::ReportSoon() {
  world_.control_plane->OnActivity();
  if (world_.lifecycle->stopping() || std::exchange(report_scheduled_, true)) return;
  world_.control->After(kEarlyReportDelay, [this] {
    report_scheduled_ = false;
    ReportShards();
  });
}

void LoadReporter::ReportShards() {
  if (world_.lifecycle->stopping() || !world_.identity->member()) return;
  NodeStats stats = world_.sampler->LeaderStats();
  if (world_.control_plane->Step(stats)) return;
  const NodeId leader = world_.replicas->LeaderOf(kDirectoryGroup);
  if (!leader) return;
  stats.same = std::exchange(last_receiver_, leader) == leader &&
               stats.leads == last_report_.leads && stats.follows == last_report_.follows &&
               ++unchanged_reports_ < kFullReportEvery;
  world_.calls->Notify(leader, raft::PeerMethod::kNodeStats, 0, Bytes(EncodeNodeStats(stats)));
  if (stats.same) return;
  unchanged_reports_ = 0;
  last_report_ = std::move(stats);
}

}  // namespace flotilla
