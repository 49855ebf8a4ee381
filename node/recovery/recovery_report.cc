#include "node/recovery/recovery_report.h"

#include <algorithm>
#include <map>
#include <string>
#include <tuple>
#include <utility>

#include "base/planted.h"

namespace flotilla {
namespace {

using ReportedShard = internal::RecoveryReport::Shard;

// An earlier entry has the earlier timestamp, which is the one that counts.
void NoteSurvivor(const SurveyedReplica& survivor, ReportedShard& shard) {
  if (shard.survivor_id() == 0) shard.set_complete_timestamp(survivor.complete_through.value());
  shard.set_survivor_id(survivor.node.value());
  shard.set_complete_timestamp(
      std::min(shard.complete_timestamp(), survivor.complete_through.value()));
  if (Planted(Plant::kRecoveryHidesLag)) shard.set_complete_timestamp(UINT64_MAX);
}

}  // namespace

internal::RecoveryReport UnfinishedReport(const SurveyResponses& responses) {
  // A step begins only when all survivors have its report, so any of the newest ones will do.
  const internal::RecoveryReport* newest = &internal::RecoveryReport::default_instance();
  const auto extent = [](const internal::RecoveryReport& report) {
    return std::tuple(report.dead_size(), report.has_directory(), report.shards_size(),
                      report.transactions_size(), report.ByteSizeLong());
  };
  for (const auto& [node, response] : responses) {
    const internal::RecoveryFile& file = response.file();
    if (file.run() != 0 && extent(file.report()) > extent(*newest)) newest = &file.report();
  }
  return *newest;
}

internal::RecoveryReport LastFinishedReport(const SurveyResponses& responses) {
  const internal::RecoveryReport* last = &internal::RecoveryReport::default_instance();
  for (const auto& [node, response] : responses) {
    const internal::RecoveryReport& report = response.file().report();
    if (report.finished_timestamp() > last->finished_timestamp()) last = &report;
  }
  return *last;
}

void ReportDeadNodes(const Members& registry, const std::set<NodeId>& dead,
                     internal::RecoveryReport& report) {
  for (const MemberRecord& record : registry.records) {
    const auto listed =
        std::ranges::find(report.dead(), record.node.value(), &internal::RecoveryNode::id);
    if (!dead.contains(record.node) || listed != report.dead().end()) continue;
    internal::RecoveryNode& node = *report.add_dead();
    node.set_id(record.node.value());
    node.set_address(record.address);
  }
}

void ReportRebuiltDirectory(const ReplicaSurvey& survey, internal::RecoveryReport& report) {
  report.mutable_directory()->set_group_id(kDirectoryGroup.value());
  NoteSurvivor(MostAdvanced(survey.groups.at(kDirectoryGroup)), *report.mutable_directory());
}

void ReportPlan(const ReplicaSurvey& survey, const DirectoryImage& image, const RecoveryPlan& plan,
                internal::RecoveryReport& report) {
  std::map<std::tuple<std::uint64_t, std::string, std::string, bool>, ReportedShard*> listed;
  for (ReportedShard& one : *report.mutable_shards()) {
    listed[{one.group_id(), one.start_key(), one.end_key(), one.survivor_id() != 0}] = &one;
  }
  const auto entry = [&](const ShardDescriptor& shard, bool survives) -> ReportedShard& {
    ReportedShard*& out = listed[{shard.group.value(), shard.start, shard.end, survives}];
    if (out == nullptr) out = report.add_shards();
    out->set_group_id(shard.group.value());
    out->set_keyspace(image.Find(shard.keyspace)->name);
    out->set_start_key(shard.start);
    out->set_end_key(shard.end);
    return *out;
  };
  for (const ShardDescriptor& shard : plan.rebuilt) {
    NoteSurvivor(MostAdvanced(survey.groups.at(shard.group)), entry(shard, /*survives=*/true));
  }
  for (const ShardDescriptor& shard : plan.lost) entry(shard, /*survives=*/false);
  std::vector<ShardDescriptor> surviving = plan.kept;
  surviving.insert(surviving.end(), plan.rebuilt.begin(), plan.rebuilt.end());
  for (const ShardDescriptor& shard : surviving) {
    const ShardDescriptor* const known = image.Locate(shard.start);
    const std::string& keyspace = image.Find(shard.keyspace)->name;
    if (image.ReplicationOf(known->group).mode == ReplicationMode::kAsync &&
        !std::ranges::includes(survey.survivors, shard.voters) &&
        !std::ranges::contains(report.async_keyspaces(), keyspace)) {
      report.add_async_keyspaces(keyspace);
    }
  }
}

std::set<GroupId> RebuiltGroupsOf(const internal::RecoveryReport& report) {
  std::set<GroupId> groups;
  for (const ReportedShard& shard : report.shards()) {
    if (shard.survivor_id() != 0) groups.emplace(shard.group_id());
  }
  return groups;
}

}  // namespace flotilla
