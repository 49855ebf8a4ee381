#include "shard/replica/hosting/replica_ticker.h"

#include "shard/replica/replica.h"

namespace flotilla {

void ReplicaTicker::OnAwake(GroupId group) {
  const MutexLock lock(mutex_);
  awakened_.push_back(group);
  if (!std::exchange(idle_, false)) return;
  world_.control->Post([this] {
    if (world_.control->Cancel(std::exchange(idle_timer_, 0))) Tick();
  });
}

void ReplicaTicker::CollectAwakened() {
  std::vector<GroupId> awakened;
  {
    const MutexLock lock(mutex_);
    awakened.swap(awakened_);
  }
  for (const GroupId group : awakened) {
    if (auto replica = world_.replicas->Find(group)) active_.try_emplace(group, std::move(replica));
  }
}

void ReplicaTicker::Tick() {
  CollectAwakened();
  NoteAbsence();
  TickActive();
  world_.on_tick();
  if (--ticks_until_housekeeping_ <= 0) {
    ticks_until_housekeeping_ = kTicksPerHousekeeping;
    const bool full = --rounds_until_full_ <= 0;
    if (full) rounds_until_full_ = kRoundsPerFullRound;
    world_.housekeep(full);
  }
  if (--ticks_until_resource_check_ <= 0) {
    ticks_until_resource_check_ = kTicksPerResourceCheck;
    world_.check_resources();
  }
  if (!world_.lifecycle->stopping() || !world_.replicas->empty()) ScheduleNext();
}

// While this node was down or paused, the leader of an asynchronous group may have continued
// without a quorum. It must get the chance to be heard, because electing another leader would lose
// the writes that it has acknowledged.
void ReplicaTicker::NoteAbsence() {
  const bool first = next_tick_ == MonoTime();
  if (!first && world_.clock->Now() - next_tick_ < options_.election_timeout) return;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  for (const auto& [group, replica] : active_) {
    if (image->ReplicationOf(group).asynchronous()) replica->group().Returned();
  }
}

void ReplicaTicker::TickActive() {
  std::erase_if(active_, [this](const auto& one) {
    const bool quiesced = one.second->asleep();
    if (quiesced) quiesced_.insert(one.first);
    return quiesced;
  });
  for (const auto& [group, replica] : active_) replica->Tick();
}

void ReplicaTicker::ScheduleNext() {
  int ticks = 1;
  {
    const MutexLock lock(mutex_);
    idle_ = active_.empty() && awakened_.empty();
    if (idle_) ticks = std::exchange(ticks_until_housekeeping_, 0);
  }
  next_tick_ = world_.clock->Now() + ticks * options_.tick;
  const TimerId timer = world_.control->After(ticks * options_.tick, [this] { Tick(); });
  idle_timer_ = ticks > 1 ? timer : 0;
}

}  // namespace flotilla
