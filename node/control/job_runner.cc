#include "node/control/job_runner.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <mutex>
#include <utility>

#include "base/check.h"

namespace flotilla {
namespace {

// Between two looks at what a job waits for.
constexpr Duration kPause = std::chrono::milliseconds(50);
constexpr Duration kFlushFirstTimeout = std::chrono::seconds(2);
// So long a new replica that answers may stand still: it does until it has all of a snapshot.
constexpr Duration kStandsStill = std::chrono::hours(1);

class Gathering {
 public:
  Gathering(std::size_t count, Completion<std::vector<AdminResult>> done)
      : results_(count), missing_(count), done_(std::move(done)) {}

  void Take(std::size_t number, AdminResult result) {
    std::unique_lock lock(mutex_);
    results_[number] = std::move(result);
    if (--missing_ > 0) return;
    lock.unlock();
    done_(std::move(results_));
  }

 private:
  std::mutex mutex_;
  std::vector<AdminResult> results_;
  std::size_t missing_;
  Completion<std::vector<AdminResult>> done_;
};

}  // namespace

AdminRequest JobRunner::Fence(const ShardDescriptor& shard) {
  return Control(shard.group, {.expected_epoch = shard.epoch,
                               .change = kv::SetRange{.start = shard.start, .end = shard.end}});
}

void JobRunner::Look() {
  if (!world_.leads() || world_.scope->stopping()) return;
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  for (const auto& [id, job] : image->jobs()) {
    // BackupHost drives backups and restores.
    if (!Ended(job) && !job.archive && running_.insert(id).second) world_.scope->Spawn(Run(id));
  }
}

Task<> JobRunner::Run(JobId id) {
  for (;;) {
    const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
    const JobRecord* job = image->Find(id);
    if (job == nullptr || Ended(*job) || !world_.leads()) break;
    JobRecord record = *job;
    Step step = co_await Do(record);
    record.step = std::move(step.text);
    if (!step.key.empty()) record.key = std::move(step.key);
    if (step.kind == Step::Kind::kEnded) {
      record.state = step.state;
      record.error = std::exchange(record.step, {});
    }
    // What is not noted is found out again.
    const Status noted = co_await Note(*job, std::move(record));
    noted.IgnoreError();
    const bool go_on = co_await SleepFor(kPause);
    if (!go_on) break;
  }
  running_.erase(id);
  pauses_.erase(id);
  Forget(id);
  keyspaces_.Forget(id);
  least_lag_.erase(id);
}

Task<JobRunner::Step> JobRunner::Do(JobRecord job) {
  switch (job.kind) {
    case JobKind::kSplit: {
      Step step = co_await DoSplit(std::move(job));
      co_return step;
    }
    case JobKind::kMove: {
      Step step = co_await DoMove(std::move(job));
      co_return step;
    }
    case JobKind::kDropKeyspace: {
      Step step = co_await keyspaces_.Drop(std::move(job));
      co_return step;
    }
    case JobKind::kUndropKeyspace: {
      Step step = co_await keyspaces_.Undrop(std::move(job));
      co_return step;
    }
    case JobKind::kMerge: {
      Step step = co_await DoMerge(std::move(job));
      co_return step;
    }
    case JobKind::kDrain: {
      Step step = co_await DoDrain(std::move(job));
      co_return step;
    }
    case JobKind::kBackup:
    case JobKind::kRestore:
      break;
  }
  co_return End(JobState::kFailed, "this release does not support this kind of job");
}

Task<std::vector<AdminResult>> JobRunner::AskMembers(ShardDescriptor shard, AdminVerb verb,
                                                     Duration within) {
  const std::vector<NodeId> nodes = shard.Members();
  CHECK(!nodes.empty());
  const MonoTime deadline = world_.clock->Now() + within;
  std::vector<AdminResult> results = co_await AwaitCallback<std::vector<AdminResult>>(
      [&](Completion<std::vector<AdminResult>> done) {
        const auto gathering = std::make_shared<Gathering>(nodes.size(), std::move(done));
        for (std::size_t i = 0; i < nodes.size(); ++i) {
          world_.admin->Execute(
              AdminRequestFor(verb, shard.group, nodes[i]), deadline,
              [gathering, i](AdminResult result) { gathering->Take(i, std::move(result)); });
        }
      });
  co_return results;
}

Task<Status> JobRunner::Note(JobRecord before, JobRecord after) {
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    return RecordJobStep(image, before, after, Now());
  };
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  if (RecordJobStep(*image, before, after, Now()).empty()) co_return absl::OkStatus();
  const Status noted = co_await Edit(std::move(change));
  co_return noted;
}

