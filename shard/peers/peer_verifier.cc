#include "shard/peers/peer_verifier.h"

#include <utility>

#include "shard/datadir/disk_work.h"

namespace flotilla {

StatusOr<IncarnationState> BeginIncarnation(const DataDirectory& directory,
                                            const IncarnationState& before,
                                            const Lineage::Start& start) {
  IncarnationState state = before;
  state.lineage.Append(start);
  const Status stored = StoreIncarnations(directory.files(), directory.path(), state);
  // A node with a full disk still serves reads. It must not announce an incarnation that its next
  // start would not find, so it continues as the previous one.
  if (ReasonOf(stored) == Reason::kDiskFull && before.lineage.current()) return before;
  RETURN_IF_ERROR(stored);
  return state;
}

PeerVerifier::PeerVerifier(IncarnationState state, World world)
    : state_(std::move(state)), world_(std::move(world)) {
  if (!incarnation()) return;
  const auto verify = [this](NodeId node) {
    world_.control->Post([this, node] {
      if (guard_) guard_->Verify(node);
    });
  };
  world_.transport->Enable(incarnation(),
                           {.durable_position = world_.durable_position, .verify = verify});
}

void PeerVerifier::Start(ClusterId cluster, IdentityGuard::Options options) {
  if (!incarnation()) return;
  IncarnationState state = state_;
  state.cluster = cluster;
  IdentityGuard::World world;
  world.transport = world_.transport;
  world.clock = world_.clock;
  world.strand = world_.control;
  world.logger = world_.logger;
  world.members = [this] { return world_.addresses->MemberAddresses(); };
  world.store = [this](IncarnationState stored, UniqueFunction<void(Status)> done) {
    auto store = [data = world_.data, stored = std::move(stored)] {
      return StoreIncarnations(data->files(), data->path(), stored);
    };
    RunOnDisk(world_.disk, world_.control, std::move(store), std::move(done));
  };
  world.moved = world_.moved;
  world.refused = [this, self = options.node](const std::string& refusal) {
    world_.lifecycle->Fatal(RefusedDirectoryError(world_.data->path(), self, refusal));
  };
  guard_ = std::make_shared<IdentityGuard>(std::move(options), std::move(world), std::move(state));
  guard_->Start();
}

void PeerVerifier::Stop(Closure done) { guard_ ? guard_->Stop(std::move(done)) : done(); }

}  // namespace flotilla
