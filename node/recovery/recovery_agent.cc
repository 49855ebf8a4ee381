#include "node/recovery/recovery_agent.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <string>

#include "base/timestamp.h"
#include "flotilla/internal/recovery.pb.h"
#include "node/recovery/replica_inspection.h"
#include "shard/datadir/disk_work.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kSampleTimeout = std::chrono::seconds(2);
constexpr Duration kSamplePollPeriod = std::chrono::milliseconds(2);
constexpr int kInspectionsMax = 5;

Status TakenOver() { return Error(Reason::kCancelled, "another `kvctl recover` has taken over"); }

raft::ForcedLeadership ForcedLeadershipOf(const internal::RecoveryRequest::Groups::Group& order) {
  raft::ForcedLeadership forced{.term = raft::Term(order.term()),
                                .commit = raft::Index(order.commit_index()),
                                .last_kept = raft::Index(order.last_kept_index()),
                                .context = order.context(),
                                .control = Bytes(order.control())};
  for (const std::uint64_t node : order.learners()) forced.learners.emplace(node);
  return forced;
}

}  // namespace

void RecoveryAgent::OnRequest(const Bytes& body, Reply reply) {
  if (world_.scope->stopping()) {
    reply(StoppingError());
  } else {
    world_.scope->Spawn(Respond(body, std::move(reply)));
  }
}

Task<> RecoveryAgent::Respond(Bytes body, Reply reply) {
  Request request;
  Response response;
  const Identity self = world_.identity->Get();
  Status status;
  if (!request.ParseFromString(std::string(body.view())) || !self.member() ||
      ClusterId(request.cluster_id()) != self.cluster || NodeId(request.node_id()) != self.node) {
    status = Error(Reason::kWrongCluster, "another node listens at this address");
  } else if (world_.transport->IsFenced(NodeId(request.sender_id()))) {
    status =
        Error(Reason::kMembershipRefused,
              fmt::format("an earlier recovery has declared node {} dead", request.sender_id()));
  } else {
    status = co_await Handle(&request, &response);
  }
  reply(status.ok() ? StatusOr<Bytes>(Bytes(response.SerializeAsString())) : status);
}

Task<Status> RecoveryAgent::Handle(const Request* request, Response* response) {
  Status status;
  std::vector<std::shared_ptr<Replica>> replicas;
  switch (request->step_case()) {
    case Request::kSurvey:
      status = co_await Survey(request, response);
      break;
    case Request::kReadDirectory:
      EncodeDirectoryCopy(*world_.directory->image(), *response);
      break;
    case Request::kListTransactions:
      for (const std::uint64_t group : request->list_transactions().groups()) {
        if (auto replica = world_.replicas->Find(GroupId(group))) replicas.push_back(replica);
      }
      ListOpenTransactions(replicas, *response);
      break;
    case Request::kFindCommits: {
      replicas = world_.replicas->All();
      UniqueFunction<Status()> find = [&] {
        return FindCommittedVersions(replicas, request->find_commits(), *response);
      };
      status = co_await OnDisk(std::move(find));
      break;
    }
    case Request::kBegin:
    case Request::kUpdate:
      status = co_await StoreFile(request);
      break;
    case Request::kYield:
    case Request::kLead:
      status = co_await YieldOrLead(request);
      break;
    case Request::STEP_NOT_SET:
      status = Error(Reason::kUnimplemented, "this release does not support the recovery step");
      break;
  }
  co_return status;
}

Task<Status> RecoveryAgent::OnDisk(UniqueFunction<Status()> work) {
  Status status = co_await AwaitCallback<Status>([&](Completion<Status> done) {
    RunOnDisk(world_.disk, &world_.scope->strand(), std::move(work), std::move(done));
  });
  co_return status;
}

// It polls, because a replica that is being removed drops what is posted to it.
Task<StatusOr<std::vector<ReplicaSample>>> RecoveryAgent::SampleReplicas() {
  const auto samples = std::make_shared<std::vector<ReplicaSample>>();
  std::size_t expected = 0;
  for (const std::shared_ptr<Replica>& replica : world_.replicas->All()) {
    ++expected;
    replica->group().Post([replica, samples, home = &world_.scope->strand()] {
      home->Post([samples, sample = SampleReplica(replica)] { samples->push_back(sample); });
    });
  }
  for (const MonoTime end = world_.clock->Now() + kSampleTimeout; samples->size() < expected;) {
    const bool go_on = co_await SleepFor(kSamplePollPeriod);
    if (!go_on) co_return StoppingError();
    if (world_.clock->Now() > end) co_return Error(Reason::kNotReady, "a replica does not respond");
  }
  co_return std::move(*samples);
}

