#include "node/control/control_plane.h"

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>

#include "base/coding.h"
#include "shard/directory/job_edits.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// After news the balancer runs at this many steps in a row, and then once in kQuietStepsPerRun.
constexpr int kEagerSteps = 10;
constexpr int kQuietStepsPerRun = 10;
constexpr Duration kRecordTimeout = std::chrono::seconds(5);

DirectoryMembers DirectoryMembersOf(const ReplicaRegistry& replicas) {
  const std::shared_ptr<Replica> directory = replicas.Find(kDirectoryGroup);
  if (!directory) return {};
  const raft::Configuration now = directory->configuration();
  if (now.joint()) return {};
  DirectoryMembers members{.voters = now.voters, .learners = now.learners, .behind = {}};
  if (!directory->asleep()) members.behind = directory->behind();
  return members;
}

}  // namespace

ControlPlane::ControlPlane(const Options& options, const World& world)
    : balance_(options.balance),
      world_(world),
      planner_(world.executor->NewBlockingStrand("planner")),
      jobs_({.directory = world.directory,
             .editor = world.editor,
             .admin = world.admin,
             .clock = world.clock,
             .scope = world.scope,
             .leads = [this] { return leads() && !world_.paused(); },
             .client = world.client}),
      balancing_(options.balancer,
                 {.directory = world.directory,
                  .editor = world.editor,
                  .admin = world.admin,
                  .watch = &cluster_,
                  .clock = world.clock,
                  .scope = world.scope,
                  .planner = planner_.get(),
                  .leads = [this] { return leads() && !world_.paused(); },
                  .registered = [this] { return world_.addresses->MemberIds(); },
                  .members = [this] { return DirectoryMembersOf(*world_.replicas); },
                  .gossip = [this] { return world_.gossip->View(); },
                  .log_stats = world.log_stats}) {
  HandlePeerCalls();
}

void ControlPlane::HandlePeerCalls() {
  using Reply = raft::PeerCalls::Reply;
  world_.calls->Handle(raft::PeerMethod::kNodeStats,
                       [this](NodeId from, std::uint64_t, const Bytes& body, const Reply&) {
                         StatusOr<NodeStats> stats = DecodeNodeStats(body.view());
                         if (!stats.ok()) return;
                         auto note = [this, from, stats = *std::move(stats)]() mutable {
                           cluster_.Note(from, std::move(stats), world_.clock->Now());
                         };
                         world_.scope->strand().Post(std::move(note));
                       });
  // A node that has just ceased to lead responds too, because it knows more than its successor.
  world_.calls->Handle(raft::PeerMethod::kSurvey, [this](NodeId, std::uint64_t, const Bytes&,
                                                         Reply reply) {
    world_.scope->strand().Post([this, reply = std::move(reply)]() mutable {
      reply(Bytes(EncodeSurvey(cluster_.Survey(*world_.directory->image(), world_.clock->Now()))));
    });
  });
  world_.calls->Handle(
      raft::PeerMethod::kPlan, [this](NodeId, std::uint64_t, const Bytes& body, Reply reply) {
        std::uint64_t draining = 0;
        if (!Reader(body.view()).Fixed64(draining)) return;
        world_.scope->strand().Post([this, draining, reply = std::move(reply)]() mutable {
          balancing_.Dry(NodeId(draining), [reply = std::move(reply)](std::string plan) mutable {
            reply(Bytes(std::move(plan)));
          });
        });
      });
}

bool ControlPlane::Step(const NodeStats& stats) {
  const bool was_leading = std::exchange(leading_, leads());
  if (!leading_) return false;
  const MonoTime now = world_.clock->Now();
  if (!was_leading) cluster_.Begin(now);
  cluster_.Note(world_.identity->node(), stats, now);
  const std::uint64_t edition = world_.directory->image()->counters().edition;
  if (balance_ && !world_.paused() && BalancerIsDue()) balancing_.Look();
  seen_edition_ = edition;
  NoteRemovals();
  jobs_.PurgeIfDue();
  return true;
}

