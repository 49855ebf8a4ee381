#include "node/control/keyspace_jobs.h"

#include <fmt/ranges.h>

#include <memory>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "base/task_status.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/tenancy.h"
#include "shard/local/shard_probe.h"
#include "shard/txn/lease_accounts.h"
#include "shard/txn/retained_leases.h"

namespace flotilla {
namespace {

// How long shards without a leader delay a drop.
constexpr Duration kDropsAnyway = std::chrono::minutes(1);
constexpr std::size_t kShardsClosedAtOnce = 64;

}  // namespace

Task<KeyspaceJobs::Step> KeyspaceJobs::Drop(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> before = world_.directory->image();
  const KeyspaceDescriptor* const keyspace = before->Find(job.keyspace);
  if (keyspace == nullptr) co_return End(JobState::kDone);
  const bool seals = keyspace->purge_at && !Planted(Plant::kReplacedUnsealed);
  const kv::ControlCommand close{.change = kv::Close{.job = seals ? job.id.value() : 0}};
  Waits waits;
  if (!Planted(Plant::kDroppedInUse)) waits = co_await SetAccessOfAll(job.keyspace, close);
  const bool lost = Stuck(job.id, fmt::format("{}", fmt::join(waits.silent, ", ")), kDropsAnyway);
  if (!waits.busy.empty()) co_return Again(*waits.busy.begin());
  // A lost shard must not block a drop for ever. But if it came back unsealed after a replacement,
  // it would take the writes of nodes that have missed the swap.
  if (!waits.silent.empty() && (!lost || IsBeingReplaced(*keyspace)))
    co_return Again(*waits.silent.begin());
  if (!keyspace->purge_at && keyspace->name != BaseName(keyspace->name)) {
    // A failure only leaves some rows behind.
    const Status ended = co_await EndLeasesAgain(world_.client, job.keyspace);
    ended.IgnoreError();
  }
  if (!keyspace->purge_at && keyspace->lease_space &&
      !IsLeaseSpaceInUse(*before, keyspace->lease_space, job.keyspace, /*with_dropped=*/true)) {
    // After a failure they expire.
    const Status ended = co_await EndLeasesOfAccount(world_.client, LeaseFor(*keyspace).account);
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

Task<KeyspaceJobs::Step> KeyspaceJobs::Undrop(JobRecord job) {
  const std::shared_ptr<const DirectoryImage> before = world_.directory->image();
  const KeyspaceDescriptor* const keyspace = before->Find(job.keyspace);
  if (keyspace == nullptr || !keyspace->restoring) co_return End(JobState::kDone);
  const KeyspaceDescriptor* const live = before->FindKeyspace(BaseName(keyspace->name));
  if (live != nullptr && live->replaced) co_return Again("waiting for the drop of " + live->name);
  const bool cancelled = job.state == JobState::kCancelling;
  if (!cancelled) {
    const kv::ControlCommand reopen{.change = kv::Reopen{.job = job.id.value()}};
    Waits waits = co_await SetAccessOfAll(job.keyspace, reopen);
    waits.busy.merge(waits.silent);
    if (!waits.busy.empty()) co_return Again(*waits.busy.begin());
    Status ended;
    if (!Planted(Plant::kUndropKeepsLeased))
      ended = co_await EndLeasesAgain(world_.client, job.keyspace);
    if (!ended.ok()) co_return Again(Failed(ended));
    const Status available = co_await ProbeShardsToReplace(world_.client, BaseName(keyspace->name));
    if (!available.ok()) co_return Again(Failed(available));
  }
  const StatusOr<Timestamp> now =
      co_await world_.client->FreshTimestamp(world_.clock->Now() + kEditTimeout);
  if (!now.ok()) co_return Again(Failed(now.status()));
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    // Another runner may have gone ahead.
    if (!HaveSameLifecycles(image, *before) || Finish(image, job).empty()) return DirectoryEdit();
    if (!cancelled) return Publish(image, *keyspace, *now);
    job.state = JobState::kCancelled;
    DirectoryEdit edit = UpdateJob(image, job, *now);
    edit.Add(CancelUndrop(image, *keyspace, *now));
    return edit;
  };
  const Status edited = co_await Edit(std::move(change));
  co_return Again(Failed(edited));
}

void KeyspaceJobs::PurgeIfDue() {
  if (purging_ || !world_.leads() || world_.scope->stopping()) return;
  purging_ = !BeginPurge(*world_.directory->image(), Now()).empty();
  if (purging_) world_.scope->Spawn(Purge());
}

Task<> KeyspaceJobs::Purge() {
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

Task<KeyspaceJobs::Waits> KeyspaceJobs::SetAccessOfAll(kv::KeyspaceId keyspace,
                                                       kv::ControlCommand command) {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  Waits waits;
  std::vector<Task<Status>> tasks;
  for (const auto& [group, shard] : image->shards()) {
    if (shard.keyspace == keyspace) tasks.push_back(SetAccess(shard, command, &waits));
  }
  const Status status = co_await RunConcurrently(std::move(tasks), kShardsClosedAtOnce);
  if (!status.ok()) waits.busy.insert(Failed(status));
  co_return waits;
}

Task<Status> KeyspaceJobs::SetAccess(ShardDescriptor shard, kv::ControlCommand command,
                                     Waits* waits) {
  const std::string name = fmt::format("shard {}", shard.group.value());
  std::string why = name + " is changing";
  command.expected_epoch = shard.epoch;
  // One round may correct the epoch, one applies the command, and one finds the shard idle.
  for (int round = 0; round < 3; ++round) {
    const AdminResult asked = co_await Ask(Control(shard.group, command));
    if (!asked.status.ok()) {
      waits->silent.insert(name + " is not responding");
      co_return absl::OkStatus();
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
  waits->busy.insert(std::move(why));
  co_return absl::OkStatus();
}

}  // namespace flotilla
