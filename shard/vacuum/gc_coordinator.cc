#include "shard/vacuum/gc_coordinator.h"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <string>
#include <utility>

#include "base/coding.h"
#include "base/planted.h"
#include "base/timestamp.h"
#include "shard/replica/hosting/replica_upkeep.h"

namespace flotilla {
namespace {

// Younger transactions end before another node would hear of them.
constexpr Duration kReportedReaderAgeMin = std::chrono::milliseconds(500);

}  // namespace

GcCoordinator::GcCoordinator(const VacuumOptions& options, MonoTime start, World world)
    : world_(std::move(world)),
      readers_(start),
      slices_(world_.executor->NewBlockingStrand("vacuum")) {
  constexpr std::chrono::milliseconds kMillisecond(1);
  world_.horizon->oldest = 0;
  world_.horizon->hold_ms_max = static_cast<std::uint64_t>(options.hold_max / kMillisecond);
  world_.horizon->unheard_ms = static_cast<std::uint64_t>(options.unheard_max / kMillisecond);
  vacuum_ = std::make_unique<Vacuum>(
      options,
      Vacuum::World{.clock = world_.store_clock,
                    .scope = world_.scope,
                    .slices = slices_.get(),
                    .replicas = [this] { return world_.replicas->All(); },
                    .find = [this](GroupId group) { return world_.replicas->Find(group); },
                    .oldest_reader = [this] { return Timestamp(world_.horizon->oldest.load()); },
                    .advance_time = std::bind_front(&GcCoordinator::AdvanceTime, this),
                    .measure = world_.measure,
                    .logger = world_.logger});
  world_.calls->Handle(
      raft::PeerMethod::kReaders,
      [this](NodeId from, std::uint64_t, const Bytes& body, const raft::PeerCalls::Reply&) {
        StatusOr<std::optional<OldestReader>> reader = DecodeReader(body.view(), from);
        if (!reader.ok() || Planted(Plant::kReadersUnheard)) return;
        world_.scope->strand().Post([this, from, reader = *std::move(reader)] {
          readers_.Note(from, reader, world_.clock->Now());
          UpdateHorizon();
        });
      });
  world_.calls->Handle(raft::PeerMethod::kAdvanceTime,
                       [this](NodeId, std::uint64_t, const Bytes& body,
                              const raft::PeerCalls::Reply&) { OnAdvanceTime(body); });
}

void GcCoordinator::AdvanceTime(Replica& replica, std::uint64_t ms) {
  if (replica.leads()) return replica.MoveTimeTo(ms);
  const NodeId leader = replica.leader();
  if (!leader || leader == world_.identity->node()) return;
  std::string body;
  AppendFixed64(body, replica.id().value());
  AppendFixed64(body, ms);
  world_.calls->Notify(leader, raft::PeerMethod::kAdvanceTime, 0, Bytes(std::move(body)));
}

void GcCoordinator::OnAdvanceTime(const Bytes& body) {
  Reader reader(body.view());
  std::uint64_t group = 0;
  std::uint64_t ms = 0;
  if (!reader.Fixed64(group) || !reader.Fixed64(ms)) return;
  world_.scope->strand().Post([this, group, ms] {
    const std::shared_ptr<Replica> replica = world_.replicas->Find(GroupId(group));
    if (!replica || !replica->leads()) return;
    // The sender's clock may be ahead.
    replica->MoveTimeTo(std::min(ms, MillisecondsOf(world_.store_clock->WallNow())));
  });
}

void GcCoordinator::Poll() {
  ReportOwnReader();
  vacuum_->Look();
}

void GcCoordinator::ReportOwnReader() {
  const MonoTime now = world_.clock->Now();
  const NodeId self = world_.identity->node();
  std::optional<OldestReader> own = world_.find_oldest_reader(kReportedReaderAgeMin);
  if (own) own->node = self;
  readers_.Note(self, own, now);
  readers_.Look(now);
  UpdateHorizon();
  // One report follows the last reader, so that the peers need not wait for it to expire.
  const bool had_reader = std::exchange(reported_reader_, own.has_value());
  if (!self || (!own && !had_reader)) return;
  const std::string body = EncodeReader(own);
  for (const NodeId node : world_.addresses->MemberIds()) {
    if (node != self) world_.calls->Notify(node, raft::PeerMethod::kReaders, 0, Bytes(body));
  }
}

void GcCoordinator::UpdateHorizon() {
  const std::optional<OldestReader> oldest = readers_.Oldest();
  const std::uint64_t horizon = oldest ? oldest->reads_at.value() : UINT64_MAX;
  world_.horizon->oldest.store(readers_.knows(world_.clock->Now()) ? horizon : 0);
  const MutexLock lock(mutex_);
  oldest_reader_ = oldest;
}

std::optional<OldestReader> GcCoordinator::oldest_reader() const {
  const MutexLock lock(mutex_);
  return oldest_reader_;
}

void GcCoordinator::RunVacuum(GroupId group, MonoTime deadline,
                              UniqueFunction<void(StatusOr<VacuumReport>)> done) {
  // The vacuum or the deadline responds, whichever is first. Both run on the control strand.
  auto once = std::make_shared<UniqueFunction<void(StatusOr<VacuumReport>)>>(std::move(done));
  const auto respond = [once](StatusOr<VacuumReport> report) {
    if (*once) std::exchange(*once, nullptr)(std::move(report));
  };
  world_.scope->strand().Post([this, group, deadline, respond] {
    if (world_.lifecycle->stopping()) {
      respond(Error(Reason::kNodeStopping, "the node is stopping"));
      return;
    }
    if (const std::shared_ptr<Replica> replica = world_.replicas->Find(group)) {
      ApplyRetention(*world_.directory->image(), *replica);
    }
    vacuum_->Run(group, respond);
    world_.scope->strand().After(deadline - world_.clock->Now(), [respond] {
      respond(Error(Reason::kDeadlineExceeded,
                    "the vacuum has not finished and continues in the background: see `kvctl "
                    "vacuum status`"));
    });
  });
}

}  // namespace flotilla
