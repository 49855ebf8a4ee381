#include "shard/replica/hosting/replica_registry.h"

#include <algorithm>
#include <utility>

#include "shard/replica/replica.h"

namespace flotilla {
namespace {

using ReplicasByGroup = std::map<GroupId, std::shared_ptr<Replica>>;

std::shared_ptr<Replica> FindReplicaIn(const ReplicasByGroup& replicas, GroupId group) {
  const auto found = replicas.find(group);
  return found == replicas.end() ? nullptr : found->second;
}

std::vector<std::shared_ptr<Replica>> ListReplicasIn(const ReplicasByGroup& replicas) {
  std::vector<std::shared_ptr<Replica>> list;
  list.reserve(replicas.size());
  for (const auto& [group, replica] : replicas) list.push_back(replica);
  return list;
}

}  // namespace

bool ReplicaRegistry::Add(const std::shared_ptr<Replica>& replica) {
  {
    const MutexLock lock(mutex_);
    (closed_ ? retired_ : open_)[replica->id()] = replica;
    if (!closed_) return true;
  }
  replica->Stop();
  return false;
}

std::shared_ptr<Replica> ReplicaRegistry::Find(GroupId group) const {
  const MutexLock lock(mutex_);
  return FindReplicaIn(open_, group);
}

bool ReplicaRegistry::Contains(GroupId group) const {
  const MutexLock lock(mutex_);
  return open_.contains(group);
}

std::vector<std::shared_ptr<Replica>> ReplicaRegistry::All() const {
  const MutexLock lock(mutex_);
  return ListReplicasIn(open_);
}

bool ReplicaRegistry::empty() const {
  const MutexLock lock(mutex_);
  return open_.empty();
}

bool ReplicaRegistry::Leads(GroupId group) const {
  const std::shared_ptr<Replica> replica = Find(group);
  return replica && replica->leads();
}

NodeId ReplicaRegistry::LeaderOf(GroupId group) const {
  const std::shared_ptr<Replica> replica = Find(group);
  return replica ? replica->leader() : NodeId();
}

bool ReplicaRegistry::AnyHasMember(NodeId node) const {
  const MutexLock lock(mutex_);
  return std::ranges::any_of(open_, [&](const auto& one) { return one.second->HasMember(node); });
}

void ReplicaRegistry::Retire(GroupId group) {
  const MutexLock lock(mutex_);
  if (auto entry = open_.extract(group)) retired_[group] = std::move(entry.mapped());
}

std::vector<std::shared_ptr<Replica>> ReplicaRegistry::RetireAll() {
  const MutexLock lock(mutex_);
  std::vector<std::shared_ptr<Replica>> replicas = ListReplicasIn(open_);
  closed_ = true;
  retired_.merge(open_);
  open_.clear();
  return replicas;
}

std::shared_ptr<Replica> ReplicaRegistry::FindRetired(GroupId group) const {
  const MutexLock lock(mutex_);
  return FindReplicaIn(retired_, group);
}

std::vector<std::shared_ptr<Replica>> ReplicaRegistry::AllRetired() const {
  const MutexLock lock(mutex_);
  return ListReplicasIn(retired_);
}

bool ReplicaRegistry::ReleaseRetired(GroupId group) {
  Map::node_type released;  // destroyed after the mutex is unlocked
  const MutexLock lock(mutex_);
  const auto found = retired_.find(group);
  if (found == retired_.end()) return true;
  if (found->second.use_count() > 1) return false;
  released = retired_.extract(found);
  return true;
}

std::size_t ReplicaRegistry::CountWithRetired() const {
  const MutexLock lock(mutex_);
  return open_.size() + retired_.size();
}

}  // namespace flotilla