// ---- splitting --------------------------------------------------------------------------------

Task<JobRunner::Step> JobRunner::DoSplit(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  if (image->Find(job.other) != nullptr) co_return End(JobState::kDone);
  const ShardDescriptor* shard = image->Find(job.group);
  if (shard == nullptr) co_return End(JobState::kFailed, "the shard no longer exists");
  if (job.state == JobState::kCancelling) {
    Step cancelled = co_await CancelByFence(*shard);
    co_return cancelled;
  }
  if (job.key.empty()) {
    const AdminResult middle = co_await Ask(AdminRequestFor(AdminVerb::kMiddle, job.group));
    if (!middle.status.ok()) co_return Again(Failed(middle.status));
    if (middle.key.empty()) {
      co_return End(JobState::kFailed, "the shard has too few keys to be split");
    }
    Step found = Again("split key chosen");
    found.key = middle.key;
    co_return found;
  }
  // What it was split at before belongs to others by now.
  if (job.key <= shard->start || job.key >= shard->end) {
    co_return End(JobState::kFailed, "the split key is no longer inside the shard");
  }
  // What is in memory is flushed when the shard is split, while nobody writes to it: let that be
  // little. The second time leaves what came during the first, which may have taken long. A member
  // that does not answer cannot be waited for.
  for (int round = 0; round < 2; ++round) {
    const std::vector<AdminResult> flushed =
        co_await AskMembers(*shard, AdminVerb::kSnapshot, kFlushFirstTimeout);
  }
  const AdminResult split = co_await Ask(
      Control(job.group, {.expected_epoch = shard->epoch,
                          .change = kv::Split{.child = job.other, .split_key = job.key}}));
  if (!split.status.ok()) co_return Again(Failed(split.status));
  switch (split.outcome) {
    case kv::ControlOutcome::kApplied:
    case kv::ControlOutcome::kEpochDiffers:
      co_return Again("waiting for the directory to record the shard changes");
    case kv::ControlOutcome::kUnfit:
      co_return End(JobState::kFailed, "the split key is not valid for the shard");
    default:
      co_return Again("waiting for another change of the shard to finish");
  }
}

// A change that is on its way through the log must not happen later: the shard gets another epoch.
Task<JobRunner::Step> JobRunner::CancelByFence(ShardDescriptor shard) {
  const AdminResult fenced = co_await Ask(Fence(shard));
  if (!fenced.status.ok()) co_return Again(Failed(fenced.status));
  if (fenced.outcome == kv::ControlOutcome::kApplied) co_return End(JobState::kCancelled);
  co_return Again("waiting for another change of the shard to finish");
}

// ---- moving -----------------------------------------------------------------------------------

Task<JobRunner::Step> JobRunner::DoMove(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const ShardDescriptor* found = image->Find(job.group);
  if (found == nullptr) co_return End(JobState::kFailed, "the shard no longer exists");
  const ShardDescriptor shard = *found;
  const bool arrived = !job.to || (job.learner ? shard.Has(job.to) : shard.voters.contains(job.to));
  if (arrived && (!job.from || !shard.Has(job.from))) co_return End(JobState::kDone);
  // Once the new replica counts, the way forward is the shorter one.
  if (job.state == JobState::kCancelling && !(arrived && job.to)) {
    if (job.promotes) {
      Step fenced = co_await CancelByFence(shard);
      co_return fenced;
    }
    Step cancelled = co_await CancelMove(std::move(job), shard, End(JobState::kCancelled));
    co_return cancelled;
  }
  if (!arrived) {
    const NodeRecord* to = image->Find(job.to);
    const bool welcome = to != nullptr && to->role == NodeRole::kActive;
    bool silent = false;
    if (shard.Has(job.to)) silent = co_await IsSilent(job);
    if (!welcome || silent) {
      Step end =
          End(JobState::kFailed,
              fmt::format("node {} {}", job.to.value(),
                          silent ? "is not responding, or has no room for the shard: see its log"
                                 : "is draining or decommissioned"));
      Step failed = co_await CancelMove(std::move(job), shard, std::move(end));
      co_return failed;
    }
  }
  MemberStep next{AdminVerb::kRemove, job.from};
  if (!arrived) {
    const bool there = shard.Has(job.to);
    next = {there ? AdminVerb::kPromote : AdminVerb::kAddMember, job.to};
  }
  Step changed = co_await ChangeMembers(job.group, next);
  co_return changed;
}

