#include "node/recovery/recovery.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "archive/pending.h"
#include "base/planted.h"
#include "base/timestamp.h"
#include "node/recovery/cut_transactions.h"
#include "node/recovery/recovery_edits.h"
#include "node/recovery/recovery_report.h"
#include "node/recovery/replica_inspection.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kRecoveryRetryPause = std::chrono::milliseconds(100);
constexpr Duration kRecoveryStepTimeout = std::chrono::seconds(3);
// See PlanRecovery().
constexpr Duration kRecoveryPatience = std::chrono::seconds(5);
// More than the oracle can have issued beyond what the survivors have seen of it.
constexpr std::chrono::seconds kTimestampFloorLead{1};

Status StillChanging(std::string_view what) { return Error(Reason::kNotReady, what); }

// Whether repeating a step cannot help.
bool EndsRecovery(const Status& status) {
  const Reason reason = ReasonOf(status);
  return reason == Reason::kCancelled || reason == Reason::kVersionMismatch ||
         reason == Reason::kInternal || reason == Reason::kDataDamaged;
}

// One run of a recovery. Every step derives its work from a new survey, so it can be repeated, and
// another run can continue where this one has stopped.
class RecoveryRun {
 public:
  RecoveryRun(const RecoveryAgent::World& node, const RecoveryServices& services,
              RecoveryPeers::World peers, std::uint64_t run, MonoTime deadline)
      : node_(node),
        services_(services),
        run_(run),
        deadline_(deadline),
        peers_(std::move(peers), run),
        calls_(services.client),
        transactions_(&peers_, &calls_) {}

  const internal::RecoveryReport& report() const { return file_.report(); }
  bool repeated() const { return repeated_; }

  Task<Status> Run(RecoverRequest request) {
    Status status = ResolveAddresses(request);
    if (!status.ok()) co_return status;
    const StatusOr<SurveyResponses> found =
        co_await peers_.Discover(node_.addresses->MemberAddresses(), request.dead);
    if (!found.ok()) co_return found.status();
    *file_.mutable_report() = UnfinishedReport(*found);
    ReportDeadNodes(peers_.registry(), peers_.fenced(), *file_.mutable_report());
    const bool interrupted =
        std::ranges::any_of(*found, [](const auto& one) { return one.second.file().run() != 0; });
    if (!interrupted && report().dead().empty()) {
      *file_.mutable_report() = LastFinishedReport(*found);
      repeated_ = true;
      if (report().finished_timestamp() != 0) co_return absl::OkStatus();
      co_return Error(Reason::kNodeNotFound, "none of these nodes is a member of the cluster");
    }
    if (request.dry_run) {
      status = co_await Repeat(&RecoveryRun::Preview);
      co_return status;
    }
    file_.set_run(run_);
    for (const NodeId node : peers_.fenced()) file_.add_fenced_nodes(node.value());
    for (const Step step :
         {&RecoveryRun::Pause, &RecoveryRun::RebuildDirectory, &RecoveryRun::RemoveFromRegistry,
          &RecoveryRun::FinalizeUpgrade, &RecoveryRun::RecordBeginning, &RecoveryRun::RebuildShards,
          &RecoveryRun::TrustDirectory, &RecoveryRun::DecideTransactions,
          &RecoveryRun::RemoveFromShards, &RecoveryRun::Resume}) {
      status = co_await Repeat(step);
      if (!status.ok()) {
        co_return Annotate(status, "the recovery is not complete; run the same command again");
      }
    }
    co_return status;
  }

 private:
  using Step = Task<Status> (RecoveryRun::*)();
  struct Yield {
    raft::Term term;
    MonoTime expires;
  };

  MonoTime Now() const { return node_.clock->Now(); }
  MonoTime Soon() const { return Now() + kRecoveryStepTimeout; }
  bool patient() const { return Now() < step_begun_ + kRecoveryPatience; }

  Status ResolveAddresses(RecoverRequest& request) const {
    std::map<NodeId, std::string> nodes = node_.addresses->MemberAddresses();
    // An earlier run may have removed the node from the registry.
    const std::shared_ptr<const DirectoryImage> image = node_.directory->image();
    for (const auto& [id, record] : image->nodes()) nodes.try_emplace(id, record.address);
    for (const std::string& address : request.dead_addresses) {
      const auto newest = std::find_if(nodes.rbegin(), nodes.rend(),
                                       [&](const auto& one) { return one.second == address; });
      if (newest == nodes.rend()) {
        return Error(Reason::kNodeNotFound, "no member has the address " + address);
      }
      request.dead.insert(newest->first);
    }
    if (request.dead.empty()) return Error(Reason::kBadRequest, "name the nodes that are dead");
    return absl::OkStatus();
  }

