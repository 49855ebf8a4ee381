#include "node/backup/restore_driver.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <deque>
#include <utility>

#include "archive/catalog_reader.h"
#include "archive/run_merger.h"
#include "base/crc32c.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "node/backup/restore_default.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/locate.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr std::size_t kIngestionsInFlight = 4;
// For the other nodes to learn that `default` is hidden.
constexpr Duration kHidingTime = std::chrono::milliseconds(500);

RestoredLeases::Target LeaseTargetOf(const RestoreTarget& target,
                                     const KeyspaceDescriptor& filled) {
  return {.id = filled.id, .saved_space = target.policy.lease_space, .space = filled.lease_space};
}

}  // namespace

RestoreDriver::RestoreDriver(World world, std::shared_ptr<BackupOperation> operation,
                             RestoreRequest request)
    : world_(std::move(world)),
      operation_(std::move(operation)),
      request_(std::move(request)),
      lease_(std::make_shared<JobLease>(world_.cluster, operation_)),
      leases_(world_.cluster, operation_.get(), world_.leases) {}

std::vector<std::string> RestoreDriver::TargetNames() const {
  std::vector<std::string> names;
  for (const RestoreTarget& target : targets_) names.push_back(target.policy.name);
  return names;
}

Task<Status> RestoreDriver::Run() {
  Status status = co_await Plan();
  if (!status.ok()) co_return status;
  const std::shared_ptr<const DirectoryImage> before = world_.cluster->image();
  if (const JobRecord* ended = before->Find(request_.resume_job);
      ended != nullptr && Ended(*ended)) {
    if (ended->state != JobState::kDone) co_return Error(Reason::kCancelled, "the job has ended");
    operation_->progress().job = ended->id;
  } else {
    status = co_await Acquire();
    if (!status.ok()) co_return status;
    status = co_await IngestAll();
    if (status.ok()) status = co_await ProbeReplaced();
    if (status.ok()) status = co_await InstallLeases();
    StatusOr<Timestamp> now = Timestamp();
    if (status.ok()) now = co_await world_.cluster->TakeTimestamp(operation_.get());
    status.Update(now.status());
    if (!status.ok() && !operation_->status().ok()) status = operation_->status();
    JobRecord& job = lease_->job();
    DirectoryEditor::Change last_edit;
    if (status.ok()) {
      job.state = JobState::kDone;
      // Later backups cover the keyspaces from this time on.
      job.archive->heartbeat = std::max(job.archive->heartbeat, *now);
      job.step.clear();
      last_edit = [&](const DirectoryImage& image) {
        return lost_at_ ? ForgetLostRanges(image, targets_)
                        : PublishTargets(image, targets_, *job.archive, *now);
      };
    } else if (ReasonOf(status) == Reason::kKeyspaceExists) {
      job.state = JobState::kFailed;
      job.error = MessageOf(status);
      last_edit = [&](const DirectoryImage& image) {
        return RemoveTargets(image, *job.archive, job.archive->heartbeat);
      };
    } else {
      MarkJobStopped(job, MessageOf(status));
    }
    const Status released = co_await lease_->Release(std::move(last_edit));
    // A cancellation removes the keyspaces, which an ingestion may notice first.
    if (status.ok() || ReasonOf(released) == Reason::kCancelled) status = released;
  }
  if (status.ok() && request_.replace)
    status = co_await world_.cluster->AwaitReplacements(operation_.get());
  if (status.ok() && request_.lost) {
    status = co_await world_.cluster->Refresh(operation_.get());
    more_losses_ = status.ok() && NewestLoss(*world_.cluster->image(), request_.keyspace).ok();
  }
  operation_->progress().complete = status.ok() && !more_losses_;
  operation_->Report();
  co_return status;
}