// Of the times that it was asked for. Who is written to faster than it can follow gets further all
// the time, and never there.
std::uint64_t JobRunner::LeastLag(JobId id, const std::vector<MemberInfo>& members,
                                  const MemberInfo& member) {
  const raft::Index last = std::ranges::max(members, {}, &MemberInfo::match).match;
  const std::uint64_t lag = last - member.match;
  const auto [least, first] = least_lag_.try_emplace(id, lag);
  least->second = std::min(least->second, lag);
  return least->second;
}

// The new replica, for so long that somebody else must have the chance to take its place.
Task<bool> JobRunner::IsSilent(JobRecord job) {
  const AdminResult asked = co_await Ask(AdminRequestFor(AdminVerb::kListMembers, job.group));
  const auto member = std::ranges::find(asked.members, job.to, &MemberInfo::node);
  const bool active = member != asked.members.end() && member->active;
  std::string what;
  if (asked.status.ok()) {
    what = active ? fmt::format("{} behind", LeastLag(job.id, asked.members, *member)) : "silent";
  }
  // It may answer, and have no room for the state.
  const bool for_long = Stuck(job.id, what, active ? kStandsStill : kGiveUpAfter) && !what.empty();
  co_return for_long;
}

Task<JobRunner::Step> JobRunner::ChangeMembers(GroupId group, MemberStep change) {
  std::string waits = StepText(change);
  const AdminResult asked = co_await Ask(AdminRequestFor(change.verb, group, change.node));
  // A promotion is refused until the new replica has caught up, which is what the step waits for.
  const bool expected =
      ReasonOf(asked.status) == Reason::kMembershipRefused && change.verb != AdminVerb::kRemove;
  if (!asked.status.ok() && !expected) waits += ": " + Failed(asked.status);
  co_return Again(std::move(waits));
}

Task<JobRunner::Step> JobRunner::CancelMove(JobRecord job, ShardDescriptor shard, Step end) {
  if (!job.to) co_return end;
  // Also when it is not there: it may have been asked for.
  const AdminResult removed = co_await Ask(AdminRequestFor(AdminVerb::kRemove, job.group, job.to));
  if (!removed.status.ok()) co_return Again(Failed(removed.status));
  // The next step would ask for it again, if only its silence spoke against it.
  const MonoTime until = world_.clock->Now() + kAskTimeout;
  for (bool go_on = true; go_on && world_.clock->Now() < until;) {
    const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
    const ShardDescriptor* now = image->Find(job.group);
    if (now == nullptr || !now->Has(job.to)) co_return end;
    go_on = co_await SleepFor(kPause);
  }
  co_return Again("waiting for the directory to record the shard change");
}

// ---- emptying nodes ---------------------------------------------------------------------------

// The balancer moves what the node has; this waits for it.
Task<JobRunner::Step> JobRunner::DoDrain(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const bool leaves = RemovesNode(*image, job);
  const std::size_t left = ShardsOn(*image, job.from);
  if (DrainIsCancelled(*image, job)) {
    DirectoryEditor::Change change = [&](const DirectoryImage& now) {
      return StatusOr<DirectoryEdit>(CancelDrain(now, job.id, Now()));
    };
    const Status edited = co_await Edit(std::move(change));
    // Either that has ended the job, or the node is empty by now.
    co_return Again(edited.ok() ? "the node has no replicas left" : Failed(edited));
  }
  if (left > 0) {
    co_return Again(fmt::format("{} replicas are left", left));
  }
  if (!leaves) {
    bool done = false;
    DirectoryEditor::Change change = [&](const DirectoryImage& now) -> StatusOr<DirectoryEdit> {
      done = !RemovesNode(now, job);  // meanwhile it may have been told to leave
      return done ? Finish(now, job) : DirectoryEdit();
    };
    const Status edited = co_await Edit(std::move(change));
    if (!edited.ok()) co_return Again(Failed(edited));
    if (done) co_return End(JobState::kDone);
    co_return Again("the node has no replicas left");
  }
  const AdminResult removed =
      co_await Ask(AdminRequestFor(AdminVerb::kRemove, kDirectoryGroup, job.from));
  if (!removed.status.ok() && ReasonOf(removed.status) != Reason::kNodeNotFound) {
    co_return Again(Failed(removed.status));
  }
  DirectoryEditor::Change change = [&](const DirectoryImage& now) {
    DirectoryEdit edit = NoteRemoved(now, job.from);
    edit.Add(Finish(now, job));
    return StatusOr<DirectoryEdit>(std::move(edit));
  };
  const Status edited = co_await Edit(std::move(change));
  if (!edited.ok()) co_return Again(Failed(edited));
  co_return End(JobState::kDone);
}

}  // namespace flotilla