  Task<Status> Repeat(Step step) {
    for (step_begun_ = Now();;) {
      const Status status = co_await (this->*step)();
      if (status.ok() || EndsRecovery(status)) co_return status;
      // The caller should learn what the run was waiting for, before its own deadline passes.
      if (Soon() >= deadline_) co_return Error(Reason::kDeadlineExceeded, MessageOf(status));
      const bool go_on = co_await SleepFor(kRecoveryRetryPause);
      if (!go_on) co_return StoppingError();
    }
  }

  Task<Status> Survey() {
    internal::RecoveryRequest request;
    request.mutable_survey();
    const StatusOr<SurveyResponses> responses = co_await peers_.AskAll(std::move(request));
    if (!responses.ok()) co_return responses.status();
    for (const auto& [node, response] : *responses) {
      if (response.opening()) {
        co_return StillChanging(
            fmt::format("node {} has replicas that are not open: see its log", node.value()));
      }
      newest_ = std::max(newest_, Timestamp(response.newest_timestamp()));
      file_.set_timestamp_floor(
          std::max(file_.timestamp_floor(), response.file().timestamp_floor()));
    }
    StatusOr<ReplicaSurvey> survey = DecodeReplicaSurvey(*responses);
    if (!survey.ok()) co_return survey.status();
    if (!survey->groups.contains(kDirectoryGroup)) co_return StillChanging("no directory is open");
    survey_ = *std::move(survey);
    co_return absl::OkStatus();
  }

  Task<Status> StoreFile() {
    internal::RecoveryRequest request;
    *request.mutable_update() = file_;
    const StatusOr<SurveyResponses> stored = co_await peers_.AskAll(std::move(request));
    co_return stored.status();
  }

  bool DirectoryWorks() const {
    return CanElect(survey_.groups.at(kDirectoryGroup), survey_.survivors);
  }

  // Whether all surviving replicas of the group stand still, as this run has asked them to.
  bool HasYielded(GroupId group) const {
    const auto asked = yields_.find(group);
    return asked != yields_.end() &&
           std::ranges::all_of(survey_.groups.at(group), [&](const SurveyedReplica& replica) {
             return replica.yielded && replica.term == asked->second.term;
           });
  }

  void AddYield(GroupId group, std::map<NodeId, internal::RecoveryRequest>& requests) {
    const SurveyedGroup& replicas = survey_.groups.at(group);
    auto& [term, expires] = yields_[group];
    // A replica may still be writing the term that it was last asked to yield for.
    const bool in_flight = std::ranges::all_of(replicas, [&](const SurveyedReplica& replica) {
      return replica.term < term || (replica.term == term && replica.abstains);
    });
    if (!in_flight || Now() >= expires) {
      term = std::ranges::max_element(replicas, {}, &SurveyedReplica::term)->term.Next();
      expires = Soon();
    }
    for (const SurveyedReplica& replica : replicas) {
      auto& order = *requests[replica.node].mutable_yield()->add_groups();
      order.set_id(group.value());
      order.set_term(term.value());
    }
  }

  // Adds the plan, and the transactions that it cuts, to the report.
  Task<Status> NotePlan(const DirectoryImage* image, const RecoveryPlan* plan) {
    ReportPlan(survey_, *image, *plan, *file_.mutable_report());
    const Status found = co_await transactions_.Find(&survey_, &report(), begun_);
    transactions_.Report(*image, *file_.mutable_report());
    co_return found;
  }

  // ---- the steps -------------------------------------------------------------------------------

  Task<Status> Preview() {
    Status status = co_await Survey();
    if (!status.ok()) co_return status;
    if (!DirectoryWorks()) ReportRebuiltDirectory(survey_, *file_.mutable_report());
    std::map<NodeId, internal::RecoveryRequest> requests;
    requests[MostAdvanced(survey_.groups.at(kDirectoryGroup)).node].mutable_read_directory();
    const StatusOr<SurveyResponses> copy = co_await peers_.Ask(std::move(requests));
    if (!copy.ok()) co_return copy.status();
    const StatusOr<DirectoryImage> image = DecodeDirectoryCopy(copy->begin()->second);
    if (!image.ok()) co_return image.status();
    const RecoveryPlan plan = PlanRecovery(survey_, *image, patient());
    if (!plan.unsettled.empty()) co_return StillChanging(plan.unsettled);
    status = co_await NotePlan(&*image, &plan);
    co_return status;
  }

  Task<Status> Pause() {
    internal::RecoveryRequest request;
    *request.mutable_begin() = file_;
    const StatusOr<SurveyResponses> paused = co_await peers_.AskAll(std::move(request));
    co_return paused.status();
  }

