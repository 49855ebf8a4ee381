#include "node/backup/backup_attempt.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <memory>

#include "archive/run_merger.h"
#include "base/planted.h"
#include "base/task_status.h"
#include "kv/format/key_codec.h"
#include "node/backup/deletion_finder.h"
#include "node/backup/lineage.h"
#include "shard/api/leases.h"
#include "shard/directory/keyspace_lifecycle.h"

namespace flotilla {
namespace {

constexpr std::size_t kBackupWorkersPerNode = 2;
constexpr std::size_t kBackupWorkersMax = 16;
constexpr Duration kProgressFilePeriod = std::chrono::seconds(2);
// A throttled backup makes chunks of a quarter of a second's bytes, but not smaller than this.
constexpr std::uint64_t kThrottledChunkBytesMin = 64 << 10;

bool IsBackedUp(const KeyspaceDescriptor& keyspace, const std::vector<std::string>& names) {
  return !keyspace.dropping && !keyspace.restoring && keyspace.name != kLeaseKeyspaceName &&
         (names.empty() || std::ranges::contains(names, keyspace.name));
}

static_assert(kLeaseKeyspaceName == archive::kLeasesEntry);

bool IsIncremental(const archive::ManifestKeyspace& entry) {
  return entry.parent() != 0 && !archive::HoldsLeases(entry);
}

void AddGaps(const DirectoryImage& image, archive::Manifest& manifest) {
  for (const TimestampGap& gap : image.recovery().gaps) {
    const auto covers = [&](const archive::ManifestKeyspace& entry) {
      return entry.restorable_from() < gap.end.value();
    };
    if (std::ranges::none_of(manifest.keyspaces(), covers)) continue;
    internal::RecoveryRow::Gap& added = *manifest.add_gaps();
    added.set_start_timestamp(gap.start.value());
    added.set_end_timestamp(gap.end.value());
  }
}

void AddUnfilledLosses(const DirectoryImage& image, std::set<Timestamp>& losses) {
  for (const LostRange& range : image.recovery().lost) {
    if (image.Find(kv::KeyspaceOf(range.start)) != nullptr) losses.insert(range.lost_at);
  }
}

}  // namespace

Task<Status> BackupAttempt::Run(BackupBasis* basis) {
  Status status = co_await Plan(basis);
  if (!status.ok()) co_return status;
  RecordAttempt(timestamp_, world_.lease->state());
  status = co_await world_.lease->Renew();
  if (status.ok()) status = co_await ExportAll();
  for (archive::ManifestKeyspace& entry : *manifest_.mutable_keyspaces()) {
    if (!status.ok() || !entry.deletions_missing()) continue;
    if (!Planted(Plant::kBackupGapIgnored)) status = co_await FindDeletions(&entry);
    entry.set_restorable_from(timestamp_.value());
    entry.clear_deletions_missing();
  }
  AddGaps(*world_.cluster->image(), manifest_);
  manifest_.set_has_all_names(
      basis->HasAllNames(manifest_) &&
      std::ranges::any_of(manifest_.keyspaces(), &archive::ManifestKeyspace::key_metadata));
  if (status.ok()) status = co_await Finish(basis);
  co_return status;
}

Task<Status> BackupAttempt::Plan(BackupBasis* basis) {
  ClusterAccess& cluster = *world_.cluster;
  // The keyspaces are those at the timestamp if they are the same before and after it.
  std::shared_ptr<const DirectoryImage> image;
  for (std::shared_ptr<const DirectoryImage> before;
       !image || !HaveSameLifecycles(*image, *before) || HasPendingReplacement(*image);) {
    if (image) CO_RETURN_IF_ERROR(co_await cluster.AwaitReplacements(world_.operation));
    before = cluster.image();
    const StatusOr<Timestamp> now = co_await cluster.TakeTimestamp(world_.operation);
    if (!now.ok()) co_return now.status();
    timestamp_ = *now;
    const Status refreshed = co_await cluster.Refresh(world_.operation);
    if (!refreshed.ok()) co_return refreshed;
    image = cluster.image();
    AddUnfilledLosses(*before, losses_);
    AddUnfilledLosses(*image, losses_);
  }
  const Timestamp latest =
      basis->progress().empty() ? basis->newest() : Timestamp(basis->progress().back().timestamp());
  if (timestamp_ <= latest) {
    co_return Error(Reason::kWrongCluster,
                    "the location has a backup from after this cluster's time, so the cluster was "
                    "set back or is a copy: choose a new location");
  }
  for (const std::string& name : world_.request->keyspaces) {
    const KeyspaceDescriptor* keyspace = image->FindKeyspace(name);
    if (keyspace != nullptr && IsBackedUp(*keyspace, {})) continue;
    co_return Error(Reason::kKeyspaceNotFound,
                    fmt::format("there is no keyspace {}: see `kvctl keyspace list`", name));
  }
  if (!Planted(Plant::kRecoveryKeepsBackupChain))
    basis->ForgetBefore(image->recovery().recovered_at);
  progress_basis_ = basis->progress_checksum();
  manifest_.set_archive_id(world_.archive);
  manifest_.set_timestamp(timestamp_.value());
  manifest_.set_selective(!world_.request->keyspaces.empty());
  unsaved_ = manifest_;
  if (image->access() != nullptr && !manifest_.selective()) {
    *manifest_.mutable_access() = *image->access();
    manifest_.mutable_access()->clear_token_key();
  } else if (image->access() != nullptr && image->access()->enabled()) {
    manifest_.mutable_access()->set_enabled(true);
  }
  const std::uint64_t rate = world_.request->bytes_per_second;
  for (const auto& [id, keyspace] : image->keyspaces()) {
    const bool of_leases =
        keyspace.name == kLeaseKeyspaceName && image->cluster_version() >= kWholeBackupsVersion;
    if (!of_leases && !IsBackedUp(keyspace, world_.request->keyspaces)) continue;
    KeyspaceBackupPlan plan = PlanKeyspaceBackup(*image, keyspace, *basis, timestamp_);
    if (!plan.notice.empty()) world_.operation->Report(plan.notice);
    for (kv::ExportRequest& request : plan.spans) {
      request.throttled = rate != 0;
      request.page_bytes =
          std::min(world_.options.chunk_bytes,
                   rate == 0 ? UINT64_MAX : std::max(rate / 4, kThrottledChunkBytesMin));
      spans_.push_back({.keyspace = manifest_.keyspaces_size(), .request = std::move(request)});
    }
    archive::ManifestKeyspace& unsaved = *unsaved_.add_keyspaces();
    *unsaved.mutable_keyspace() = plan.entry.keyspace();
    unsaved.set_parent(plan.entry.parent());
    unsaved.set_key_metadata(plan.entry.key_metadata());
    unsaved.add_runs();
    plan.entry.add_runs();
    *manifest_.add_keyspaces() = std::move(plan.entry);
  }
  BackupProgress& progress = world_.operation->progress();
  progress = {.job = progress.job,
              .timestamp = timestamp_,
              .total = spans_.size(),
              .incremental = std::ranges::any_of(manifest_.keyspaces(), IsIncremental)};
  world_.operation->Report(basis->progress().empty() ? "" : "resuming an interrupted backup");
  co_return absl::OkStatus();
}

Task<Status> BackupAttempt::ExportAll() {
  progress_saved_ = world_.cluster->Now();
  const std::size_t nodes = std::max<std::size_t>(world_.cluster->image()->nodes().size(), 1);
  std::vector<archive::Pending<Status>> workers;
  while (workers.size() < std::min(nodes * kBackupWorkersPerNode, kBackupWorkersMax)) {
    workers.push_back(archive::StartTask(world_.cluster->scope(), Work()));
  }
  for (const archive::Pending<Status>& worker : workers) {
    const Status ended = co_await worker.Get();
    failure_.Update(ended);
  }
  for (archive::ManifestKeyspace& entry : *manifest_.mutable_keyspaces()) {
    SortRun(*entry.mutable_runs()->rbegin());
  }
  if (!failure_.ok()) {
    const Status saved = co_await SaveProgress();
    saved.IgnoreError();
  }
  co_return failure_;
}

Task<Status> BackupAttempt::Work() {
  while (failure_.ok() && !spans_.empty()) {
    Span span = std::move(spans_.front());
    spans_.pop_front();
    const Status exported = co_await ExportSpan(std::move(span));
    failure_.Update(exported);
    ++world_.operation->progress().done;
  }
  co_return failure_;
}

Task<Status> BackupAttempt::ExportSpan(Span span) {
  archive::ManifestKeyspace& entry = *manifest_.mutable_keyspaces(span.keyspace);
  archive::ManifestKeyspace& unsaved = *unsaved_.mutable_keyspaces(span.keyspace);
  kv::ExportRequest& request = span.request;
  const std::shared_ptr<const DirectoryImage> image = world_.cluster->image();
  const ShardDescriptor* const shard = image->Locate(request.start);
  NodeId node;
  if (shard != nullptr && !shard->voters.empty()) {
    node = *std::next(shard->voters.begin(), shard->group.value() % shard->voters.size());
  }
  // Progress counts only whole keys, so that runs stay ordered by time within each key.
  std::string first_key = request.start;
  archive::Run chunks;
  while (request.start < request.end && failure_.ok()) {
    const auto uploaded = co_await UploadPage(request, &node);
    if (!uploaded.ok()) co_return uploaded.status();
    const kv::ExportPage& page = uploaded->first.page;
    if (page.rows > 0) {
      archive::Chunk& chunk = *chunks.add_chunks();
      chunk.set_name(uploaded->second);
      chunk.set_bytes(uploaded->first.bytes);
      chunk.set_crc32c(uploaded->first.crc32c);
      chunk.set_raw_bytes(page.raw_bytes);
      chunk.set_rows(page.rows);
      // The start of a page within a key has that key's version suffix.
      const std::size_t suffix = request.start == first_key ? 0 : kv::kTimestampBytes;
      chunk.set_start(request.start.substr(kv::kKeyspaceBytes,
                                           request.start.size() - kv::kKeyspaceBytes - suffix));
    }
    if (request.since && page.complete_since > request.since) {
      entry.set_deletions_missing(true);
      unsaved.set_deletions_missing(true);
    }
    entry.set_restorable_from(std::max(entry.restorable_from(), page.complete_since.value()));
    unsaved.set_restorable_from(entry.restorable_from());
    request.start = page.resume;
    if (!page.splits_key) {
      entry.mutable_runs()->rbegin()->MergeFrom(chunks);
      unsaved.mutable_runs(0)->MergeFrom(chunks);
      chunks.Clear();
      internal::ManifestSpan& covered = *unsaved.add_covered();
      covered.set_start(std::exchange(first_key, page.resume));
      covered.set_end(page.resume);
    }
    BackupProgress& progress = world_.operation->progress();
    if (!archive::HoldsLeases(entry)) progress.rows += page.rows;
    progress.bytes += page.raw_bytes;
    progress.stored_bytes += uploaded->first.bytes;
    world_.operation->Report();
    Status status;
    if (world_.cluster->Now() >= progress_saved_ + kProgressFilePeriod) {
      status = co_await SaveProgress();
    }
    if (status.ok()) status = co_await Throttle(page.raw_bytes);
    if (!status.ok()) co_return status;
  }
  co_return absl::OkStatus();
}

Task<StatusOr<std::pair<UploadedChunk, std::string>>> BackupAttempt::UploadPage(
    kv::ExportRequest request, NodeId* node) {
  for (ClusterAccess::Retries retries = world_.cluster->BeginRetries();;) {
    std::string name = NextChunkName();
    const NodeId remote = *node == world_.self ? NodeId() : *node;
    StatusOr<UploadedChunk> chunk =
        co_await world_.uploader->Upload(world_.operation, remote, request, name);
    if (chunk.ok()) {
      *node = chunk->leader;
      co_return std::pair(*std::move(chunk), std::move(name));
    }
    // This node can do it through the shard's leader, whatever keeps the other one from it.
    *node = world_.self;
    if (remote && world_.operation->status().ok()) continue;
    const Status again =
        co_await world_.cluster->BackOff(world_.operation, chunk.status(), &retries);
    if (!again.ok()) co_return again;
  }
}

Task<Status> BackupAttempt::Throttle(std::uint64_t bytes) {
  const std::uint64_t rate = world_.request->bytes_per_second;
  if (rate == 0) co_return world_.operation->status();
  const MonoTime now = world_.cluster->Now();
  // The time that the page took counts, but pauses save up no more than a quarter of a second.
  const auto limit = TokenBucket::Rate::WithBurstOf(std::chrono::milliseconds(250), rate);
  exported_.Charge(limit, now, bytes);
  const Status slept = co_await world_.operation->Sleep(exported_.Delay(limit, now));
  co_return slept;
}

Task<Status> BackupAttempt::SaveProgress() {
  progress_saved_ = world_.cluster->Now();
  archive::Manifest file = unsaved_;
  file.clear_keyspaces();
  for (archive::ManifestKeyspace& entry : *unsaved_.mutable_keyspaces()) {
    if (entry.covered().empty()) continue;
    *file.add_keyspaces() = entry;
    entry.clear_covered();
    entry.mutable_runs(0)->Clear();
  }
  if (file.keyspaces().empty()) co_return absl::OkStatus();
  const Status saved = co_await archive::PutObject(
      world_.operation->store(),
      archive::ProgressName(timestamp_, progress_files_++, progress_basis_),
      archive::EncodeManifest(file));
  co_return saved;
}

Task<Status> BackupAttempt::FindDeletions(archive::ManifestKeyspace* entry) {
  const std::vector<std::string> names = {entry->keyspace().name()};
  const StatusOr<archive::Catalog> catalog = co_await archive::ReadCatalogFor(
      world_.operation->store(), names, Timestamp(entry->parent()));
  if (!catalog.ok()) co_return catalog.status();
  const StatusOr<std::vector<const archive::Run*>> runs = catalog->RunsOf(*entry);
  if (!runs.ok()) co_return runs.status();
  for (auto& pass : archive::DivideIntoPasses(*runs, world_.options.merge_memory_bytes)) {
    DeletionFinder finder(world_.cluster, world_.operation, *entry, timestamp_);
    const auto next_name = [this](std::string_view /*contents*/) { return NextChunkName(); };
    StatusOr<archive::Run> deletions = co_await finder.Run(std::move(pass), next_name);
    if (!deletions.ok()) co_return deletions.status();
    for (const archive::Chunk& chunk : deletions->chunks()) {
      if (!archive::HoldsLeases(*entry)) world_.operation->progress().rows += chunk.rows();
    }
    *entry->add_runs() = *std::move(deletions);
  }
  co_return absl::OkStatus();
}

Task<Status> BackupAttempt::Finish(BackupBasis* basis) {
  archive::ObjectStore* const store = world_.operation->store();
  std::string manifest = archive::EncodeManifest(manifest_);
  if (manifest.size() > archive::kObjectBytesMax) {
    co_return Error(Reason::kBatchTooLarge,
                    "the backup has too many chunks: back up fewer keyspaces to one location");
  }
  const Status refreshed = co_await world_.cluster->Refresh(world_.operation);
  if (!refreshed.ok()) co_return refreshed;
  if (world_.cluster->image()->recovery().recovered_at > timestamp_) {
    co_return Error(Reason::kTimestampTooOld, "`kvctl recover` has run during the backup");
  }
  // Only `default` can be restored while a backup reads it.
  const KeyspaceDescriptor first = *world_.cluster->image()->FindDefault();
  if ((first.restoring || first.restored_at >= timestamp_) &&
      archive::FindEntry(manifest_, first.name) != nullptr) {
    co_return Error(Reason::kTimestampTooOld, "a restore into `default` has run during the backup");
  }
  for (const Timestamp loss : losses_) {
    CO_RETURN_IF_ERROR(co_await archive::PutObject(store, archive::LossName(loss), "lost\n"));
  }
  CO_RETURN_IF_ERROR(
      co_await archive::PutObject(store, archive::ManifestName(timestamp_), std::move(manifest)));
  // The backup is complete, and files that stay do no harm.
  const bool has_progress = progress_files_ > 0 || !basis->progress().empty();
  const Status cleaned = co_await CleanUp(has_progress);
  cleaned.IgnoreError();
  basis->Add(manifest_);
  co_return absl::OkStatus();
}

Task<Status> BackupAttempt::CleanUp(bool has_progress_files) {
  archive::ObjectStore* const store = world_.operation->store();
  std::vector<std::string> folders;
  if (has_progress_files) folders.emplace_back(archive::kProgressFolder);
  // A selective backup may lack the keyspace that was filled.
  if (world_.cluster->image()->recovery().recovered_at && !manifest_.selective()) {
    folders.emplace_back(archive::kLossFolder);
  }
  std::vector<std::string> names;
  for (const std::string& folder : folders) {
    CO_ASSIGN_OR_RETURN(const auto files, co_await archive::ListObjects(store, folder));
    for (const archive::ObjectInfo& file : files) {
      const std::optional<Timestamp> time = archive::TimestampInName(file.name);
      if (time && *time <= timestamp_ && !losses_.contains(*time)) names.push_back(file.name);
    }
  }
  const Status deleted = co_await archive::DeleteObjects(store, std::move(names));
  co_return deleted;
}

}  // namespace flotilla
