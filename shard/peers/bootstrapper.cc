#include "shard/peers/bootstrapper.h"

#include <utility>

#include "base/check.h"
#include "shard/datadir/disk_work.h"

namespace flotilla {
namespace {

constexpr Duration kBootstrapRetryPause = std::chrono::seconds(1);

}  // namespace

raft::LogWrite FirstLogWrite(const FoundedGroup& group) {
  raft::LogWrite write;
  write.group = group.group;
  write.hard_state = raft::HardState{.term = raft::Term(1), .vote = {}, .commit = {}};
  write.entries = group.entries;
  return write;
}

void Bootstrapper::Start(const Formation::Options& options) {
  Formation::World world;
  world.transport = world_.transport;
  world.clock = world_.clock;
  world.strand = world_.control;
  world.logger = world_.logger;
  world.found = [this](const Founding& founding, Done done) { Found(founding, std::move(done)); };
  world.join = [this](const Admission& admission) {
    Identity identity = world_.identity->Get();
    identity.cluster = admission.cluster;
    identity.node = admission.node;
    identity.data_version = identity.cluster_version = admission.cluster_version;
    Join(identity, admission.members.records);
  };
  formation_ = std::make_shared<Formation>(options, world);
  if (options.expect == 0) world_.lifecycle->set_state(NodeState::kJoining);
  formation_->Start();
}

void Bootstrapper::Stop() {
  if (formation_) formation_->End();
  formation_ = nullptr;
}

// Every founder writes the same logs for the first groups, and its identity last.
void Bootstrapper::Found(const Founding& founding, Done done) {
  Identity identity = world_.identity->Get();
  const MemberRecord* const self = founding.members.FindUuid(identity.uuid);
  CHECK(self != nullptr);
  identity.cluster = founding.cluster;
  identity.node = self->node;
  identity.founding = founding;
  identity.data_version = identity.cluster_version = founding.version;

  auto shared_done = std::make_shared<Done>(std::move(done));
  const auto stored = [this, identity, shared_done](const Status& status) {
    if (!status.ok()) {
      (*shared_done)(status);
      return;
    }
    world_.logger->info("founded cluster {:016x} as node {} of {}", identity.cluster.value(),
                        identity.node.value(), identity.founding->members.records.size());
    world_.identity->Set(identity);
    for (const FoundedGroup& group : FoundedGroups(*identity.founding)) {
      world_.note_founded(group.group);
    }
    OpenFoundedGroups(identity, std::move(*shared_done));
  };
  const std::vector<FoundedGroup> groups = FoundedGroups(founding);
  for (const FoundedGroup& group : groups) {
    // The last write is durable only together with those before it.
    const bool last = group.group == groups.back().group;
    const Status queued = world_.log->Append(FirstLogWrite(group),
                                             [this, identity, stored, last](const Status& logged) {
                                               if (last) StoreAfterLog(logged, identity, stored);
                                             });
    if (!queued.ok()) {
      stored(queued);
      return;
    }
  }
}

void Bootstrapper::OpenFoundedGroups(const Identity& identity, Done done) {
  auto open = [this, identity]() -> Status {
    for (const FoundedGroup& group : FoundedGroups(*identity.founding)) {
      RETURN_IF_ERROR(world_.open_group(group));
    }
    return absl::OkStatus();
  };
  auto finish = [this, identity, done = std::move(done)](const Status& opened) mutable {
    if (ReasonOf(opened) == Reason::kDiskFull) {
      world_.logger->error("the initial groups cannot be opened; will retry: {}",
                           MessageOf(opened));
      world_.control->After(kBootstrapRetryPause,
                            [this, identity, done = std::move(done)]() mutable {
                              OpenFoundedGroups(identity, std::move(done));
                            });
      return;
    }
    if (opened.ok()) {
      BecomeMember(identity, identity.founding->members.records);
    } else {
      world_.lifecycle->Fatal(Annotate(opened, "opening the initial groups"));
    }
    done(opened);
  };
  RunOnDisk(world_.disk, world_.control, std::move(open), std::move(finish));
}

void Bootstrapper::Join(const Identity& identity, const std::vector<MemberRecord>& contacts) {
  const auto stored = [this, identity, contacts](const Status& status) {
    if (ReasonOf(status) == Reason::kDiskFull) {
      world_.control->After(kBootstrapRetryPause,
                            [this, identity, contacts] { Join(identity, contacts); });
    } else if (!status.ok()) {
      world_.lifecycle->Fatal(Annotate(status, "joining the cluster"));
    } else {
      world_.logger->info("joined cluster {:016x} as node {}", identity.cluster.value(),
                          identity.node.value());
      BecomeMember(identity, contacts);
    }
  };
  raft::LogWrite write;
  write.group = kDirectoryGroup;
  write.hard_state = raft::HardState();
  const Status queued = world_.log->Append(
      std::move(write),
      [this, identity, stored](const Status& logged) { StoreAfterLog(logged, identity, stored); });
  if (!queued.ok()) stored(queued);
}

void Bootstrapper::StoreAfterLog(const Status& logged, const Identity& identity, Done done) {
  auto store = [this, logged, identity] {
    return logged.ok() ? world_.data->StoreIdentity(identity) : logged;
  };
  RunOnDisk(world_.disk, world_.control, std::move(store), std::move(done));
}

void Bootstrapper::BecomeMember(const Identity& identity,
                                const std::vector<MemberRecord>& contacts) {
  Stop();
  world_.identity->Set(identity);
  world_.on_member(contacts);
}

}  // namespace flotilla
