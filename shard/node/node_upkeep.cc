// What a node does from time to time: ticks of its groups, looks at its disk and its log.

#include <algorithm>
#include <utility>

#include "shard/node/node_impl.h"

namespace flotilla {
namespace {

constexpr int kHousekeepingTicks = 30;
constexpr int kDiskWatchTicks = 5;
// What was not said of a shard before its group fell asleep is noticed after so many rounds.
constexpr int kRoundsUntilAll = 30;
// A disk that was slow counts as such for so many times the limit: one that is slow with every
// other sync must not flicker.
constexpr int kSlowDiskLingers = 10;

// Between two looks for somebody who has room to lead: by then gossip has told of who has none, so
// that leaderships do not go round where nobody has.
constexpr Duration kHeirsEvery = std::chrono::seconds(10);
constexpr Duration kHandOverWithin = std::chrono::seconds(1);

void CompactSoon(const std::shared_ptr<Replica>& replica) {
  replica->group().Post(
      [replica] { replica->group().Compact([](const StatusOr<raft::Index>&) {}); });
}

}  // namespace

void NodeImpl::Tick() {
  NoteWoken();
  NoteAbsence();
  TickAwake();
  if (world_.clock->Now() >= next_probe_at_) ProbePeers();
  if (--ticks_until_housekeeping_ <= 0) {
    ticks_until_housekeeping_ = kHousekeepingTicks;
    Housekeep();
  }
  if (--ticks_until_disk_watch_ <= 0) {
    ticks_until_disk_watch_ = kDiskWatchTicks;
    WatchDisk();
    WatchSpace();
    WatchMemory();
  }
  int ticks = 1;
  {
    std::lock_guard lock(mutex_);
    if (stopping_.load() && replicas_.empty()) return;
    resting_ = awake_.empty() && woken_.empty();
    if (resting_) ticks = std::exchange(ticks_until_housekeeping_, 0);
  }
  next_tick_ = world_.clock->Now() + ticks * tick_;
  const TimerId timer = control_->After(ticks * tick_, [this] { Tick(); });
  rare_tick_ = ticks > 1 ? timer : 0;
}

// After a start or a pause. The leader of an asynchronous group may have gone on without a quorum:
// it is to be heard before another is elected, which would lose what it has answered for.
void NodeImpl::NoteAbsence() {
  const bool began = next_tick_ == MonoTime();
  if (!began && world_.clock->Now() - next_tick_ < options_.election_timeout) return;
  const std::shared_ptr<const DirectoryImage> image = map_.image();
  for (const auto& [group, replica] : awake_) {
    if (image->ReplicationOf(group).asynchronous()) replica->group().Returned();
  }
}

void NodeImpl::NoteWoken() {
  std::lock_guard lock(mutex_);
  for (const GroupId group : std::exchange(woken_, {})) {
    const auto found = replicas_.find(group);
    if (found != replicas_.end()) awake_.insert(*found);
  }
}

void NodeImpl::TickAwake() {
  std::erase_if(awake_, [this](const auto& one) {
    const bool asleep = one.second->asleep();
    if (asleep) unreported_.insert(one.first);
    return asleep;
  });
  for (const auto& [group, replica] : awake_) replica->Tick();
}

void NodeImpl::OnAwake(GroupId group) {
  std::lock_guard lock(mutex_);
  woken_.push_back(group);
  if (!std::exchange(resting_, false)) return;
  control_->Post([this] {
    if (control_->Cancel(std::exchange(rare_tick_, 0))) Tick();
  });
}

void NodeImpl::Housekeep() {
  ForgetDeparted();
  NoteWhetherLeft();
  LookAround();
  if (const Status storage = storage_monitor_.Check(); !storage.ok()) Fatal(storage);
  OpenWaitingGroups();
  FoundGroups();
  OpenChildren();
  const bool all = --rounds_until_all_ <= 0;
  if (all) rounds_until_all_ = kRoundsUntilAll;
  RetireStrangers(all);
  ReportShards(all);
  RecordSelf();
  jobs_->Look();
  const std::shared_ptr<const DirectoryImage> image = map_.image();
  for (const auto& [group, replica] : awake_) {
    FollowPolicy(*image, *replica);
    replication_->Look(replica);
    replica->group().Post([replica] {
      replica->membership().PromoteWaiting();
      NoteBehind(*replica);
    });
  }
  LookAtLocks();
  for (const GroupId group : log_->Pressure()) {
    if (const std::shared_ptr<Replica> replica = FindReplica(group)) {
      replica->group().Post([replica] { replica->group().GiveLog(); });
    }
  }
}

void NodeImpl::FollowPolicy(const DirectoryImage& image, Replica& replica) {
  const ShardDescriptor* const shard = image.Find(replica.id());
  const KeyspaceDescriptor* const keyspace =
      shard != nullptr ? image.Find(shard->keyspace) : nullptr;
  if (keyspace == nullptr) return;
  replica.store().SetRetention(
      std::chrono::duration_cast<std::chrono::milliseconds>(keyspace->retention));
}

// RocksDB bounds the memtables of all groups by flushing whoever writes next: where idle groups
// held most of the memory, busy ones would flush every few rows. Before it comes to that, the
// largest go.
void NodeImpl::WatchMemory() {
  if (resources_.unflushed_bytes->load() <= options_.write_buffer_bytes / 2) return;
  std::shared_ptr<Replica> largest;
  for (const std::shared_ptr<Replica>& replica : Replicas()) {
    if (!largest || replica->store().unflushed_bytes() > largest->store().unflushed_bytes()) {
      largest = replica;
    }
  }
  if (largest) CompactSoon(largest);
}

// A disk that hangs must not look healthy: leaderships go to nodes whose disks work.
void NodeImpl::WatchDisk() {
  const MonoTime now = world_.clock->Now();
  if (log_->Stats().io_under_way > options_.slow_disk_after) {
    disk_slow_until_ = now + kSlowDiskLingers * options_.slow_disk_after;
  }
  const bool slow = now < disk_slow_until_;
  NodeState expected = slow ? NodeState::kServing : NodeState::kSlowDisk;
  const NodeState wanted = slow ? NodeState::kSlowDisk : NodeState::kServing;
  if (state_.compare_exchange_strong(expected, wanted)) {
    if (slow) {
      world_.logger->error("the disk is not responding: transferring leadership to other nodes");
    } else {
      world_.logger->info("the disk is responding again");
    }
  }
  if (!slow) return;
  for (const std::shared_ptr<Replica>& replica : Replicas()) {
    if (replica->leads()) replica->group().Post([replica] { replica->GiveLeadershipAway(); });
  }
}

NodeId NodeImpl::HeirWithRoom(const Replica& replica) const {
  const std::shared_ptr<const gossip::GossipView> view = GossipView();
  const std::set<NodeId> behind = replica.behind();
  NodeId heir;
  std::uint64_t most_bytes = options_.disk_reserve_bytes;
  for (const NodeId voter : replica.configuration().voters) {
    const gossip::Member* member = view->Find(voter);
    if (voter == identity_.node || behind.contains(voter) || member == nullptr) continue;
    if (member->standing.state != gossip::MemberState::kAlive || !member->load) continue;
    const gossip::LoadReport& load = *member->load;
    const std::uint64_t free_bytes =
        load.capacity_bytes - std::min(load.capacity_bytes, load.bytes_stored);
    if (free_bytes <= most_bytes) continue;
    heir = voter;
    most_bytes = free_bytes;
  }
  return heir;
}

// The directory goes on: without it there are no timestamps, no keyspace can be dropped, and no
// node that was added gets anything.
void NodeImpl::NoteSpace(Replica& replica) {
  replica.SetSpaceIsLow(space_is_low_.load() && replica.id() != kDirectoryGroup);
}

// The replica hears that space is low once it has, or has not, been taken over.
void NodeImpl::HandOverForRoom(const std::shared_ptr<Replica>& replica, NodeId heir) {
  const MonoTime deadline = world_.clock->Now() + kHandOverWithin;
  replica->group().Post([this, replica, heir, deadline] {
    replica->TransferLeadership(heir, deadline,
                                [this, group = replica->id()](const StatusOr<NodeId>&) {
                                  control_->Post([this, group] {
                                    const std::shared_ptr<Replica> there = FindReplica(group);
                                    if (there) NoteSpace(*there);
                                  });
                                });
  });
}

// The last room is for what was accepted: flushes, compactions, the log of others. What this node
// leads goes to those who have more, and waits for that rather than being refused.
void NodeImpl::WatchSpace() {
  if (options_.disk_reserve_bytes == 0) return;
  bool of_wal = false;
  const StatusOr<std::uint64_t> asked = directory_->FreeBytes(&of_wal);
  if (!asked.ok()) return;
  const std::uint64_t free_bytes = *asked;
  const bool low = free_bytes < options_.disk_reserve_bytes;
  const MonoTime now = world_.clock->Now();
  const bool changed = space_is_low_.exchange(low) != low;
  if (!changed && (!low || now < next_heirs_)) return;
  next_heirs_ = now + kHeirsEvery;
  if (changed) {
    if (low) {
      world_.logger->error(
          "{} MiB are free in {}, less than the reserve of {} MiB: leadership moves to nodes with "
          "more space; where it cannot, writes are refused until space is freed",
          free_bytes >> 20, of_wal ? directory_->wal() : options_.data_directory,
          options_.disk_reserve_bytes >> 20);
    } else {
      world_.logger->info("free space in {} is above the reserve again", options_.data_directory);
    }
  }
  for (const std::shared_ptr<Replica>& replica : Replicas()) {
    // Flushing to the data's disk lets the log free segments on its own.
    if (of_wal) replica->group().Post([replica] { replica->group().GiveLog(); });
    const NodeId heir = low && replica->leads() ? HeirWithRoom(*replica) : NodeId();
    if (heir) {
      HandOverForRoom(replica, heir);
    } else {
      NoteSpace(*replica);
    }
  }
}

}  // namespace flotilla