Task<Status> RestoreDriver::Plan() {
  Status status = co_await world_.cluster->Refresh(operation_.get());
  const std::shared_ptr<const DirectoryImage> image = world_.cluster->image();
  status.Update(CheckBackupVersion(*image));
  if (!status.ok()) co_return status;
  archive::ObjectStore* const store = operation_->store();
  CO_ASSIGN_OR_RETURN(catalog_.marker, co_await archive::ReadMarker(store));
  std::vector<std::string> names;
  if (!request_.keyspace.empty()) names.push_back(request_.keyspace);
  // The location may have got newer backups since an interrupted restore chose the newest.
  Timestamp at = request_.timestamp;
  const std::string& target = request_.into.empty() ? request_.keyspace : request_.into;
  for (const auto& [id, job] : image->jobs()) {
    if (at || job.kind != JobKind::kRestore || (Ended(job) && id != request_.resume_job)) continue;
    if (job.archive->archive == catalog_.marker.archive &&
        static_cast<bool>(job.archive->lost_at) == request_.lost &&
        (target.empty() || job.archive->keyspaces ==
                               std::vector{request_.replace ? SuccessorName(target) : target})) {
      at = job.archive->timestamp;
    }
  }
  if (request_.lost) {
    if (const JobRecord* job = image->Find(request_.resume_job); job != nullptr && Ended(*job)) {
      operation_->progress().timestamp = at;
      co_return absl::OkStatus();
    }
    const Timestamp loss = NewestLoss(*image, request_.keyspace).value_or(Timestamp());
    CO_ASSIGN_OR_RETURN(catalog_, co_await archive::ReadCatalogFor(store, names, loss));
    // The last backups may be of an abandoned history, or from while the keyspace was dropped.
    if (ReasonOf(PlanFilling(*image).status()) == Reason::kBackupNotFound) {
      CO_ASSIGN_OR_RETURN(catalog_, co_await archive::ReadCatalog(store));
    }
    const StatusOr<Timestamp> before_loss = PlanFilling(*image);
    if (!before_loss.ok()) co_return before_loss.status();
    if (!at) at = *before_loss;
  }
  CO_ASSIGN_OR_RETURN(catalog_, co_await archive::ReadCatalogFor(store, names, at));
  const StatusOr<archive::RestoreSource> source = catalog_.Resolve(request_.keyspace, at);
  if (!source.ok()) co_return source.status();
  StatusOr<std::vector<RestoreTarget>> targets =
      TargetsOf(*source, request_.into, request_.ignore_placement);
  if (!targets.ok()) co_return targets.status();
  if (lost_at_) SelectLostRanges(*image, lost_at_, *targets);
  if (targets->empty()) {
    co_return Error(Reason::kBackupNotFound,
                    lost_at_ ? "the last backup before the recovery has no keyspace with a lost "
                               "range: choose one with --keyspace"
                             : "the backup has no keyspaces");
  }
  if (request_.replace) CO_RETURN_IF_ERROR(MakeSuccessors(*image, *targets));
  targets_ = *std::move(targets);
  timestamp_ = source->timestamp;
  operation_->progress().timestamp = timestamp_;
  if ((request_.replace || targets_.front().source.entry->key_metadata()) &&
      image->cluster_version() < kWholeBackupsVersion) {
    co_return Error(Reason::kVersionMismatch,
                    "this restore needs cluster version 14: upgrade all nodes, then run `kvctl "
                    "upgrade finalize`");
  }
  ReportNotices(*image, *source);
  status = co_await leases_.Load(source->leases, timestamp_);
  co_return status;
}

void RestoreDriver::ReportNotices(const DirectoryImage& image,
                                  const archive::RestoreSource& source) {
  for (const std::string& notice : source.notices) operation_->Report(notice);
  if (source.secured && (image.access() == nullptr || !image.access()->enabled())) {
    operation_->Report(
        "warning: the backup is from a cluster with authentication, and this one lets every client "
        "read the data: see `kvctl restore --users` and `kvctl auth enable`");
  }
  for (const RestoreTarget& restored : targets_) {
    if (!kv::HasRevisions(restored.policy.id) || restored.source.entry->key_metadata()) continue;
    operation_->Report(fmt::format(
        "keyspace {} is restored without its keys that had a lease: restart its clients afterwards",
        BaseName(restored.policy.name)));
  }
}

StatusOr<Timestamp> RestoreDriver::PlanFilling(const DirectoryImage& image) {
  if (!request_.into.empty() || request_.ignore_placement) {
    return Error(Reason::kBadRequest,
                 "--lost fills live keyspaces: leave out --into and --ignore-placement");
  }
  if (catalog_.marker.cluster != world_.cluster_id().value()) {
    return Error(Reason::kWrongCluster, "the location has backups of another cluster");
  }
  ASSIGN_OR_RETURN(lost_at_, NewestLoss(image, request_.keyspace));
  if (request_.timestamp >= lost_at_) {
    return Error(Reason::kBadRequest,
                 "at that time the ranges were already lost: choose one before " +
                     archive::DescribeTime(lost_at_));
  }
  const auto has_keyspace = [&](const archive::ManifestKeyspace& entry) {
    const auto is_in_entry = [&](const LostRange& range) {
      return range.lost_at == lost_at_ &&
             kv::KeyspaceOf(range.start).value() == entry.keyspace().id();
    };
    const KeyspaceDescriptor* const live = image.FindKeyspace(entry.keyspace().name());
    return live != nullptr && live->id.value() == entry.keyspace().id() &&
           !archive::HoldsLeases(entry) &&
           (request_.keyspace.empty() || live->name == request_.keyspace) &&
           std::ranges::any_of(image.recovery().lost, is_in_entry);
  };
  Timestamp newest;
  for (const auto& [timestamp, manifest] : catalog_.backups) {
    if (timestamp >= lost_at_) break;
    if (image.recovery().HasSkipped(timestamp)) continue;
    if (!manifest.ok() || std::ranges::any_of(manifest->keyspaces(), has_keyspace))
      newest = timestamp;
  }
  if (newest) return newest;
  return Error(Reason::kBackupNotFound, "the location has no backup from before the recovery at " +
                                            archive::DescribeTime(lost_at_) +
                                            " of a keyspace with a lost range");
}