  Task<Status> RebuildDirectory() {
    Status status = co_await Survey();
    if (!status.ok()) co_return status;
    const SurveyedReplica& best = MostAdvanced(survey_.groups.at(kDirectoryGroup));
    if (DirectoryWorks()) {
      // Once the new members are applied, a crash cannot undo the rebuilding.
      const bool applied = HasMajority(best.applied_configuration.voters, survey_.survivors);
      co_return applied ? status : StillChanging("the directory is applying its log");
    }
    std::map<NodeId, internal::RecoveryRequest> requests;
    if (!HasYielded(kDirectoryGroup)) {
      AddYield(kDirectoryGroup, requests);
    } else {
      StatusOr<Members> members = DecodeMembers(best.configuration.context);
      if (!members.ok()) co_return members.status();
      // The dead nodes may have admitted members that no survivor has heard of.
      for (std::uint32_t i = 0; i < kIdsSkippedByRecovery; ++i) {
        file_.add_fenced_nodes(
            std::exchange(members->next_node, members->next_node.Next()).value());
      }
      if (!Planted(Plant::kRecoveryKeepsTime)) {
        const Timestamp floor = newest_ + TimestampAt(kTimestampFloorLead).value();
        file_.set_timestamp_floor(std::max(file_.timestamp_floor(), floor.value()));
      }
      ReportRebuiltDirectory(survey_, *file_.mutable_report());
      *requests[best.node].mutable_lead()->add_groups() =
          OrderToLead(survey_, kDirectoryGroup, *std::move(members));
      status = co_await StoreFile();
      if (!status.ok()) co_return status;
    }
    const StatusOr<SurveyResponses> sent = co_await peers_.Ask(std::move(requests));
    co_return sent.ok() ? StillChanging("the directory is being rebuilt") : sent.status();
  }

  // Returns when all removals have ended, with the first error.
  Task<Status> RemoveMembers(std::vector<std::pair<GroupId, NodeId>> members) {
    const std::vector<archive::Pending<AdminResult>> results(members.size());
    for (std::size_t i = 0; i < members.size(); ++i) {
      const auto [group, node] = members[i];
      services_.admin->Execute(AdminRequestFor(AdminVerb::kRemove, group, node), Soon(),
                               results[i].Callback());
    }
    Status status;
    for (const archive::Pending<AdminResult>& pending : results) {
      const AdminResult result = co_await pending.Get();
      status.Update(result.status);
    }
    co_return status;
  }

  Task<Status> RemoveFromRegistry() {
    Status status = co_await services_.editor->Refresh(Soon());
    if (!status.ok()) co_return status;
    std::vector<std::pair<GroupId, NodeId>> members;
    for (const NodeId node : node_.addresses->MemberIds()) {
      if (peers_.fenced().contains(node)) members.emplace_back(kDirectoryGroup, node);
    }
    if (members.empty()) co_return status;
    status = co_await RemoveMembers(std::move(members));
    co_return status.ok() ? StillChanging("the dead nodes are leaving the registry") : status;
  }

  // The rest needs the formats of kRecoveryVersion.
  Task<Status> FinalizeUpgrade() {
    if (node_.directory->image()->cluster_version() >= kRecoveryVersion) co_return absl::OkStatus();
    Status status;
    co_await services_.upgrader->Finalize(
        Soon(), [&](const StatusOr<UpgradeStatus>& result) { status = result.status(); });
    // A survivor that is slow to respond counts as a blocker.
    co_return StillChanging(status.ok() ? "the upgrade is being finalized" : MessageOf(status));
  }

