#include "node/backup/backup_host.h"

#include <fmt/format.h>

#include <algorithm>

#include "node/backup/restore_default.h"
#include "node/backup/restore_users.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

constexpr std::size_t kBackupOperationsMax = 32;

bool IsOpenArchiveJob(const JobRecord& job) { return job.archive && !Ended(job); }

// What becomes of a job whose owner has gone.
JobRecord WithoutOwner(JobRecord job) {
  job.archive->owner = 0;
  MarkJobStopped(job, "interrupted");
  return job;
}

}  // namespace

BackupHost::BackupHost(const Options& options, World world)
    : options_(options),
      world_(std::move(world)),
      strand_(world_.executor->NewBlockingStrand("backup")),
      scope_(strand_.get()),
      cluster_({.client = world_.client,
                .scope = &scope_,
                .admin = world_.admin,
                .directory = world_.directory},
               world_.seed),
      uploader_(&cluster_, world_.calls, world_.open_store) {}

Backups::Interrupt BackupHost::Create(BackupRequest request, BackupObserver observer) {
  const BackupLocation location = request.location;
  return Start(location, std::move(observer),
               [this, request = std::move(request)](OperationPtr operation) {
                 return RunBackup(std::move(operation), request, /*scheduled=*/false);
               });
}

Backups::Interrupt BackupHost::Restore(RestoreRequest request, BackupObserver observer) {
  const BackupLocation location = request.location;
  return Start(location, std::move(observer),
               [this, request = std::move(request)](OperationPtr operation) {
                 return RunRestore(std::move(operation), request);
               });
}

Backups::Interrupt BackupHost::Start(const BackupLocation& location, BackupObserver observer,
                                     Work work) {
  StatusOr<std::shared_ptr<archive::ObjectStore>> store = location.client_store;
  if (!location.client_store && !location.url.empty()) {
    store = world_.open_store({.url = location.url, .credentials = location.credentials});
  }
  const auto operation = std::make_shared<BackupOperation>(location, store.value_or(nullptr),
                                                           std::move(observer.on_progress));
  strand_->Post([this, operation, refusal = store.status(), work = std::move(work),
                 on_end = std::move(observer.on_end)]() mutable {
    if (scope_.stopping()) refusal = StoppingError();
    if (operations_.size() >= kBackupOperationsMax) {
      refusal.Update(Error(Reason::kOverloaded, "the node runs too many backups and restores"));
    }
    if (!refusal.ok()) return on_end(refusal);
    operations_.emplace(next_operation_, operation);
    active_ = true;
    scope_.Spawn(RunAndEnd(next_operation_++, operation, std::move(work), std::move(on_end)));
  });
  return [weak = std::weak_ptr(operation)] {
    if (const auto running = weak.lock()) running->Abort(Error(Reason::kCancelled, "interrupted"));
  };
}

Task<> BackupHost::RunAndEnd(std::uint64_t number, OperationPtr operation, Work work,
                             std::function<void(const Status&)> on_end) {
  Status status = co_await work(operation);
  if (!status.ok() && !operation->status().ok()) status = operation->status();
  operation->Abort(Error(Reason::kCancelled, "the operation has ended"));
  operations_.erase(number);
  on_end(status);
}

Task<Status> BackupHost::RunBackup(OperationPtr operation, BackupRequest request, bool scheduled) {
  BackupDriver driver({.cluster = &cluster_,
                       .uploader = &uploader_,
                       .options = options_,
                       .self = world_.client->self(),
                       .cluster_id = world_.cluster_id},
                      std::move(operation), std::move(request));
  Task<Status> run = scheduled ? driver.RunScheduled() : driver.RunForClient();
  const Status status = co_await std::move(run);
  co_return status;
}

Task<Status> BackupHost::RunRestore(OperationPtr operation, RestoreRequest request) {
  if (request.users) {
    const Status status = co_await RestoreUsers(&cluster_, operation.get(), std::move(request));
    co_return status;
  }
  for (;; request.resume_job = JobId()) {
    RestoreDriver driver({.cluster = &cluster_,
                          .leases = world_.leases(),
                          .create_keyspace = world_.create_keyspace,
                          .options = options_,
                          .cluster_id = world_.cluster_id},
                         operation, request);
    const Status status = co_await driver.Run();
    if (!driver.more_losses()) co_return status;
  }
}

