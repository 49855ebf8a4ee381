#include "shard/routing/leader_cache.h"

#include <algorithm>
#include <iterator>
#include <memory>
#include <string>

#include "base/coding.h"

namespace flotilla {
namespace {

constexpr Duration kLeaderLookupTimeout = std::chrono::milliseconds(500);

// A lookup is a group's id and its response a node's id, each as one varint.
Bytes EncodeLookupId(std::uint64_t id) {
  std::string body;
  AppendVarint(body, id);
  return Bytes(std::move(body));
}

// Returns zero for a malformed body.
std::uint64_t DecodeLookupId(const Bytes& body) {
  std::uint64_t id = 0;
  return Reader(body.view()).Varint(id) ? id : 0;
}

}  // namespace

void LeaderCache::ServeLookups(raft::PeerCalls& calls,
                               std::function<NodeId(GroupId)> local_leader) {
  calls.Handle(raft::PeerMethod::kWhoLeads,
               [local_leader = std::move(local_leader)](NodeId, std::uint64_t, const Bytes& body,
                                                        raft::PeerCalls::Reply reply) {
                 reply(EncodeLookupId(local_leader(GroupId(DecodeLookupId(body))).value()));
               });
}

NodeId LeaderCache::Find(GroupId group) const {
  const MutexLock lock(mutex_);
  const auto known = leaders_.find(group);
  return known == leaders_.end() ? NodeId() : known->second;
}

NodeId LeaderCache::LeaderOrVoter(GroupId group) {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const ShardDescriptor* shard = image->Find(group);
  const MutexLock lock(mutex_);
  const auto known = leaders_.find(group);
  if (known != leaders_.end()) return known->second;
  if (shard == nullptr || shard->voters.empty()) return {};
  const auto position = static_cast<std::ptrdiff_t>(next_voter_++ % shard->voters.size());
  return *std::next(shard->voters.begin(), position);
}

void LeaderCache::StartLookup(GroupId group) {
  const std::shared_ptr<const DirectoryImage> image = directory_->image();
  const ShardDescriptor* const shard = image->Find(group);
  if (shard == nullptr) return;
  for (const NodeId voter : shard->voters) {
    {
      const MutexLock lock(mutex_);
      if (!lookups_in_flight_.emplace(group, voter).second) continue;
    }
    calls_->Call(voter, raft::PeerMethod::kWhoLeads, EncodeLookupId(group.value()),
                 kLeaderLookupTimeout, {},
                 std::bind_front(&LeaderCache::OnLookup, this, group, voter));
  }
}

void LeaderCache::Probe(GroupId group, NodeId node, std::function<void()> on_silent) const {
  calls_->Call(node, raft::PeerMethod::kWhoLeads, EncodeLookupId(group.value()),
               kLeaderLookupTimeout, {},
               [on_silent = std::move(on_silent)](const StatusOr<Bytes>& response) {
                 if (ReasonOf(response.status()) == Reason::kDeadlineExceeded) on_silent();
               });
}

void LeaderCache::OnLookup(GroupId group, NodeId voter, const StatusOr<Bytes>& response) {
  const NodeId leader(response.ok() ? DecodeLookupId(*response) : 0);
  {
    const MutexLock lock(mutex_);
    lookups_in_flight_.erase({group, voter});
    // An entry that has come meanwhile may be newer.
    if (!peers_.contains(leader) || !leaders_.try_emplace(group, leader).second) return;
  }
  on_found_();
}

bool LeaderCache::IsInUse(GroupId group) const {
  const MutexLock lock(mutex_);
  const auto lookup = lookups_in_flight_.lower_bound({group, NodeId()});
  return leaders_.contains(group) || (lookup != lookups_in_flight_.end() && lookup->first == group);
}

void LeaderCache::Update(GroupId group, NodeId leader) {
  const MutexLock lock(mutex_);
  if (peers_.contains(leader)) {
    leaders_[group] = leader;
  } else {
    leaders_.erase(group);
  }
}

void LeaderCache::Evict(NodeId node) {
  const MutexLock lock(mutex_);
  std::erase_if(leaders_, [&](const auto& entry) { return entry.second == node; });
}

std::set<NodeId> LeaderCache::SetPeers(std::set<NodeId> peers) {
  std::set<NodeId> removed;
  const MutexLock lock(mutex_);
  std::ranges::set_difference(peers_, peers, std::inserter(removed, removed.end()));
  peers_ = std::move(peers);
  std::erase_if(leaders_, [&](const auto& entry) { return removed.contains(entry.second); });
  return removed;
}

}  // namespace flotilla
