#include "node/control/job_runner.h"

#include <fmt/ranges.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <mutex>
#include <string_view>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/txn/retained_leases.h"

namespace flotilla {
namespace {

// Between two looks at what a job waits for.
constexpr Duration kPause = std::chrono::milliseconds(50);
constexpr Duration kEditTimeout = std::chrono::seconds(5);
constexpr Duration kFlushFirstTimeout = std::chrono::seconds(2);
// So long shards that have no leader keep their keyspace from going.
constexpr Duration kDropsAnyway = std::chrono::minutes(1);
// What SetAccess() says of them.
constexpr std::string_view kNoAnswer = " is not responding";
constexpr std::size_t kShardsClosedAtOnce = 64;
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

AdminRequest JobRunner::Control(GroupId group, kv::ControlCommand command) {
  AdminRequest request = AdminRequestFor(AdminVerb::kControl, group);
  request.control = kv::EncodeControl(command);
  return request;
}

AdminRequest JobRunner::Fence(const ShardDescriptor& shard) {
  return Control(shard.group, {.expected_epoch = shard.epoch,
                               .change = kv::SetRange{.start = shard.start, .end = shard.end}});
}

Timestamp JobRunner::Now() const { return TimestampAt(world_.clock->WallNow()); }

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
  under_way_.erase(id);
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
      Step step = co_await DoDrop(std::move(job));
      co_return step;
    }
    case JobKind::kUndropKeyspace: {
      Step step = co_await DoUndrop(std::move(job));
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

Task<AdminResult> JobRunner::Ask(AdminRequest request, Duration within) {
  AdminResult result = co_await AwaitCallback<AdminResult>([&](Completion<AdminResult> done) {
    world_.admin->Execute(std::move(request), world_.clock->Now() + within, std::move(done));
  });
  co_return result;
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

Task<Status> JobRunner::Edit(DirectoryEditor::Change change) {
  const MonoTime deadline = world_.clock->Now() + kEditTimeout;
  const StatusOr<Timestamp> edited = co_await world_.editor->Edit(std::move(change), deadline);
  co_return edited.status();
}

DirectoryEdit JobRunner::Finish(const DirectoryImage& image, JobRecord job) const {
  job.state = JobState::kDone;
  job.step.clear();
  return UpdateJob(image, std::move(job), Now());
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
  if (!asked.status.ok() && ReasonOf(asked.status) != Reason::kMembershipRefused) {
    waits += ": " + Failed(asked.status);
  }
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

// ---- dropping ---------------------------------------------------------------------------------

// Transactions may have written here and in other keyspaces, whose part depends on what is known
// here: first they come to their end. So who finds a part's keyspace gone knows that the part was
// never prepared, or is of no interest any more (shard/txn/settler.cc).
Task<JobRunner::Step> JobRunner::DoDrop(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> before = world_.directory->image();
  const KeyspaceDescriptor* const keyspace = before->Find(job.keyspace);
  if (keyspace == nullptr) co_return End(JobState::kDone);
  const bool seals = keyspace->purge_at && !Planted(Plant::kReplacedUnsealed);
  const kv::ControlCommand close{.change = kv::Close{.job = seals ? job.id.value() : 0}};
  std::set<std::string> open;
  if (!Planted(Plant::kDroppedInUse)) open = co_await SetAccessOfAll(job.keyspace, close);
  std::string waits;
  std::vector<std::string> silent;
  for (std::string why : open) {
    if (why.ends_with(kNoAnswer)) {
      silent.push_back(std::move(why));
    } else {
      waits = std::move(why);
    }
  }
  // Those that are lost must not keep it for ever. Those that answer say when they are done, which
  // is never given up: what others have committed depends on it.
  const bool lost = Stuck(job.id, fmt::format("{}", fmt::join(silent, ", ")), kDropsAnyway);
  if (waits.empty() && !silent.empty() && !lost) waits = silent.front();
  if (!waits.empty()) co_return Again(std::move(waits));
  if (!keyspace->purge_at && keyspace->name != BaseName(keyspace->name)) {
    // A failure only leaves some rows behind.
    const Status ended = co_await EndLeasesAgain(world_.client, job.keyspace);
    ended.IgnoreError();
  }
  StatusOr<Timestamp> now = Timestamp();
  // With one timestamp in between, no watch of the old keyspace can resume at the new one's start.
  for (int i = 0; i < 2 && keyspace->replaced && now.ok(); ++i) {
    now = co_await world_.client->FreshTimestamp(world_.clock->Now() + kEditTimeout);
  }
  if (!now.ok()) co_return Again(Failed(now.status()));
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    DirectoryEdit edit = Finish(image, job);
    if (edit.empty()) return edit;
    ASSIGN_OR_RETURN(DirectoryEdit drop, FinishDrop(image, job.keyspace, *now));
    edit.Add(std::move(drop));
    return edit;
  };
  const Status edited = co_await Edit(std::move(change));
  if (!edited.ok()) co_return Again(Failed(edited));
  co_return End(JobState::kDone);
}

Task<JobRunner::Step> JobRunner::DoUndrop(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> before = world_.directory->image();
  const KeyspaceDescriptor* const keyspace = before->Find(job.keyspace);
  if (keyspace == nullptr || !keyspace->restoring) co_return End(JobState::kDone);
  const KeyspaceDescriptor* const live = before->FindKeyspace(BaseName(keyspace->name));
  if (live != nullptr && live->replaced) co_return Again("waiting for the drop of " + live->name);
  const bool cancelled = job.state == JobState::kCancelling;
  if (!cancelled) {
    const kv::ControlCommand reopen{.change = kv::Reopen{.job = job.id.value()}};
    const std::set<std::string> waits = co_await SetAccessOfAll(job.keyspace, reopen);
    if (!waits.empty()) co_return Again(*waits.begin());
    Status ended;
    if (!Planted(Plant::kUndropKeepsLeased))
      ended = co_await EndLeasesAgain(world_.client, job.keyspace);
    if (!ended.ok()) co_return Again(Failed(ended));
  }
  const StatusOr<Timestamp> now =
      co_await world_.client->FreshTimestamp(world_.clock->Now() + kEditTimeout);
  if (!now.ok()) co_return Again(Failed(now.status()));
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    // Another runner may have gone ahead.
    if (image.keyspaces() != before->keyspaces() || Finish(image, job).empty())
      return DirectoryEdit();
    if (!cancelled) return Publish(image, *keyspace, *now);
    job.state = JobState::kCancelled;
    DirectoryEdit edit = UpdateJob(image, job, *now);
    edit.Add(CancelUndrop(image, *keyspace, *now));
    return edit;
  };
  const Status edited = co_await Edit(std::move(change));
  co_return Again(Failed(edited));
}

void JobRunner::PurgeIfDue() {
  if (purging_ || !world_.leads() || world_.scope->stopping()) return;
  purging_ = !BeginPurge(*world_.directory->image(), Now()).empty();
  if (purging_) world_.scope->Spawn(Purge());
}

Task<> JobRunner::Purge() {
  // This node's clock may be ahead.
  const StatusOr<Timestamp> now =
      co_await world_.client->FreshTimestamp(world_.clock->Now() + kEditTimeout);
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    RETURN_IF_ERROR(now.status());
    return BeginPurge(image, *now);
  };
  const Status edited = co_await Edit(std::move(change));
  edited.IgnoreError();  // The next call retries.
  purging_ = false;
}

Task<std::set<std::string>> JobRunner::SetAccessOfAll(kv::KeyspaceId keyspace,
                                                      kv::ControlCommand command) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  std::set<std::string> waits;
  std::vector<Task<Status>> tasks;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.keyspace == keyspace) tasks.push_back(SetAccess(shard, command, &waits));
  }
  const Status status = co_await RunConcurrently(std::move(tasks), kShardsClosedAtOnce);
  if (!status.ok()) waits.insert(Failed(status));
  co_return waits;
}

Task<Status> JobRunner::SetAccess(ShardDescriptor shard, kv::ControlCommand command,
                                  std::set<std::string>* waits) {
  const std::string name = fmt::format("shard {}", shard.group.value());
  std::string why = name + " is changing";
  command.expected_epoch = shard.epoch;
  // Closed, and asked once more; its epoch may be another than the directory's.
  for (int round = 0; round < 3; ++round) {
    const AdminResult asked = co_await Ask(Control(shard.group, command));
    if (!asked.status.ok()) {
      why = name + std::string(kNoAnswer);
      break;
    }
    if (asked.outcome == kv::ControlOutcome::kIdle) {
      // What it has split off is closed as well, once the directory knows of it.
      if (!asked.range.ContainsAll(shard.start, shard.end)) break;
      co_return absl::OkStatus();
    }
    if (asked.outcome == kv::ControlOutcome::kInUse) {
      why = fmt::format(
          "waiting for transactions that wrote to {} and to other keyspaces to be resolved, which "
          "needs a leader for each of their shards: see `kvctl shard list`",
          name);
      break;
    }
    command.expected_epoch = asked.range.epoch;
  }
  waits->insert(std::move(why));
  co_return absl::OkStatus();
}

}  // namespace flotilla