void BackupHost::OnDirectoryChange() {
  if (active_) strand_->Post([this] { cluster_.editor().OnChange(); });
}

void BackupHost::Poll() {
  const std::shared_ptr<const DirectoryImage> image = world_.directory->image();
  const auto is_open = [](const auto& one) { return IsOpenArchiveJob(one.second); };
  if (active_ || (world_.leads_directory() && std::ranges::any_of(image->jobs(), is_open))) {
    strand_->Post([this] { Supervise(); });
  }
}

void BackupHost::Stop(Closure done) {
  strand_->Post([this, done = std::move(done)]() mutable {
    scope_.Stop(std::move(done));
    for (const auto& [number, operation] : operations_) operation->Abort(StoppingError());
    uploader_.Stop();
    cluster_.editor().Stop();
  });
}

void BackupHost::Supervise() {
  active_ = !operations_.empty();
  if (scope_.stopping() || !world_.leads_directory()) {
    for (const auto& [job, interrupt] : tended_) interrupt();
    silences_.clear();
    return;
  }
  const std::shared_ptr<const DirectoryImage> image = cluster_.image();
  std::map<JobId, Silence> silences;
  for (const auto& [id, job] : image->jobs()) {
    if (!IsOpenArchiveJob(job)) continue;
    Silence& silence = silences[id] = silences_[id];
    if (std::exchange(silence.heartbeat, job.archive->heartbeat) != job.archive->heartbeat) {
      silence.since = cluster_.Now();
    }
    const auto rewrite = [this](JobRecord changed) {
      Tend(changed.id, {}, [this, changed](OperationPtr operation) {
        return Rewrite(std::move(operation), changed);
      });
    };
    if (job.state == JobState::kCancelling && job.kind == JobKind::kRestore) {
      Tend(id, {}, [this, cancelling = job](const OperationPtr& operation) {
        return RollBackRestore(&cluster_, operation.get(), cancelling);
      });
    } else if (job.state == JobState::kCancelling) {
      JobRecord cancelled = job;
      cancelled.state = JobState::kCancelled;
      cancelled.step.clear();
      rewrite(std::move(cancelled));
    } else if (IsScheduledBackup(job)) {
      RunSchedule(job);
    } else if (job.archive->owner != 0 && cluster_.Now() - silence.since > kJobLeaseTime) {
      rewrite(WithoutOwner(job));
    }
  }
  silences_ = std::move(silences);
}

void BackupHost::RunSchedule(const JobRecord& job) {
  if (tended_.contains(job.id)) return;
  const BackupRequest request{.location = {.url = job.archive->location},
                              .keyspaces = job.archive->keyspaces,
                              .bytes_per_second = job.archive->rate,
                              .every = job.archive->every,
                              .resume_job = job.id};
  const Status opened =
      world_.open_store({.url = request.location.url, .credentials = {}}).status();
  if (opened.ok()) {
    Tend(job.id, request.location, [this, request](OperationPtr operation) {
      return RunBackup(std::move(operation), request, /*scheduled=*/true);
    });
    return;
  }
  JobRecord failing = job;
  failing.archive->hold = Timestamp();
  failing.step =
      fmt::format("failing on node {}: {}", world_.client->self().value(), MessageOf(opened));
  if (failing == job) return;
  Tend(job.id, {},
       [this, failing](OperationPtr operation) { return Rewrite(std::move(operation), failing); });
}

void BackupHost::Tend(JobId job, const BackupLocation& location, Work work) {
  if (tended_.contains(job)) return;
  const auto on_progress = [this, job](const BackupProgress& progress) {
    if (!progress.notice.empty())
      world_.logger->warn("backup job {}: {}", job.value(), progress.notice);
  };
  const auto on_end = [this, job](const Status&) { tended_.erase(job); };
  tended_[job] = Start(location, {.on_progress = on_progress, .on_end = on_end}, std::move(work));
}

Task<Status> BackupHost::Rewrite(OperationPtr operation, JobRecord job) {
  const auto rewrite = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    const JobRecord* stored = image.Find(job.id);
    if (stored == nullptr || stored->archive->heartbeat != job.archive->heartbeat)
      return DirectoryEdit();
    return UpdateJob(image, job, std::max(image.version(), job.updated));
  };
  const Status written = co_await cluster_.Edit(operation.get(), rewrite);
  co_return written;
}

}  // namespace flotilla
