#include "node/backup/backup_driver.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "archive/claim.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "node/backup/lineage.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/locate.h"

namespace flotilla {
namespace {

constexpr int kBackupAttemptsMax = 3;
// How much of the earlier backups each round of a continuous backup reads. A quick job begins
// with a multiple of that.
constexpr std::uint64_t kRoundCheckBytes = 512 << 10;
constexpr std::uint64_t kFirstCheckRounds = 512;
// Keeps the safe points where they are, because the last backup may lie anywhere after them.
constexpr Timestamp kHoldEverything{1};
// A failing continuous backup holds back the vacuum for this long beyond its period.
constexpr Duration kFailingHoldMax = std::chrono::hours(1);
constexpr Duration kFailingRetryPeriodMax = std::chrono::seconds(30);

Duration TimeBetween(Timestamp from, Timestamp to) {
  return std::chrono::milliseconds(MillisecondsOf(std::max(from, to)) - MillisecondsOf(from));
}

}  // namespace

bool IsScheduledBackup(const JobRecord& job) {
  return job.kind == JobKind::kBackup && job.archive->every != Duration(0) &&
         job.archive->location.starts_with("s3://");
}

BackupDriver::BackupDriver(const World& world, std::shared_ptr<BackupOperation> operation,
                           BackupRequest request)
    : world_(world),
      operation_(std::move(operation)),
      request_(std::move(request)),
      lease_(std::make_shared<JobLease>(world.cluster, operation_)) {}

StatusOr<const JobRecord*> BackupDriver::FindJob(const DirectoryImage& image) const {
  for (const auto& [id, job] : image.jobs()) {
    if (job.kind != JobKind::kBackup || Ended(job) || job.archive->archive != archive_) continue;
    const bool continuous = job.archive->every != Duration(0);
    if (IsScheduledBackup(job) || (continuous && request_.every == Duration(0)))
      return JobIsBusy(job);
    return &job;
  }
  return nullptr;
}

Task<Status> BackupDriver::RunForClient() {
  Status status = co_await world_.cluster->Refresh(operation_.get());
  status.Update(CheckBackupVersion(*world_.cluster->image()));
  if (!status.ok()) co_return status;
  const archive::Marker fresh{world_.cluster->RandomId(), world_.cluster_id().value()};
  const StatusOr<archive::Marker> marker =
      co_await archive::ClaimLocation(operation_->store(), fresh);
  if (!marker.ok()) co_return marker.status();
  archive_ = marker->archive;
  JobLease::Claim claim{.find = [this](const DirectoryImage& image) { return FindJob(image); },
                        .create =
                            [this](const DirectoryImage&, Timestamp, JobRecord& job) {
                              job.kind = JobKind::kBackup;
                              job.archive->archive = archive_;
                              return DirectoryEdit();
                            },
                        .resume_job = request_.resume_job};
  status = co_await lease_->Acquire(std::move(claim));
  if (!status.ok()) co_return status;
  JobRecord& job = lease_->job();
  ArchiveJob& state = lease_->state();
  job.reason = "backup to " + request_.location.url;
  job.step = "backing up";
  state.location = request_.location.url;
  state.keyspaces = request_.keyspaces;
  state.rate = request_.bytes_per_second;
  state.hold = kHoldEverything;
  status = co_await lease_->Renew();
  if (status.ok()) status = co_await BackUp();
  if (status.ok() && request_.every != Duration(0)) {
    state.every = request_.every;
    job.reason = "continuous " + job.reason;
    if (!IsScheduledBackup(job)) status = co_await Repeat();
  }
  if (!status.ok() && !operation_->status().ok()) status = operation_->status();
  if (!status.ok()) {
    MarkJobStopped(job, MessageOf(status));
  } else if (state.every == Duration(0)) {
    job.state = JobState::kDone;
    job.step.clear();
  }
  const Status released = co_await lease_->Release();
  // A single backup is complete with its manifest, but a schedule exists only in the job.
  co_return status.ok() && IsScheduledBackup(job) ? released : status;
}

Task<Status> BackupDriver::RunScheduled() {
  JobLease::Claim claim{.find = [this](const DirectoryImage& image) -> StatusOr<const JobRecord*> {
                          const JobRecord* job = image.Find(request_.resume_job);
                          if (job == nullptr)
                            return Error(Reason::kJobNotFound, "the backup job has ended");
                          return job;
                        },
                        .create = nullptr,
                        .resume_job = request_.resume_job};
  const Status acquired = co_await lease_->Acquire(std::move(claim));
  if (!acquired.ok()) co_return acquired;
  archive_ = lease_->state().archive;
  const Status ended = co_await Repeat();
  co_return ended;
}

Task<Status> BackupDriver::LoadBasis() {
  archive::ObjectStore* const store = operation_->store();
  const StatusOr<archive::Catalog> catalog =
      co_await archive::ReadCatalogFor(store, request_.keyspaces, Timestamp());
  if (!catalog.ok()) co_return catalog.status();
  if (catalog->marker.archive != archive_) {
    co_return Error(Reason::kBackupNotFound,
                    "the location now holds other backups: cancel the job");
  }
  CO_ASSIGN_OR_RETURN(const auto progress,
                      co_await archive::ReadProgressFiles(store, catalog->marker));
  CO_RETURN_IF_ERROR(co_await world_.cluster->Refresh(operation_.get()));
  BackupBasis basis(*catalog, request_.keyspaces, KnownAttempts(*world_.cluster->image(), archive_),
                    progress);
  if (request_.full) basis.EndChains();
  std::uint64_t budget = std::min(kRoundCheckBytes, world_.options.chunk_bytes);
  if (!checker_) {
    // A job that has become continuous has made its first check, perhaps on another node.
    const bool sampled =
        request_.quick || (request_.resume_job && lease_->state().every != Duration(0));
    budget = sampled ? budget * kFirstCheckRounds : UINT64_MAX;
  }
  checker_.emplace(store, catalog->marker, world_.cluster->RandomId());
  const std::vector<Timestamp> no_manifests;
  CO_ASSIGN_OR_RETURN(const auto problems,
                      co_await checker_->Check(basis.Chunks(), no_manifests, budget));
  damaged_.insert(problems.begin(), problems.end());
  basis.ForgetDamaged(damaged_);
  basis_ = std::move(basis);
  co_return absl::OkStatus();
}

Task<Status> BackupDriver::UpdateBasis() {
  if (basis_) {
    const StatusOr<archive::Marker> marker = co_await archive::ReadMarker(operation_->store());
    CO_ASSIGN_OR_RETURN(
        damaged_, co_await checker_->Check(basis_->Chunks(), basis_->Backups(), kRoundCheckBytes));
    if (marker.ok() && marker->archive == archive_ && damaged_.empty()) co_return absl::OkStatus();
    // A prune may have replaced the files.
    basis_.reset();
  }
  const Status loaded = co_await LoadBasis();
  co_return loaded;
}

Task<Status> BackupDriver::BackUp() {
  Status status;
  for (int attempts = 0; attempts < kBackupAttemptsMax; ++attempts) {
    CO_RETURN_IF_ERROR(co_await UpdateBasis());
    BackupAttempt attempt({.cluster = world_.cluster,
                           .uploader = world_.uploader,
                           .operation = operation_.get(),
                           .lease = lease_.get(),
                           .request = &request_,
                           .options = world_.options,
                           .archive = archive_,
                           .self = world_.self});
    status = co_await attempt.Run(&*basis_);
    if (status.ok()) break;
    basis_.reset();
    // A new timestamp helps if a keyspace was dropped, or a replica had not heard of the hold.
    const Reason reason = ReasonOf(status);
    if (reason != Reason::kKeyspaceNotFound && reason != Reason::kTimestampTooOld) break;
  }
  if (!status.ok()) co_return status;
  request_.full = false;
  lease_->state().timestamp = basis_->newest();
  lease_->state().hold = basis_->newest();
  operation_->progress().complete = true;
  operation_->Report();
  operation_->progress().complete = false;
  co_return status;
}

Task<Status> BackupDriver::Repeat() {
  ArchiveJob& state = lease_->state();
  for (Status last;;) {
    const Status renewed = co_await lease_->Renew();
    if (!renewed.ok()) co_return renewed;
    const Duration age = TimeBetween(state.timestamp, state.heartbeat);
    if (age > state.every + kFailingHoldMax) state.hold = Timestamp();
    if (last.ok()) lease_->job().step = "last backup at " + archive::DescribeTime(state.timestamp);
    const Duration pause =
        last.ok() ? state.every - age : std::min(state.every, kFailingRetryPeriodMax);
    const Status slept = co_await operation_->Sleep(pause);
    if (!slept.ok()) co_return slept;
    if (!state.hold) state.hold = state.heartbeat;
    last = co_await BackUp();
    if (last.ok() || !operation_->status().ok()) continue;
    lease_->job().step = fmt::format("failing: {}", MessageOf(last));
    operation_->Report(lease_->job().step);
  }
}

}  // namespace flotilla
