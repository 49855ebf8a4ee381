#include "node/node_management.h"

#include <functional>
#include <utility>

#include "node/make_part.h"
#include "shard/replica/hosting/replica_upkeep.h"

namespace flotilla {

NodeManagement::NodeManagement(NodeCore* core, ReplicaTicker* ticker, GossipService* gossip,
                               MonoTime start)
    : core_(core), ticker_(ticker) {
  MakeControl(gossip);
  MakeGc(start);
  MakePart(quotas_, {.executor = core_->world().executor,
                     .scope = core_->tasks(),
                     .client = core_->client(),
                     .editor = core_->editor(),
                     .replicas = core_->replicas(),
                     .logger = core_->world().logger});
}

void NodeManagement::MakeControl(GossipService* gossip) {
  MakePart(replication_, {.clock = core_->world().clock,
                          .scope = core_->tasks(),
                          .calls = core_->calls(),
                          .directory = core_->directory()->copy(),
                          .editor = core_->editor(),
                          .self = [this] { return core_->self(); },
                          .replicas = [this] { return core_->replicas()->All(); }});
  BalancerOptions balancer = core_->options().balancer;
  balancer.disk_reserve_bytes = core_->options().disk_reserve_bytes;
  MakePart(control_plane_, {.balance = core_->options().balance, .balancer = balancer},
           {.executor = core_->world().executor,
            .clock = core_->world().clock,
            .scope = core_->tasks(),
            .calls = core_->calls(),
            .identity = core_->storage()->identity(),
            .addresses = core_->addresses(),
            .gossip = gossip,
            .directory = core_->directory()->copy(),
            .editor = core_->editor(),
            .admin = core_->admin(),
            .replicas = core_->replicas(),
            .log_stats = [this] { return core_->storage()->log()->Stats(); },
            .paused = std::bind_front(&NodeCore::PausedByRecovery, core_),
            .client = core_->client()});
  MakePart(service_, core_->options().capacity.replicas_max,
           {.clock = core_->world().clock,
            .identity = core_->storage()->identity(),
            .addresses = core_->addresses(),
            .gossip = gossip,
            .directory = core_->directory()->copy(),
            .editor = core_->editor(),
            .admin = core_->admin(),
            .replication = replication_.get(),
            .control_plane = control_plane_.get(),
            .timestamps = &core_->oracle()->client()});
  MakePart(reporter_,
           {.address = core_->options().advertise_address,
            .labels = core_->options().labels,
            .weight = core_->options().weight},
           {.clock = core_->world().clock,
            .scope = core_->tasks(),
            .identity = core_->storage()->identity(),
            .directory = core_->directory()->copy(),
            .editor = core_->editor(),
            .replicas = core_->replicas(),
            .ticker = ticker_,
            .logger = core_->world().logger,
            .paused = std::bind_front(&NodeCore::PausedByRecovery, core_)});
  MakePart(sampler_, {.executor = core_->world().executor,
                      .store_clock = &core_->oracle()->store_clock(),
                      .data = core_->storage()->data(),
                      .directory = core_->directory()->copy(),
                      .replicas = core_->replicas()});
  MakePart(load_, {.control = core_->control(),
                   .calls = core_->calls(),
                   .identity = core_->storage()->identity(),
                   .lifecycle = core_->lifecycle(),
                   .gossip = gossip,
                   .replicas = core_->replicas(),
                   .ticker = ticker_,
                   .sampler = sampler_.get(),
                   .control_plane = control_plane_.get(),
                   .on_sample = [this] {
                     gc_->Poll();
                     quotas_->Poll();
                   }});
}

void NodeManagement::MakeGc(MonoTime start) {
  gc_ = std::make_unique<GcCoordinator>(
      core_->options().vacuum, start,
      GcCoordinator::World{
          .executor = core_->world().executor,
          .clock = core_->world().clock,
          .store_clock = &core_->oracle()->store_clock(),
          .scope = core_->tasks(),
          .calls = core_->calls(),
          .horizon = core_->storage()->resources()->readers.get(),
          .identity = core_->storage()->identity(),
          .lifecycle = core_->lifecycle(),
          .addresses = core_->addresses(),
          .directory = core_->directory()->copy(),
          .replicas = core_->replicas(),
          .logger = core_->world().logger,
          .find_oldest_reader =
              std::bind_front(&TxnRegistry::FindOldestReader, &core_->txns()->registry()),
          .measure = [this](const auto& some) { sampler_->MeasureSizes(some, {}); }});
}

void NodeManagement::ReportNodeAndRunJobs() {
  reporter_->ReportNode(sampler_->node_load().capacity_bytes);
  control_plane_->RunJobs();
}

void NodeManagement::OnDirectoryChange() {
  ReportNodeAndRunJobs();
  replication_->LookAtAll();
  quotas_->OnDirectoryChange();
  if (core_->replicas()->Leads(kDirectoryGroup) && control_plane_->HasUnseenEdits()) {
    load_->ReportSoon();
  }
}

void NodeManagement::OnLeadership(GroupId group) {
  quotas_->Review(group);
  load_->ReportSoon();
  if (const auto replica = core_->replicas()->Find(group)) replication_->Look(replica);
}

void NodeManagement::OnResume() {
  reporter_->ReportShards(/*all=*/true);
  control_plane_->OnActivity();
}

void NodeManagement::Housekeep(bool full) {
  reporter_->ReportShards(full);
  ReportNodeAndRunJobs();
  const std::shared_ptr<const DirectoryImage> image = core_->directory()->image();
  for (const auto& [group, replica] : ticker_->active()) {
    ApplyRetention(*image, *replica);
    MaintainIndex(*image, *replica);
    replication_->Look(replica);
    ReviewFollowers(replica);
  }
}

void NodeManagement::ChangeDirectory(DirectoryCall call, MonoTime deadline,
                                     UniqueFunction<void(DirectoryAnswer)> done) {
  core_->WithAdmission([this, call = std::move(call), deadline,
                        done = std::move(done)](const Status& admitted) mutable {
    if (admitted.ok()) {
      core_->tasks()->Spawn(service_->Execute(std::move(call), deadline, std::move(done)));
      return;
    }
    DirectoryAnswer answer;
    answer.status = admitted;
    done(std::move(answer));
  });
}

StatusOr<DirectoryEdit> NodeManagement::PlanKeyspace(const DirectoryImage& image,
                                                     const KeyspaceSpec& spec) const {
  DirectoryAnswer answer;
  return service_->PlanEdit(CreateKeyspaceCall{spec}, image, answer);
}

}  // namespace flotilla