Task<Status> RecoveryAgent::Survey(const Request* request, Response* response) {
  Status status;
  for (int round = 0; round == 0 || (!status.ok() && round < kInspectionsMax); ++round) {
    response->Clear();
    const bool opening = world_.opening();
    const StatusOr<std::vector<ReplicaSample>> samples = co_await SampleReplicas();
    if (!samples.ok()) co_return samples.status();
    UniqueFunction<Status()> inspect = [&]() -> Status {
      for (const ReplicaSample& sample : *samples) {
        RETURN_IF_ERROR(InspectReplica(sample, world_.log, *response->add_replicas()));
      }
      return absl::OkStatus();
    };
    status = co_await OnDisk(std::move(inspect));
    response->set_opening(opening || world_.opening() ||
                          world_.replicas->All().size() != samples->size());
  }
  Timestamp newest = TimestampAt(world_.clock->Extrapolated());
  for (const internal::RecoveryReplica& replica : response->replicas()) {
    if (GroupId(replica.group_id()) == kDirectoryGroup) continue;
    newest = std::max(newest, Timestamp(replica.newest_timestamp()));
  }
  response->set_newest_timestamp(newest.value());
  *response->mutable_file() = *world_.state->file();
  for (const auto& [node, address] : world_.addresses->MemberAddresses()) {
    internal::RecoveryNode& member = *response->add_members();
    member.set_id(node.value());
    member.set_address(address);
  }
  for (const std::uint64_t suspect : request->survey().suspects()) {
    const MonoTime heard = world_.transport->HeardAt(NodeId(suspect));
    const bool ignored = heard == MonoTime() || world_.transport->IsFenced(NodeId(suspect));
    const Duration silence = ignored ? std::chrono::hours(1) : world_.clock->Now() - heard;
    response->add_silent_ms(static_cast<std::uint64_t>(silence / std::chrono::milliseconds(1)));
  }
  co_return status;
}

Task<Status> RecoveryAgent::StoreFile(const Request* request) {
  // An older binary would ignore the file.
  Status status = co_await AwaitCallback<Status>([&](Completion<Status> done) {
    world_.versions->Raise(kRecoveryVersion, ClusterVersion(), std::move(done));
  });
  if (!status.ok()) co_return status;
  UniqueFunction<Status()> store = [&] {
    internal::RecoveryFile file = request->has_begin() ? request->begin() : request->update();
    if (request->has_update() && world_.state->run() != request->run()) {
      // The last update is repeated if another node has missed it.
      const std::uint64_t finished = world_.state->file()->report().finished_timestamp();
      const bool repeated = finished != 0 && finished == file.report().finished_timestamp();
      return repeated ? absl::OkStatus() : TakenOver();
    }
    std::set<NodeId> fenced = world_.state->fenced();
    for (const std::uint64_t node : file.fenced_nodes()) fenced.emplace(node);
    file.clear_fenced_nodes();
    for (const NodeId node : fenced) file.add_fenced_nodes(node.value());
    file.set_timestamp_floor(
        std::max(file.timestamp_floor(), world_.state->timestamp_floor().value()));
    return world_.state->Store(*world_.data, file);
  };
  status = co_await OnDisk(std::move(store));
  if (!status.ok()) co_return status;
  world_.transport->Fence(world_.state->fenced());
  if (request->has_begin()) {
    world_.logger->warn("node {} has begun a recovery from the loss of nodes",
                        request->sender_id());
  } else if (world_.state->file()->directory_edition() != 0) {
    if (world_.state->run() == 0) world_.logger->warn("the recovery is complete");
    world_.on_resume();
  }
  co_return status;
}

// The next survey shows the effect.
Task<Status> RecoveryAgent::YieldOrLead(const Request* request) {
  if (world_.state->run() != request->run()) co_return TakenOver();
  const bool lead = request->has_lead();
  for (const Request::Groups::Group& order : (lead ? request->lead() : request->yield()).groups()) {
    const std::shared_ptr<Replica> replica = world_.replicas->Find(GroupId(order.id()));
    if (!replica) continue;
    replica->group().Post([replica, order, lead, logger = world_.logger] {
      if (!lead) {
        replica->group().Yield(raft::Term(order.term()));
      } else if (replica->group().ForceLeadership(ForcedLeadershipOf(order))) {
        logger->warn("group {}: rebuilding it from this replica's log up to index {}", order.id(),
                     order.last_kept_index());
      }
    });
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
