#include "node/backup/job_lease.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/timestamp.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/locate.h"

namespace flotilla {
namespace {

constexpr Duration kJobRenewalPeriod = std::chrono::seconds(2);
// A new owner takes over after this much silence, because a person is waiting.
constexpr Duration kJobTakeoverTime = std::chrono::seconds(6);
constexpr Duration kJobReleaseTimeout = std::chrono::seconds(3);

}  // namespace

void MarkJobStopped(JobRecord& job, std::string_view cause) {
  const bool restore = job.kind == JobKind::kRestore;
  if (!restore) job.archive->hold = Timestamp();
  if (restore || job.archive->every != Duration(0)) {
    job.step = fmt::format("stopped ({}): run `kvctl {}` again, or cancel the job", cause,
                           restore ? "restore" : "backup create --every");
    return;
  }
  job.state = JobState::kFailed;
  job.step.clear();
  job.error = fmt::format("stopped ({}): run `kvctl backup create` again to resume", cause);
}

Status JobIsBusy(const JobRecord& job) {
  const bool ends_by_itself = job.archive->every == Duration(0) && job.archive->owner != 0;
  return Error(Reason::kBackupBusy,
               fmt::format("job {0} ({1}) is in the way: {2}end it with `kvctl job cancel {0}`",
                           job.id.value(), job.reason, ends_by_itself ? "wait for it, or " : ""),
               {{"job", std::to_string(job.id.value())}});
}

std::uint64_t JobLease::valid_until_ms() const {
  return MillisecondsOf(renewed_) +
         std::chrono::duration_cast<std::chrono::milliseconds>(kJobLeaseTime).count();
}

Task<Status> JobLease::AwaitExpiry(JobRecord job) {
  for (const MonoTime end = cluster_->Now() + kJobTakeoverTime; cluster_->Now() < end;) {
    const std::shared_ptr<const DirectoryImage> image = cluster_->image();
    const JobRecord* now = image->Find(job.id);
    if (now == nullptr || Ended(*now) || now->archive->owner == 0) break;
    if (now->archive->heartbeat != job.archive->heartbeat) co_return JobIsBusy(job);
    const Status slept = co_await operation_->Sleep(std::chrono::milliseconds(100));
    if (!slept.ok()) co_return slept;
  }
  co_return absl::OkStatus();
}

Task<Status> JobLease::Acquire(Claim claim) {
  Status status = co_await cluster_->Refresh(operation_.get());
  const std::shared_ptr<const DirectoryImage> before = cluster_->image();
  status.Update(CheckBackupVersion(*before));
  if (!status.ok()) co_return status;
  const StatusOr<const JobRecord*> running = claim.find(*before);
  if (!running.ok()) co_return running.status();
  const std::uint64_t silent_owner = *running != nullptr ? (*running)->archive->owner : 0;
  if (silent_owner != 0 && (*running)->id != claim.resume_job) {
    status = co_await AwaitExpiry(**running);
    if (!status.ok()) co_return status;
  }
  const StatusOr<Timestamp> now = co_await cluster_->TakeTimestamp(operation_.get());
  if (!now.ok()) co_return now.status();
  const auto take = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    ASSIGN_OR_RETURN(const JobRecord* found, claim.find(image));
    DirectoryEdit edit;
    if (found == nullptr) {
      job_ = {};
      job_.archive.emplace();
      ASSIGN_OR_RETURN(edit, claim.create(image, *now, job_));
    } else {
      const std::uint64_t owner = found->archive->owner;
      const bool taken = owner != 0 && owner != owner_ && owner != silent_owner;
      if (taken || found->state != JobState::kRunning) return JobIsBusy(*found);
      job_ = *found;
    }
    state().owner = owner_;
    state().heartbeat = std::max(state().heartbeat, *now);
    if (found != nullptr) return UpdateJob(image, job_, *now);
    job_.id = image.counters().next_job;
    job_.created = *now;
    // Of several rows of counters in an edit, the last one counts.
    ASSIGN_OR_RETURN(const DirectoryImage after, WithEdit(image, edit));
    edit.Add(BeginJob(after, job_, *now));
    return edit;
  };
  status = co_await cluster_->Edit(operation_.get(), take);
  if (!status.ok()) co_return status;
  renewed_ = *now;
  operation_->progress().job = job_.id;
  cluster_->scope().Spawn(KeepRenewing(shared_from_this()));
  co_return absl::OkStatus();
}

Status JobLease::CheckOwned(const DirectoryImage& image) const {
  const JobRecord* job = image.Find(job_.id);
  if (job != nullptr && job->state == JobState::kRunning && job->archive->owner == owner_) {
    return absl::OkStatus();
  }
  const bool cancelled =
      job == nullptr || job->state == JobState::kCancelling || job->state == JobState::kCancelled;
  return Error(cancelled ? Reason::kCancelled : Reason::kBackupBusy,
               fmt::format("job {} was {}", job_.id.value(),
                           cancelled ? "cancelled" : "taken over, or given up as interrupted"));
}

Task<Status> JobLease::Renew() {
  const StatusOr<Timestamp> now = co_await cluster_->TakeTimestamp(operation_.get());
  if (!now.ok()) co_return now.status();
  const auto renew = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    if (released_) return Error(Reason::kCancelled, "the job was released");
    RETURN_IF_ERROR(CheckOwned(image));
    state().heartbeat = std::max(state().heartbeat, *now);
    return UpdateJob(image, job_, *now);
  };
  const Status renewed = co_await cluster_->Edit(operation_.get(), renew);
  if (renewed.ok()) renewed_ = std::max(renewed_, *now);
  co_return renewed;
}

Task<> JobLease::KeepRenewing(std::shared_ptr<JobLease> lease) {
  for (;;) {
    Status status = co_await lease->operation_->Sleep(kJobRenewalPeriod);
    if (!status.ok() || lease->released_) break;
    status = co_await lease->Renew();
    if (status.ok()) continue;
    if (!lease->released_) lease->operation_->Abort(status);
    break;
  }
}

Task<Status> JobLease::Release(DirectoryEditor::Change also) {
  released_ = true;
  if (!Ended(job_)) state().owner = 0;
  const auto release = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    const JobRecord* stored = image.Find(job_.id);
    const bool done_before =
        stored != nullptr && stored->state == job_.state && stored->archive->owner == state().owner;
    if (done_before) return DirectoryEdit();
    RETURN_IF_ERROR(CheckOwned(image));
    DirectoryEdit edit = UpdateJob(image, job_, state().heartbeat);
    if (!also) return edit;
    ASSIGN_OR_RETURN(DirectoryEdit more, also(image));
    edit.Add(std::move(more));
    return edit;
  };
  if (operation_->status().ok()) {
    const Status released = co_await cluster_->Edit(operation_.get(), release);
    co_return released;
  }
  const StatusOr<Timestamp> released =
      co_await cluster_->editor().Edit(release, cluster_->Now() + kJobReleaseTimeout);
  co_return released.status();
}

}  // namespace flotilla
