#include "node/upgrade/version_tracker.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <optional>

#include "shard/datadir/disk_work.h"

namespace flotilla {

ClusterVersion VersionTracker::active() const {
  return std::max(world_.directory->image()->cluster_version(), world_.identity->cluster_version());
}

void VersionTracker::Follow() {
  const ClusterVersion version = active();
  if (version > newest_) {
    world_.lifecycle->Fatal(
        Error(Reason::kVersionMismatch,
              fmt::format("the cluster is at version {}, and this binary supports only up to {}: "
                          "install the release that the other nodes run",
                          version.value(), newest_.value())));
    return;
  }
  world_.on_active(version);
  if (version <= world_.identity->cluster_version() || std::exchange(raising_, true)) return;
  Raise(version, version, [this, version](const Status& status) {
    raising_ = false;
    if (status.ok()) world_.logger->info("cluster version {} is active", version.value());
  });
}

void VersionTracker::Raise(ClusterVersion data, ClusterVersion cluster,
                           UniqueFunction<void(Status)> done) {
  const auto raised = [data, cluster](Identity identity) {
    identity.data_version = std::max(identity.data_version, data);
    identity.cluster_version = std::max(identity.cluster_version, cluster);
    return identity;
  };
  if (const Identity current = world_.identity->Get(); raised(current) == current) {
    done(absl::OkStatus());
    return;
  }
  const auto store = [this, raised]() -> Status {
    // It starts from the file, so that two concurrent changes cannot undo each other.
    ASSIGN_OR_RETURN(const std::optional<Identity> identity, world_.data->LoadIdentity());
    if (!identity) return Error(Reason::kDataDamaged, "the file IDENTITY has disappeared");
    return world_.data->StoreIdentity(raised(*identity));
  };
  RunOnDisk(world_.disk, world_.control, store,
            [this, raised, done = std::move(done)](const Status& status) mutable {
              if (status.ok()) world_.identity->Set(raised(world_.identity->Get()));
              done(status);
            });
}

}  // namespace flotilla