  Task<Status> RecordBeginning() {
    const TimestampWindow floor{Timestamp(file_.timestamp_floor())};
    if (const TimestampWindow window = node_.directory->image()->window(); window.end < floor.end) {
      GatewayCall move = WriteCall{Bytes(EncodeWindowMove(window, floor))};
      const GatewayAnswer moved = co_await services_.client->Call(std::move(move), Soon());
      if (!moved.status.ok()) co_return moved.status;
    }
    const StatusOr<Timestamp> now = co_await services_.client->FreshTimestamp(Soon());
    if (!now.ok()) co_return now.status();
    begun_ = *now;
    std::set<NodeId> fenced;
    for (const std::uint64_t node : file_.fenced_nodes()) fenced.emplace(node);
    DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
      return BeginRecovery(image, survey_, fenced, report().has_directory(), begun_);
    };
    const StatusOr<Timestamp> edited = co_await services_.editor->Edit(std::move(change), Soon());
    co_return edited.status();
  }

  Task<Status> RebuildShards() {
    Status status = co_await services_.editor->Refresh(Soon());
    const std::shared_ptr<const DirectoryImage> image = node_.directory->image();
    if (status.ok()) status = co_await Survey();
    if (!status.ok()) co_return status;
    const RecoveryPlan plan = PlanRecovery(survey_, *image, patient());
    if (!plan.unsettled.empty()) co_return StillChanging(plan.unsettled);
    std::map<NodeId, internal::RecoveryRequest> requests;
    for (const ShardDescriptor& shard : plan.rebuilt) {
      if (!HasYielded(shard.group)) AddYield(shard.group, requests);
    }
    if (requests.empty()) {
      status = co_await NotePlan(image.get(), &plan);
      if (status.ok()) status = co_await StoreFile();
      if (!status.ok()) co_return status;
      for (const ShardDescriptor& shard : plan.rebuilt) {
        const NodeId leader = MostAdvanced(survey_.groups.at(shard.group)).node;
        *requests[leader].mutable_lead()->add_groups() =
            OrderToLeadShard(survey_, shard, plan.highest_epoch);
      }
    }
    if (requests.empty()) {
      status = co_await AdoptShards(image.get(), &plan);
      co_return status;
    }
    const StatusOr<SurveyResponses> sent = co_await peers_.Ask(std::move(requests));
    co_return sent.ok() ? StillChanging("shards are being rebuilt") : sent.status();
  }

  Task<Status> AdoptShards(const DirectoryImage* planned, const RecoveryPlan* plan) {
    // A survey is no snapshot: it can miss the child of a split that happens meanwhile.
    if (std::exchange(lost_, plan->lost) != plan->lost) {
      co_return StillChanging("the lost ranges are being confirmed");
    }
    DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
      if (image.shards() != planned->shards()) return StillChanging("the directory is changing");
      return AdoptRecoveredShards(image, *plan, survey_.survivors, RebuiltGroupsOf(report()),
                                  begun_);
    };
    const StatusOr<Timestamp> edited = co_await services_.editor->Edit(std::move(change), Soon());
    co_return edited.status();
  }

  // Some shards cannot serve before a job has unfrozen them, or a stale replica has made room.
  Task<Status> TrustDirectory() {
    const Status refreshed = co_await services_.editor->Refresh(Soon());
    if (!refreshed.ok()) co_return refreshed;
    file_.set_directory_edition(node_.directory->image()->counters().edition);
    const Status stored = co_await StoreFile();
    co_return stored;
  }

  Task<Status> DecideTransactions() {
    transactions_.Resume(*node_.directory->image(), report());
    Status status = co_await Survey();
    if (status.ok()) status = co_await transactions_.Find(&survey_, &report(), begun_);
    transactions_.Report(*node_.directory->image(), *file_.mutable_report());
    if (status.ok()) status = co_await StoreFile();
    if (status.ok()) status = co_await transactions_.Decide();
    transactions_.Report(*node_.directory->image(), *file_.mutable_report());
    co_return status;
  }

  // The shards that have kept their majority. The balancer removes what fails here.
  Task<Status> RemoveFromShards() {
    std::vector<std::pair<GroupId, NodeId>> members;
    const std::shared_ptr<const DirectoryImage> image = node_.directory->image();
    for (const auto& [group, shard] : image->shards()) {
      for (const NodeId node : shard.Members()) {
        if (peers_.fenced().contains(node)) members.emplace_back(group, node);
      }
    }
    const Status removed = co_await RemoveMembers(std::move(members));
    removed.IgnoreError();
    co_return absl::OkStatus();
  }

  Task<Status> Resume() {
    file_.set_run(0);
    file_.mutable_report()->set_finished_timestamp(begun_.value());
    const Status stored = co_await StoreFile();
    co_return stored;
  }

  const RecoveryAgent::World& node_;
  const RecoveryServices& services_;
  const std::uint64_t run_;
  const MonoTime deadline_;
  RecoveryPeers peers_;
  TxnCalls calls_;
  CutTransactions transactions_;
  // What all survivors are to store.
  internal::RecoveryFile file_;
  ReplicaSurvey survey_;
  std::map<GroupId, Yield> yields_;
  // The lost ranges of the previous plan.
  std::vector<ShardDescriptor> lost_;
  Timestamp newest_;
  // From the rebuilt oracle; zero before that.
  Timestamp begun_;
  MonoTime step_begun_;
  bool repeated_ = false;
};

}  // namespace

Task<> Recovery::Run(RecoverRequest request, std::uint64_t run, MonoTime deadline,
                     RecoverDone done) {
  const Identity self = world_.identity->Get();
  RecoveryRun recovery(world_, services_,
                       {.transport = world_.transport,
                        .cluster = self.cluster,
                        .self = self.node,
                        .local = std::bind_front(&RecoveryAgent::OnRequest, &agent_)},
                       run, deadline);
  const Status status = co_await recovery.Run(std::move(request));
  done(status, recovery.report(), recovery.repeated());
}

}  // namespace flotilla