Members ControlPlane::CommittedMembers() const {
  const std::shared_ptr<Replica> directory = world_.replicas->Find(kDirectoryGroup);
  if (!directory) return {};
  return DecodeMembers(directory->store().mark().configuration.context).value_or(Members());
}

std::set<NodeId> ControlPlane::CommittedVoters() const {
  const std::shared_ptr<Replica> directory = world_.replicas->Find(kDirectoryGroup);
  if (!directory) return {};
  return directory->store().mark().configuration.voters;
}

void ControlPlane::NoteRemovals() {
  if (recording_removals_ || world_.paused() || world_.scope->stopping()) return;
  Members members = CommittedMembers();
  if (NoteAllRemoved(*world_.directory->image(), members).empty()) return;
  recording_removals_ = true;
  world_.scope->Spawn(RecordRemovals(std::move(members)));
}

Task<> ControlPlane::RecordRemovals(Members members) {
  DirectoryEditor::Change change = [&](const DirectoryImage& image) {
    return StatusOr<DirectoryEdit>(NoteAllRemoved(image, members));
  };
  const StatusOr<Timestamp> edited =
      co_await world_.editor->Edit(std::move(change), world_.clock->Now() + kRecordTimeout);
  edited.IgnoreError();  // The next step retries.
  recording_removals_ = false;
}

bool ControlPlane::HasUnseenEdits() const {
  return world_.directory->image()->counters().edition != seen_edition_;
}

bool ControlPlane::busy() const { return leading_ && quiet_steps_ <= kEagerSteps; }

// The passing of time alone can make the balancer act too, but that is not urgent.
bool ControlPlane::BalancerIsDue() {
  if (cluster_.TakeNews() || HasUnseenEdits()) quiet_steps_ = 0;
  ++quiet_steps_;
  return quiet_steps_ <= kEagerSteps || quiet_steps_ % kQuietStepsPerRun == 0;
}

void ControlPlane::Survey(MonoTime deadline, Done done) {
  if (leads()) {
    DirectoryAnswer answer;
    answer.shards = cluster_.Survey(*world_.directory->image(), world_.clock->Now());
    done(std::move(answer));
    return;
  }
  const auto decode = [](const Bytes& body, DirectoryAnswer& answer) -> Status {
    ASSIGN_OR_RETURN(answer.shards, DecodeSurvey(body.view()));
    return absl::OkStatus();
  };
  AskLeader(raft::PeerMethod::kSurvey, Bytes(), deadline, decode, std::move(done));
}

void ControlPlane::Plan(const PlanCall& call, MonoTime deadline, Done done) {
  if (leads()) {
    balancing_.Dry(call.node, [done = std::move(done)](std::string plan) mutable {
      DirectoryAnswer answer;
      answer.text = std::move(plan);
      done(std::move(answer));
    });
    return;
  }
  std::string draining;
  AppendFixed64(draining, call.node.value());
  const auto decode = [](const Bytes& body, DirectoryAnswer& answer) {
    answer.text = body.view();
    return absl::OkStatus();
  };
  AskLeader(raft::PeerMethod::kPlan, Bytes(std::move(draining)), deadline, decode, std::move(done));
}

void ControlPlane::AskLeader(raft::PeerMethod method, Bytes body, MonoTime deadline,
                             Status (*decode)(const Bytes&, DirectoryAnswer&), Done done) {
  const NodeId leader = world_.replicas->LeaderOf(kDirectoryGroup);
  if (!leader || leader == world_.identity->node()) {
    DirectoryAnswer answer;
    answer.status = NotLeaderError(kDirectoryGroup, leader);
    done(std::move(answer));
    return;
  }
  world_.calls->Call(leader, method, std::move(body), deadline - world_.clock->Now(), {},
                     [decode, done = std::move(done)](const StatusOr<Bytes>& response) mutable {
                       DirectoryAnswer answer;
                       answer.status =
                           response.ok() ? decode(*response, answer) : response.status();
                       done(std::move(answer));
                     });
}

}  // namespace flotilla