StatusOr<const JobRecord*> RestoreDriver::FindJob(const DirectoryImage& image) const {
  const std::vector<std::string> names = TargetNames();
  for (const auto& [id, job] : image.jobs()) {
    if (job.kind != JobKind::kRestore || Ended(job)) continue;
    const ArchiveJob& other = *job.archive;
    if (std::ranges::find_first_of(names, other.keyspaces) == names.end()) continue;
    const bool same = other.archive == catalog_.marker.archive && other.timestamp == timestamp_ &&
                      other.keyspaces == names && other.lost_at == lost_at_ &&
                      job.keyspace == targets_.front().policy.id;
    if (!same) return JobIsBusy(job);
    return &job;
  }
  return nullptr;
}

Task<Status> RestoreDriver::Acquire() {
  // Everything that can refuse the restore is checked before the cluster's time is touched.
  const std::shared_ptr<const DirectoryImage> image = world_.cluster->image();
  const StatusOr<const JobRecord*> running = FindJob(*image);
  if (!running.ok()) co_return running.status();
  if (*running == nullptr && !lost_at_) {
    Status status = HideTargets(*image, targets_, world_.create_keyspace).status();
    if (status.ok() && NamesDefault(TargetNames())) {
      status = co_await CheckDefaultIsEmpty(world_.cluster, operation_.get());
    }
    if (!status.ok()) co_return status;
  }
  const Status raised = co_await world_.cluster->RaiseTime(operation_.get(), catalog_.newest);
  if (!raised.ok()) co_return raised;
  JobLease::Claim claim{
      .find = [this](const DirectoryImage& now) { return FindJob(now); },
      .create = [this](const DirectoryImage& now, Timestamp begun,
                       JobRecord& job) -> StatusOr<DirectoryEdit> {
        job.kind = JobKind::kRestore;
        job.keyspace = targets_.front().policy.id;
        job.reason = fmt::format("restore of {} from {}", fmt::join(TargetNames(), ", "),
                                 request_.location.url);
        job.archive = {.archive = catalog_.marker.archive,
                       .location = request_.location.url,
                       .keyspaces = TargetNames(),
                       .hold = lost_at_ ? lost_at_ : begun,
                       .timestamp = timestamp_,
                       .lost_at = lost_at_};
        if (lost_at_) return DirectoryEdit();
        job.archive->keeps_versions = now.cluster_version() >= kWholeBackupsVersion;
        return HideTargets(now, targets_, world_.create_keyspace);
      },
      .resume_job = request_.resume_job};
  const Status acquired = co_await lease_->Acquire(std::move(claim));
  co_return acquired;
}

Task<Status> RestoreDriver::PrepareDefault() {
  CO_RETURN_IF_ERROR(co_await operation_->Sleep(kHidingTime));
  CO_RETURN_IF_ERROR(co_await CheckDefaultIsEmpty(world_.cluster, operation_.get()));
  // Keys that were written and deleted until now must not count as restored.
  CO_RETURN_IF_ERROR(co_await lease_->Renew());
  ArchiveJob& state = lease_->state();
  state.hold = state.heartbeat;
  if (!state.keeps_versions) co_return absl::OkStatus();
  CO_ASSIGN_OR_RETURN(const bool unused,
                      co_await DefaultWasAlwaysEmpty(world_.cluster, operation_.get(), state.hold));
  state.keeps_default_versions = unused;
  if (!unused)
    operation_->Report(
        "keyspace default has had keys, so the restored ones get new versions; --replace would "
        "keep them");
  co_return absl::OkStatus();
}

