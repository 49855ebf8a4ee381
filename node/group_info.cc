#include "node/group_info.h"

#include <map>
#include <optional>
#include <utility>

#include "base/mutex.h"
#include "base/owed.h"
#include "shard/admin/admin.h"

namespace flotilla {
namespace {

class GroupInfoCollector {
 public:
  GroupInfoCollector(std::size_t expected, UniqueFunction<void(std::vector<GroupInfo>)> done)
      : done_(std::move(done)), missing_(expected) {}

  void Add(std::optional<GroupInfo> group) {
    std::vector<GroupInfo> all;
    {
      const MutexLock lock(mutex_);
      if (group) groups_.push_back(*std::move(group));
      if (--missing_ > 0) return;
      all.swap(groups_);
    }
    done_(std::move(all));
  }

 private:
  UniqueFunction<void(std::vector<GroupInfo>)> done_;
  Mutex mutex_;
  std::size_t missing_ ABSL_GUARDED_BY(mutex_);
  std::vector<GroupInfo> groups_ ABSL_GUARDED_BY(mutex_);
};

GroupInfo GroupInfoOf(Replica& replica) {
  const raft::Core& core = replica.group().core();
  GroupInfo group;
  group.group = replica.id();
  group.core = core.Status();
  group.applied = replica.group().applied();
  group.members = DescribeMembers(core);
  const std::map<NodeId, ReplicaLag> lags = replica.Lags();
  for (MemberInfo& member : group.members) {
    if (const auto lag = lags.find(member.node); lag != lags.end()) member.lag = lag->second;
  }
  if (core.role() == raft::Role::kLeader) group.replication = replica.replication();
  const kv::Store& store = replica.store();
  group.range = store.range();
  group.sizes = store.Sizes();
  group.counts = store.Counts();
  group.versions = store.Versions();
  group.safe_point = store.safe_point();
  group.last_timestamp = store.last_timestamp();
  group.retention_ms = store.retention_ms();
  return group;
}

}  // namespace

void CollectGroupInfo(const std::vector<std::shared_ptr<Replica>>& replicas,
                      std::function<void(GroupInfo&)> complete,
                      UniqueFunction<void(std::vector<GroupInfo>)> done) {
  if (replicas.empty()) {
    done({});
    return;
  }
  const auto collector = std::make_shared<GroupInfoCollector>(replicas.size(), std::move(done));
  const auto add = [collector](std::optional<GroupInfo> group) {
    collector->Add(std::move(group));
  };
  for (const std::shared_ptr<Replica>& replica : replicas) {
    Owed<std::optional<GroupInfo>> owed(add, std::nullopt);
    replica->group().Post([replica, complete, owed = std::move(owed)]() mutable {
      GroupInfo group = GroupInfoOf(*replica);
      complete(group);
      owed(std::move(group));
    });
  }
}

}  // namespace flotilla
