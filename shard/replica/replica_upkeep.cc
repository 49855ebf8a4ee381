#include "shard/replica/replica_upkeep.h"

#include <atomic>
#include <cstdint>
#include <set>
#include <utility>

#include "shard/replica/replica.h"

namespace flotilla {
namespace {

// A follower that lags by at most this many entries counts as caught up.
constexpr std::uint64_t kCaughtUpWithinEntries = 1024;

}  // namespace

void ApplyRetention(const DirectoryImage& image, Replica& replica) {
  const ShardDescriptor* const shard = image.Find(replica.id());
  const KeyspaceDescriptor* const keyspace =
      shard != nullptr ? image.Find(shard->keyspace) : nullptr;
  if (keyspace == nullptr) return;
  replica.store().SetRetention(
      std::chrono::duration_cast<std::chrono::milliseconds>(keyspace->retention));
}

void FlushSoon(const std::shared_ptr<Replica>& replica) {
  replica->group().Post(
      [replica] { replica->group().Compact([](const StatusOr<raft::Index>&) {}); });
}

void ReviewFollowers(const std::shared_ptr<Replica>& replica) {
  replica->group().Post([replica] {
    replica->membership().PromoteWaiting();
    const raft::CoreStatus status = replica->group().core().Status();
    std::set<NodeId> behind;
    for (const raft::FollowerProgress& follower : status.followers) {
      if (!follower.recently_active || follower.match + kCaughtUpWithinEntries < status.commit) {
        behind.insert(follower.node);
      }
    }
    replica->SetBehind(std::move(behind));
  });
}

void TransferAllLeaderships(std::vector<std::shared_ptr<Replica>> replicas, MonoTime deadline,
                            Strand* strand, Closure done) {
  std::erase_if(replicas, [](const auto& replica) { return !replica->leads(); });
  if (replicas.empty()) {
    strand->Post(std::move(done));
    return;
  }
  auto remaining = std::make_shared<std::atomic<std::size_t>>(replicas.size());
  auto shared_done = std::make_shared<Closure>(std::move(done));
  const auto on_transfer = [strand, remaining, shared_done](const StatusOr<NodeId>&) {
    if (--*remaining == 0) strand->Post([shared_done] { (*shared_done)(); });
  };
  for (const std::shared_ptr<Replica>& replica : replicas) {
    replica->group().Post([replica, deadline, on_transfer] {
      replica->TransferLeadership(NodeId(), deadline, on_transfer);
    });
  }
}

}  // namespace flotilla
