#include "node/inspector.h"

#include <algorithm>
#include <iterator>
#include <memory>

#include "shard/replica/hosting/replica_registry.h"
#include "shard/replica/replica.h"

namespace flotilla {

std::set<NodeId> Inspector::DirectoryVoters() const {
  const std::shared_ptr<Replica> directory = world_.replicas->Find(kDirectoryGroup);
  return directory ? directory->configuration().voters : std::set<NodeId>();
}

NodeId Inspector::DirectoryLeader() const { return world_.replicas->LeaderOf(kDirectoryGroup); }

std::optional<std::pair<kv::StoreSizes, kv::VersionStats>> Inspector::SizesOf(GroupId group) const {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(group);
  if (replica == nullptr) return std::nullopt;
  return std::pair(replica->store().Sizes(), replica->store().Versions());
}

std::vector<Inspector::Shard> Inspector::Shards() const {
  std::vector<Shard> shards;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->id() == kDirectoryGroup) continue;
    const kv::StoreSizes sizes = replica->store().Sizes();
    shards.push_back({.group = replica->id(),
                      .leads = replica->serving_leader(),
                      .write_stalled = replica->store().Counts().write_stalled,
                      .bytes = sizes.disk_bytes + sizes.memtable_bytes,
                      .keys = sizes.keys_estimate});
  }
  return shards;
}

std::vector<std::pair<GroupId, LoadMeter::Totals>> Inspector::Requests() const {
  std::vector<std::pair<GroupId, LoadMeter::Totals>> requests;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    const LoadMeter::Totals totals = replica->load().totals();
    if (totals.reads + totals.writes == 0 || replica->id() == kDirectoryGroup) continue;
    requests.emplace_back(replica->id(), totals);
  }
  return requests;
}

LoadMeter::TopKey Inspector::TopKeyOf(GroupId group) const {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(group);
  return replica ? replica->load().FindTopKey() : LoadMeter::TopKey();
}

std::vector<ReportedWait> Inspector::Waits(std::size_t count) const {
  std::vector<ReportedWait> waits;
  const MonoTime now = world_.clock->Now();
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (!replica->leads()) continue;
    std::ranges::move(replica->TxnWaits(now, Duration(0), count - waits.size()),
                      std::back_inserter(waits));
  }
  return waits;
}

}  // namespace flotilla
