#include "node/control/directory_reporter.h"

#include <algorithm>
#include <optional>
#include <set>
#include <vector>

#include "shard/replica/replica.h"

namespace flotilla {
namespace {

constexpr Duration kDirectoryReportTimeout = std::chrono::seconds(5);

// Returns nothing if the directory is up to date, or if the shard is in the middle of a change.
std::optional<ShardDescriptor> NewerDescriptor(const Directory& directory, Replica& replica) {
  const kv::ShardRange range = replica.store().range();
  const std::shared_ptr<const DirectoryImage> image = directory.image();
  const ShardDescriptor* known = image->Find(replica.id());
  // A frozen group is merged into another, or is reported when it is unfrozen.
  if (range.frozen || (known != nullptr && known->epoch >= range.epoch)) return std::nullopt;
  const raft::SnapshotMark mark = replica.store().mark();
  // The range and the mark are consistent if the epoch has not changed between the two reads.
  if (mark.configuration.joint() || replica.store().range() != range) return std::nullopt;
  const ShardDescriptor* before = image->Locate(range.start);
  if (before == nullptr || range.end.empty()) return std::nullopt;
  ShardDescriptor shard;
  shard.group = replica.id();
  shard.keyspace = before->keyspace;
  shard.start = range.start;
  shard.end = range.end;
  shard.epoch = range.epoch;
  shard.voters = mark.configuration.voters;
  shard.learners = mark.configuration.learners;
  return shard;
}

}  // namespace

std::uint64_t RoughCapacity(std::uint64_t exact_bytes, std::uint64_t recorded_bytes) {
  constexpr std::uint64_t kUnit = 1 << 30;
  if (exact_bytes == 0) return recorded_bytes;
  const std::uint64_t rounded = std::max(exact_bytes, kUnit) / kUnit * kUnit;
  const std::uint64_t apart = std::max(rounded, recorded_bytes) - std::min(rounded, recorded_bytes);
  return apart > recorded_bytes / 10 ? rounded : recorded_bytes;
}

void DirectoryReporter::ReportShards(bool all) {
  if (world_.scope->stopping() || !world_.identity->member() || world_.paused()) return;
  if (reporting_shards_) {
    report_shards_again_ = true;
    return;
  }
  bool leads_one = false;
  std::vector<ShardDescriptor> reports;
  const auto examine = [&](Replica& replica) {
    if (replica.id() == kDirectoryGroup) return;
    std::optional<ShardDescriptor> shard = NewerDescriptor(*world_.directory, replica);
    if (!shard) return;
    // Only leaders start a report. Followers complete it, as with the other half of a split.
    leads_one |= replica.leads();
    reports.push_back(*std::move(shard));
  };
  const std::set<GroupId> quiesced = world_.ticker->TakeQuiesced();
  if (all) {
    for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) examine(*replica);
  } else {
    for (const auto& [group, replica] : world_.ticker->active()) examine(*replica);
    for (const GroupId group : quiesced) {
      if (const std::shared_ptr<Replica> replica = world_.replicas->Find(group)) examine(*replica);
    }
  }
  if (!leads_one) return;
  reporting_shards_ = true;
  DirectoryEditor::Change change = [reports = std::move(reports)](const DirectoryImage& image) {
    return TakeReports(image, reports);
  };
  world_.scope->Spawn(Edit("shards", std::move(change), [this] {
    reporting_shards_ = false;
    if (std::exchange(report_shards_again_, false)) ReportShards(/*all=*/false);
  }));
}

void DirectoryReporter::ReportNode(std::uint64_t capacity_bytes) {
  if (reporting_node_ || world_.scope->stopping() || !world_.identity->member()) return;
  const Identity identity = world_.identity->Get();
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const NodeRecord* known = image->Find(identity.node);
  NodeRecord self{.node = identity.node,
                  .uuid = identity.uuid,
                  .address = options_.address,
                  .labels = options_.labels,
                  .weight = options_.weight,
                  .disk_bytes = RoughCapacity(capacity_bytes, known ? known->disk_bytes : 0)};
  if (known != nullptr) {
    self.role = known->role;
    if (*known == self || known->role == NodeRole::kDecommissioned) return;
  }
  reporting_node_ = true;
  DirectoryEditor::Change change = [self = std::move(self)](const DirectoryImage& current) {
    return RecordNode(current, self);
  };
  world_.scope->Spawn(Edit("this node", std::move(change), [this] { reporting_node_ = false; }));
}

Task<> DirectoryReporter::Edit(std::string subject, DirectoryEditor::Change change, Closure done) {
  const MonoTime deadline = world_.clock->Now() + kDirectoryReportTimeout;
  const StatusOr<Timestamp> edited = co_await world_.editor->Edit(std::move(change), deadline);
  if (!edited.ok()) {
    world_.logger->debug("could not record {} in the directory; will retry: {}", subject,
                         MessageOf(edited.status()));
  }
  done();
}

}  // namespace flotilla
