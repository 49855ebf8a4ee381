#include "shard/replica/hosting/resource_monitor.h"

#include <algorithm>

#include "shard/api/leases.h"
#include "shard/replica/hosting/replica_upkeep.h"
#include "shard/replica/replica.h"

namespace flotilla {
namespace {

// A disk counts as slow for this many times the limit, so that the state does not flap if syncs
// are slow one after the other. It is short, because all nodes may stall together.
constexpr int kSlowDiskLingers = 2;
// Peers hear of a stall after this part of the limit, so that the news arrives within their own.
constexpr int kSlowDiskNoticeDivisor = 8;
// A write that takes this many times the limit makes a node unhealthy, however slow its peers are.
constexpr int kFailedDiskLimits = 10;
// By the next search for successors, gossip has reported which nodes lack space. Leaderships
// therefore do not circulate when no node has any.
constexpr Duration kSpaceTransferPeriod = std::chrono::seconds(10);
constexpr Duration kSpaceTransferTimeout = std::chrono::seconds(1);

void ReleaseLogSoon(const std::shared_ptr<Replica>& replica) {
  replica->group().Post([replica] { replica->group().GiveLog(); });
}

}  // namespace

NodeId NodeWithMostSpace(const std::set<NodeId>& candidates, const gossip::GossipView& gossip,
                         std::uint64_t reserve_bytes) {
  NodeId best;
  std::uint64_t most_bytes = reserve_bytes;
  for (const NodeId node : candidates) {
    const gossip::Member* member = gossip.Find(node);
    if (member == nullptr || !member->load) continue;
    if (member->standing.state != gossip::MemberState::kAlive) continue;
    const gossip::LoadReport& load = *member->load;
    const std::uint64_t free_bytes =
        load.capacity_bytes - std::min(load.capacity_bytes, load.bytes_stored);
    if (free_bytes <= most_bytes) continue;
    best = node;
    most_bytes = free_bytes;
  }
  return best;
}

void ResourceMonitor::Check() {
  CheckLatency();
  CheckSpace();
  CheckMemtables();
}

void ResourceMonitor::RelieveLog() const {
  for (const GroupId group : world_.log->Pressure()) {
    if (const auto replica = world_.replicas->Find(group)) ReleaseLogSoon(replica);
  }
}

void ResourceMonitor::ApplySpaceLimit(Replica& replica) const {
  const SpaceLimit* const limit = this;
  replica.SetSpaceLimit(space_is_low_.load() ? limit : nullptr);
}

// Without the directory there are no timestamps, no keyspace can be dropped, and a new node gets no
// replicas. Leases would expire without renewals.
bool ResourceMonitor::AppliesTo(GroupId group) const {
  if (group == kDirectoryGroup) return false;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const ShardDescriptor* const shard = image->Find(group);
  const KeyspaceDescriptor* const leases = image->FindKeyspace(kLeaseKeyspaceName);
  return shard == nullptr || leases == nullptr || shard->keyspace != leases->id;
}

// A node whose disk hangs must not look healthy, and leaves leadership to nodes that are faster.
void ResourceMonitor::CheckLatency() {
  const MonoTime now = world_.clock->Now();
  const Duration stall = world_.log->Stats().io_under_way;
  const Duration limit = options_.slow_disk_after;
  world_.peers->SetSlowDisk(now < slow_until_ || stall > limit / kSlowDiskNoticeDivisor);
  if (stall > limit) {
    slow_until_ = now + kSlowDiskLingers * limit;
    tolerates_slow_disk_.store(stall / kFailedDiskLimits < limit &&
                               world_.peers->MostDisksAreSlow());
  }
  if (now >= slow_until_) {
    if (world_.lifecycle->Transition(NodeState::kSlowDisk, NodeState::kServing)) {
      world_.logger->info("the disk is responding again");
    }
    return;
  }
  if (world_.lifecycle->Transition(NodeState::kServing, NodeState::kSlowDisk)) {
    world_.logger->error(
        "the disk is not responding: leadership moves to nodes whose disks are faster");
  }
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (replica->leads()) replica->group().Post([replica] { replica->GiveLeadershipAway(); });
  }
}

// The reserve is for work that was already accepted: flushes, compactions, and the entries of other
// leaders. Leaderships move to nodes with more space, and writes wait for that instead of failing.
void ResourceMonitor::CheckSpace() {
  if (options_.disk_reserve_bytes == 0) return;
  bool of_wal = false;
  const StatusOr<std::uint64_t> free_bytes = world_.data->FreeBytes(&of_wal);
  if (!free_bytes.ok()) return;
  const bool low = *free_bytes < options_.disk_reserve_bytes;
  const MonoTime now = world_.clock->Now();
  const bool changed = space_is_low_.exchange(low) != low;
  if (!changed && (!low || now < next_transfers_)) return;
  next_transfers_ = now + kSpaceTransferPeriod;
  if (changed && low) {
    world_.logger->error(
        "{} MiB are free in {}, less than the reserve of {} MiB: leadership moves to nodes with "
        "more space; where it cannot, writes are refused until space is freed",
        *free_bytes >> 20, of_wal ? world_.data->wal() : options_.data_directory,
        options_.disk_reserve_bytes >> 20);
  } else if (changed) {
    world_.logger->info("free space in {} is above the reserve again", options_.data_directory);
  }
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    // Flushing to the data's disk lets the log free segments on its own disk.
    if (of_wal) ReleaseLogSoon(replica);
    const NodeId successor = low && replica->leads() ? SuccessorWithSpace(*replica) : NodeId();
    if (successor) {
      TransferForSpace(replica, successor);
    } else {
      ApplySpaceLimit(*replica);
    }
  }
}

// RocksDB bounds the memtables of all groups by flushing the group that writes next. If idle groups
// held most of the memory, busy ones would flush every few rows. This flushes the largest earlier.
void ResourceMonitor::CheckMemtables() const {
  if (world_.resources->unflushed_bytes->load() <= options_.write_buffer_bytes / 2) return;
  std::shared_ptr<Replica> largest;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    if (!largest || replica->store().unflushed_bytes() > largest->store().unflushed_bytes()) {
      largest = replica;
    }
  }
  if (largest) FlushSoon(largest);
}

NodeId ResourceMonitor::SuccessorWithSpace(const Replica& replica) const {
  std::set<NodeId> candidates = replica.configuration().voters;
  candidates.erase(world_.identity->node());
  for (const NodeId node : replica.behind()) candidates.erase(node);
  return NodeWithMostSpace(candidates, *world_.gossip(), options_.disk_reserve_bytes);
}

// The replica starts to refuse writes only after the transfer has succeeded or failed.
void ResourceMonitor::TransferForSpace(const std::shared_ptr<Replica>& replica,
                                       NodeId successor) const {
  const MonoTime deadline = world_.clock->Now() + kSpaceTransferTimeout;
  const auto on_transfer = [this, group = replica->id()](const StatusOr<NodeId>&) {
    world_.control->Post([this, group] {
      if (const auto open = world_.replicas->Find(group)) ApplySpaceLimit(*open);
    });
  };
  replica->group().Post([replica, successor, deadline, on_transfer] {
    replica->TransferLeadership(successor, deadline, on_transfer);
  });
}

}  // namespace flotilla