bool RestoreDriver::IsSideCopy() const {
  return !request_.into.empty() && request_.into != request_.keyspace &&
         catalog_.marker.cluster == world_.cluster_id().value();
}

void RestoreDriver::Adapt(const Pass& pass, kv::BlockRow& row) {
  const std::optional<LeaseId> lease =
      KeepsLeasesIn(pass.keyspace) ? leases_.LeaseOf(pass.source, row) : LeaseId();
  if (!lease) ++keys_of_ended_leases_;
  row.deleted = !lease;
  row.keeps_version = lease_->state().KeepsVersionsIn(pass.keyspace);
  if (!kv::HasRevisions(pass.keyspace)) {
    row.metadata = {};
    // Without their versions, the contenders for a lock would be in another order. Two bytes end an
    // encoded key.
    const LeaseId named =
        lease && *lease ? LeaseInContenderKey(row.key.substr(0, row.key.size() - 2)) : LeaseId();
    if (named && named == lease && !row.keeps_version) row.deleted = true;
  } else if (!row.keeps_version && targets_.front().source.entry->key_metadata()) {
    row.metadata.created = row.metadata.CreatedOr(row.timestamp);
  }
  row.metadata.lease = pass.leases.Translate(lease.value_or(LeaseId())).value();
}

Task<Status> RestoreDriver::ProbeReplaced() {
  for (const RestoreTarget& target : targets_) {
    if (!target.replaces) continue;
    CO_RETURN_IF_ERROR(co_await world_.cluster->ProbeShardsToReplace(operation_.get(),
                                                                     BaseName(target.policy.name)));
  }
  co_return absl::OkStatus();
}

Task<Status> RestoreDriver::InstallLeases() {
  if (keys_of_ended_leases_ > 0) {
    operation_->Report(
        fmt::format("keys that are left out because their leases had ended by the next backup: {}",
                    keys_of_ended_leases_));
  }
  // The holder of a lease that has ended here must not renew it, because its other keys are gone.
  RestoredLeases::Options options{.grant = !lost_at_ && !IsSideCopy(),
                                  .all = !lost_at_ && request_.keyspace.empty()};
  const std::shared_ptr<const DirectoryImage> image = world_.cluster->image();
  for (const RestoreTarget& target : targets_) {
    const KeyspaceDescriptor* const keyspace = image->FindKeyspace(target.policy.name);
    if (keyspace != nullptr && KeepsLeasesIn(keyspace->id))
      options.keyspaces[target.policy.id] = LeaseTargetOf(target, *keyspace);
  }
  return leases_.Install(std::move(options));
}

Task<Status> RestoreDriver::IngestAll() {
  ArchiveJob& state = lease_->state();
  lease_->job().step = "restoring";
  Status status;
  if (state.plan == 0 && !lost_at_ && NamesDefault(state.keyspaces)) {
    CO_RETURN_IF_ERROR(co_await PrepareDefault());
  }
  // This node's copy of the directory may still lack the edit that created the keyspaces.
  status = co_await world_.cluster->Refresh(operation_.get());
  if (!status.ok()) co_return status;
  std::vector<Pass> passes;
  std::uint32_t plan = 0;
  std::vector<std::uint64_t> bytes_before = {0};
  const std::shared_ptr<const DirectoryImage> image = world_.cluster->image();
  for (const RestoreTarget& target : targets_) {
    const auto groups =
        archive::DivideIntoPasses(target.source.runs, world_.options.merge_memory_bytes);
    const KeyspaceDescriptor* const found = image->FindKeyspace(target.policy.name);
    if (found == nullptr || (lost_at_ && found->id != target.policy.id)) {
      co_return Error(
          Reason::kKeyspaceNotFound,
          fmt::format("keyspace {} was dropped during the restore", target.policy.name));
    }
    const kv::KeyspaceId keyspace = found->id;
    const std::vector<LostRange> whole = {
        {kv::KeyspaceStart(keyspace), kv::KeyspaceEnd(keyspace), {}}};
    for (const LostRange& range : lost_at_ ? target.lost : whole) {
      for (const std::vector<const archive::Run*>& runs : groups) {
        passes.push_back({.keyspace = keyspace,
                          .runs = runs,
                          .oldest = &runs == &groups.back(),
                          .start = range.start,
                          .end = range.end,
                          .source = target.policy.id,
                          .leases = LeaseTargetOf(target, *found)});
        bytes_before.push_back(bytes_before.back());
        for (const archive::Run* run : runs) {
          plan = ExtendCrc32c(plan, fmt::format("{} {}", passes.size(), run->chunks(0).name()));
          for (const archive::Chunk& chunk : run->chunks())
            bytes_before.back() += chunk.raw_bytes();
        }
      }
    }
  }
  // A prune changes the passes. Starting again is safe, because every row so far is final.
  if (std::exchange(state.plan, plan | 1) != (plan | 1)) {
    state.pass = 0;
    state.key.clear();
  }
  operation_->progress().total = bytes_before.back();
  operation_->Report(state.pass > 0 || !state.key.empty() ? "resuming the interrupted restore to " +
                                                                archive::DescribeTime(timestamp_)
                                                          : "");
  status = co_await lease_->Renew();
  while (status.ok() && state.pass < passes.size()) {
    operation_->progress().done = bytes_before[state.pass];
    status = co_await IngestPass(passes[state.pass]);
    if (!status.ok()) break;
    ++state.pass;
    state.key.clear();
  }
  co_return status;
}

