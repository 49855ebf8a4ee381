#include "shard/replica/hosting/replica_upkeep.h"

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <set>
#include <utility>

#include "base/revisions.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/protection.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

// A follower that lags by at most this many entries counts as caught up.
constexpr std::uint64_t kCaughtUpWithinEntries = 1024;

constexpr Duration kAppliedPollPeriod = std::chrono::milliseconds(2);

// Calls `done` once the replica has applied `index`, or at the deadline. Call it on the raft
// strand.
void AwaitAppliedIndex(const std::shared_ptr<Replica>& replica, raft::Index index,
                       const Clock* clock, MonoTime deadline, Strand* timers,
                       const std::function<void()>& done) {
  if (replica->group().applied() >= index || clock->Now() >= deadline) {
    done();
    return;
  }
  timers->After(kAppliedPollPeriod, [=] {
    replica->group().Post(
        [=] { AwaitAppliedIndex(replica, index, clock, deadline, timers, done); });
  });
}

}  // namespace

void ApplyRetention(const DirectoryImage& image, Replica& replica) {
  const ShardDescriptor* const shard = image.Find(replica.id());
  const KeyspaceDescriptor* const keyspace =
      shard != nullptr ? image.Find(shard->keyspace) : nullptr;
  if (keyspace == nullptr) return;
  Timestamp hold = HoldOn(image, keyspace->name);
  auto retention =
      std::chrono::duration_cast<std::chrono::milliseconds>(RetentionOf(image, *keyspace));
  if (keyspace->compacted_revision != 0) {
    // A watch from the compacted revision needs the state before it. The hold keeps the safe point
    // there while the group's time advances.
    const Timestamp needed =
        Revisions(keyspace->revision_origin).TimestampOf(keyspace->compacted_revision).Previous();
    const std::chrono::milliseconds age(
        MillisecondsOf(std::max(needed, replica.store().last_timestamp())) -
        MillisecondsOf(needed));
    if (age < retention) {
      retention = age;
      hold = hold ? std::min(hold, needed) : needed;
    }
  }
  replica.store().SetHold(hold);
  replica.store().SetRetention(retention);
}

void MaintainIndex(const DirectoryImage& image, Replica& replica) {
  const ShardDescriptor* const shard = image.Find(replica.id());
  if (shard == nullptr || !kv::HasRevisions(shard->keyspace)) return;
  // Each block of a restore would make the build start over.
  const KeyspaceDescriptor* const keyspace = image.Find(shard->keyspace);
  if (keyspace != nullptr && !keyspace->restoring) replica.BuildIndex();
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

void TransferAllLeaderships(std::vector<std::shared_ptr<Replica>> replicas, const Clock* clock,
                            MonoTime deadline, Strand* strand, Closure done) {
  std::erase_if(replicas, [](const auto& replica) { return !replica->leads(); });
  if (replicas.empty()) {
    strand->Post(std::move(done));
    return;
  }
  auto remaining = std::make_shared<std::atomic<std::size_t>>(replicas.size());
  auto shared_done = std::make_shared<Closure>(std::move(done));
  const auto finish_one = [strand, remaining, shared_done] {
    if (--*remaining == 0) strand->Post([shared_done] { (*shared_done)(); });
  };
  for (const std::shared_ptr<Replica>& replica : replicas) {
    replica->group().Post([=] {
      // A leader proposes nothing during a transfer.
      const raft::Index last = replica->group().core().last_index();
      // The replica stores the callback, which therefore must not own it.
      const std::weak_ptr<Replica> weak = replica;
      replica->TransferLeadership(NodeId(), deadline, [=](const StatusOr<NodeId>& successor) {
        const std::shared_ptr<Replica> former = weak.lock();
        if (!successor.ok() || !former) return finish_one();
        AwaitAppliedIndex(former, last, clock, deadline, strand, finish_one);
      });
    });
  }
}

}  // namespace flotilla