Task<Status> RestoreDriver::IngestPass(Pass pass) {
  BackupProgress& progress = operation_->progress();
  const std::uint64_t done_before = progress.done;
  const std::string prefix = kv::KeyspaceStart(pass.keyspace);
  const std::size_t block_bytes =
      std::min<std::uint64_t>(world_.options.chunk_bytes, kv::kRowBlockBytes);
  archive::RunMerger merger(operation_->store(), pass.runs, timestamp_,
                            std::max(lease_->state().key, pass.start.substr(prefix.size())));
  bool past_end = false;
  const auto done = [&] { return past_end || merger.done(); };
  // Each with its last key, in key order.
  std::deque<std::pair<archive::Pending<Status>, std::string>> in_flight;
  Block block;
  std::string shard_end;
  const auto send = [&] {
    if (block.rows.empty()) return;
    std::string last = block.last.substr(prefix.size());
    progress.bytes += block.rows.size();
    progress.done = done_before + merger.bytes_passed();
    in_flight.emplace_back(
        archive::StartTask(world_.cluster->scope(), Ingest(std::exchange(block, {}))),
        std::move(last));
  };
  Status status;
  std::string key = prefix;
  while (!in_flight.empty() || (status.ok() && !done())) {
    if (!status.ok() || done() || in_flight.size() >= kIngestionsInFlight) {
      const Status ingested = co_await in_flight.front().first.Get();
      status.Update(ingested);
      if (status.ok()) lease_->state().key = std::move(in_flight.front().second);
      in_flight.pop_front();
      operation_->Report();
      continue;
    }
    status = co_await merger.Load();
    for (kv::BlockRow row;
         status.ok() && in_flight.size() < kIngestionsInFlight && merger.Next(row);) {
      key.replace(prefix.size(), std::string::npos, row.key);
      past_end = key >= pass.end;
      if (past_end) break;
      if (!row.deleted) Adapt(pass, row);
      if (pass.oldest && !row.ExistsAt(MillisecondsOf(timestamp_))) continue;
      if (block.rows.size() >= block_bytes || key >= shard_end) send();
      if (block.rows.empty()) {
        const std::shared_ptr<const DirectoryImage> image = world_.cluster->image();
        const ShardDescriptor* const shard = image->Locate(key);
        shard_end = shard != nullptr ? shard->end : std::string(kv::kKeysEnd);
        block.first = key;
      }
      kv::AppendBlockRow(block.rows, row);
      block.last = key;
      ++progress.rows;
    }
    if (status.ok() && done()) send();
  }
  co_return status;
}

Task<Status> RestoreDriver::Ingest(Block block) {
  block.rows = kv::CompressBlock(block.rows);
  const auto make_call = [&] {
    const kv::TxnIngest step{
        .last = block.last, .valid_until_ms = lease_->valid_until_ms(), .block = block.rows};
    const kv::TxnId since(lease_->state().hold.value());
    return GatewayCall(
        WriteCall{Bytes(kv::EncodeTxnCommand({.key = block.first, .txn = since, .step = step}))});
  };
  for (;;) {
    const GatewayAnswer answer = co_await world_.cluster->Call(operation_.get(), make_call);
    if (ReasonOf(answer.status) == Reason::kTxnAborted) {
      co_return Error(Reason::kBackupDamaged, "the backup has a malformed key");
    }
    if (!answer.status.ok()) co_return answer.status;
    // The shard was split, and has taken only its own part.
    const auto& rest = std::get<kv::WriteResult>(answer.result).obstacle;
    if (!rest) co_return absl::OkStatus();
    block.first = rest->key;
  }
}

}  // namespace flotilla
