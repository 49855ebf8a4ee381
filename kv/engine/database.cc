#include "kv/engine/database.h"

#include <fmt/format.h>
#include <rocksdb/convenience.h>
#include <rocksdb/file_system.h>
#include <rocksdb/snapshot.h>

#include <algorithm>
#include <map>
#include <optional>
#include <utility>

#include "base/timer_slack.h"
#include "kv/engine/damage.h"
#include "kv/engine/engine_log.h"
#include "kv/engine/engine_version.h"
#include "kv/engine/family_options.h"
#include "kv/engine/full_disk.h"
#include "kv/engine/inline_env.h"
#include "kv/engine/lean_env.h"
#include "kv/engine/shortage_guard.h"
#include "kv/engine/table_profile.h"
#include "kv/engine/version_counts.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

constexpr int kFlushPollUs = 1'000;

Status FlushesAreBehind() {
  return Error(Reason::kNotReady, "memtable flushes are waiting for the disk: try again");
}

std::string TableName(std::uint64_t number) { return fmt::format("{:06}.sst", number); }

// Of a path; 0: it is none.
std::uint64_t TableNumber(std::string_view path) {
  path.remove_prefix(path.rfind('/') + 1);
  std::uint64_t number = 0;
  for (const char digit : path.substr(0, path.find('.'))) {
    if (digit < '0' || digit > '9') return 0;
    number = 10 * number + static_cast<std::uint64_t>(digit - '0');
  }
  return number;
}

// Nothing if a table was replaced between the two listings.
std::optional<VersionFiles> Describe(const rocksdb::ColumnFamilyMetaData& family,
                                     const rocksdb::TablePropertiesCollection& properties) {
  std::map<std::uint64_t, const rocksdb::TableProperties*> by_number;
  for (const auto& [path, table] : properties) by_number[TableNumber(path)] = table.get();
  VersionFiles files;
  for (const rocksdb::LevelMetaData& level : family.levels) {
    for (const rocksdb::SstFileMetaData& file : level.files) {
      const rocksdb::TableProperties* const found = by_number[file.file_number];
      if (found == nullptr) return std::nullopt;
      VersionTable& table = files.tables.emplace_back();
      table.number = file.file_number;
      table.level = level.level;
      const std::string_view first = VersionKeyOfRow(file.smallestkey);
      table.first = first.substr(0, first.size() - std::min(first.size(), kTimestampBytes));
      table.last = file.largestkey;
      table.bytes = file.size;
      table.busy = file.being_compacted;
      table.counts = CountsOf(*found);
      table.profile = ProfileOf(*found);
      table.raw_bytes = found->raw_key_size + found->raw_value_size;
      table.part_rows = found->num_entries -
                        std::min(found->num_entries, found->num_deletions + table.counts.versions);
      table.range_deletions = found->num_range_deletions > 0;
      table.blobs_unknown = !table.profile.recorded && file.oldest_blob_file_number != 0;
    }
  }
  for (const rocksdb::BlobMetaData& blobs : family.blob_files) {
    files.blob_bytes += blobs.total_blob_bytes;
    files.blob_garbage_bytes += blobs.garbage_blob_bytes;
  }
  EstimateHidden(files.tables);
  return files;
}

// Some file systems refuse it (older tmpfs, some overlays). A shortage is no refusal.
bool SupportsDirectIo(rocksdb::Env& env, const std::string& directory) {
  const std::string path = directory + "/direct-io-probe";
  rocksdb::EnvOptions direct;
  direct.use_direct_writes = true;
  std::unique_ptr<rocksdb::WritableFile> file;
  rocksdb::Status opened = env.CreateDirIfMissing(directory);
  if (opened.ok()) opened = env.NewWritableFile(path, &file, direct);
  file.reset();
  env.DeleteFile(path).PermitUncheckedError();
  return opened.ok() || IsShortage(opened);
}

// RocksDB says this of any failure to open one file for direct reads, even a passing shortage.
bool SaysNoDirectIo(const rocksdb::Status& status) {
  return status.IsInvalidArgument() && status.ToString().find("Direct I/O") != std::string::npos;
}

}  // namespace

rocksdb::ReadOptions PointReads() {
  rocksdb::ReadOptions options;
  options.prefix_same_as_start = true;
  return options;
}

bool SeekVersion(rocksdb::Iterator& rows, std::string_view encoded_key, Timestamp as_of) {
  std::string target(encoded_key);
  AppendVersionSuffix(target, as_of ? as_of : Timestamp(UINT64_MAX));
  rows.Seek(target);
  return rows.Valid() && rows.key().size() == target.size() &&
         rows.key().starts_with(rocksdb::Slice(encoded_key.data(), encoded_key.size()));
}

StatusOr<std::unique_ptr<Database>> Database::Open(const std::string& path,
                                                   const StoreOptions& options,
                                                   const StoreResources& resources,
                                                   std::shared_ptr<CollectorState> collector,
                                                   Callbacks callbacks) {
  rocksdb::DBOptions db_options;
  db_options.create_if_missing = true;
  db_options.create_missing_column_families = true;
  db_options.atomic_flush = true;
  db_options.avoid_flush_during_shutdown = true;  // the owner flushes when it wants to
  if (!options.inline_background_work) db_options.write_buffer_manager = resources.write_buffer;
  db_options.rate_limiter = resources.rate_limiter;
  db_options.allow_concurrent_memtable_write = false;  // one writer: the apply strand
  db_options.enable_write_thread_adaptive_yield = false;
  // EngineMonitor needs the flushes of one database to run one at a time. There must be no
  // subcompactions, because the collector has to see all versions of a key in one compaction.
  db_options.max_background_flushes = 1;
  db_options.max_background_compactions = resources.compaction_threads;
  db_options.max_file_opening_threads = 1;            // many databases are opened at one time
  db_options.manifest_preallocation_size = 64 << 10;  // each group has one; RocksDB takes 4 MiB
  // Every start, split and snapshot reads it whole. RocksDB's bound is 1 GiB.
  db_options.max_manifest_file_size = 4 << 20;
  db_options.table_cache_numshardbits = 0;  // tables stay open: nobody looks them up
  db_options.stats_dump_period_sec = 0;
  db_options.stats_persist_period_sec = 0;
  db_options.max_total_wal_size = 1 << 20;
  // Writes bypass the page cache, because allocating its pages costs more than the flush itself.
  if (!options.inline_background_work && SupportsDirectIo(*resources.env, path)) {
    db_options.use_direct_reads = options.direct_reads;
    db_options.use_direct_io_for_flush_and_compaction = true;
  }
  db_options.info_log = MakeRocksLogger(resources.log, options.group);
  std::unique_ptr<Database> database(new Database());
  database->monitor_ = std::make_shared<EngineMonitor>(
      std::move(callbacks), /*hides_shortages=*/!options.inline_background_work,
      resources.env->GetSystemClock());
  database->log_ = resources.log;
  database->group_ = options.group;
  db_options.listeners.push_back(database->monitor_);
  if (options.inline_background_work) {
    database->env_ = std::make_unique<FullDiskEnv>(resources.env);
    database->waits_for_space_ = false;
    db_options.max_bgerror_resume_count = 0;
  } else {
    database->env_ = std::make_unique<LeanEnv>(
        resources.env, GuardShortages(resources.env->GetFileSystem(), database->monitor_));
  }
  db_options.env = database->env_.get();
  database->table_bytes_max_ = TableBytesMax(options);
  database->large_value_bytes_ = options.large_value_bytes;
  database->index_chunk_rows_ = options.index_chunk_rows;
  database->separate_values_ = resources.separate_values;
  const std::vector<rocksdb::ColumnFamilyDescriptor> families{
      {rocksdb::kDefaultColumnFamilyName, IndexFamily(options, resources, collector)},
      {"versions", VersionsFamily(options, resources, std::move(collector))},
      {"locks", SmallFamily(options, resources)},
      {"meta", SmallFamily(options, resources)}};
  RETURN_IF_ERROR(CheckManifest(*resources.env, path));
  rocksdb::Status opened;
  {
    // RocksDB begins a thread here, which looks after every database every ten seconds: of a
    // thousand that is a hundred wake-ups a second, if it is exact.
    const CoarseTimers coarse(std::chrono::milliseconds(200));
    const auto open = [&] {
      return OpenRocksDb(db_options, path, families, &database->handles_, &database->db_);
    };
    opened = open();
    if (SaysNoDirectIo(opened)) opened = open();
    if (SaysNoDirectIo(opened)) {
      resources.log->Warn(options.group, "direct reads failed twice: using the page cache");
      db_options.use_direct_reads = false;
      db_options.use_direct_io_for_flush_and_compaction = false;
      opened = open();
    }
  }
  // What the files say fits nothing that we ever wrote.
  if (opened.IsNotFound() || opened.IsInvalidArgument() || opened.IsNotSupported()) {
    opened = rocksdb::Status::Corruption(opened.ToString());
  }
  if (const Status status = FromRocks(opened, path); !status.ok()) {
    return LacksPlace(status) ? Annotate(status, FindDamage(*resources.env, path)) : status;
  }
  database->monitor_->set_running(true);
  database->index_ = database->handles_[0];
  database->versions_ = database->handles_[1];
  database->locks_ = database->handles_[2];
  database->meta_ = database->handles_[3];
  return database;
}

Database::~Database() {
  if (!db_) return;
  monitor_->set_running(false);
  for (rocksdb::ColumnFamilyHandle* handle : handles_) {
    db_->DestroyColumnFamilyHandle(handle).PermitUncheckedError();
  }
  db_->Close().PermitUncheckedError();
}

std::unique_ptr<rocksdb::Iterator> Database::Iterate(rocksdb::ReadOptions options,
                                                     rocksdb::ColumnFamilyHandle* family) const {
  // RocksDB 7.8 (until 8.5.3, pull request 11782) steps over the first block of a table that is not
  // the first of its level without a word, if it cannot be read, unless range tombstones are
  // ignored. Compactions are not concerned. Later releases must see the same rows: a merge deletes
  // the stale rows that it sees, and its files may go to a replica that runs 7.8.
  options.ignore_range_deletions = true;
  return std::unique_ptr<rocksdb::Iterator>(db_->NewIterator(options, family));
}

std::unique_ptr<VersionIterator> Database::IterateHeads(const rocksdb::ReadOptions& options) const {
  if (!indexed_since()) return IterateVersions(options);
  rocksdb::ReadOptions gets;
  gets.ignore_range_deletions = true;
  return std::make_unique<VersionIterator>(
      Iterate(options, index_),
      [this, gets](const rocksdb::Slice& key, rocksdb::PinnableSlice* row) {
        return db_->Get(gets, versions_, key, row);
      });
}

StatusOr<std::optional<std::string>> Database::ReadMeta(const char* key,
                                                        const std::string& path) const {
  std::string row;
  const rocksdb::Status read = db_->Get(rocksdb::ReadOptions(), meta_, key, &row);
  if (read.IsNotFound()) return std::optional<std::string>();
  RETURN_IF_ERROR(FromRocks(read, path));
  return std::optional(std::move(row));
}

bool Database::IsInMemory(rocksdb::ColumnFamilyHandle* family, std::string_view key) const {
  rocksdb::ReadOptions options;
  options.read_tier = rocksdb::kBlockCacheTier;
  rocksdb::PinnableSlice value;
  const rocksdb::Status found =
      db_->Get(options, family, rocksdb::Slice(key.data(), key.size()), &value);
  return found.ok() || found.IsNotFound();
}

Status Database::Write(rocksdb::WriteBatch& batch) {
  RETURN_IF_ERROR(RetryFailedFlush());
  if (monitor_->sealed()) RETURN_IF_ERROR(WaitForMemtableRoom());
  if (waits_for_space_) monitor_->PaceWrite(batch.GetDataSize());
  rocksdb::WriteOptions options;
  options.disableWAL = true;
  // A write must not wait for compactions that fail.
  options.no_slowdown = !waits_for_space_ || monitor_->compaction_failed();
  const rocksdb::Status written = db_->Write(options, &batch);
  if (!written.IsIncomplete()) return FromRocks(written, "writing to the state machine");
  return Error(Reason::kDiskFull,
               fmt::format("the memtables are full and cannot be flushed ({}): free disk space if "
                           "the disk is full; the write is retried automatically",
                           written.ToString()));
}

Status CheckRoom(rocksdb::Env& env, const std::string& path, std::uint64_t bytes) {
  const std::uint64_t free_bytes = FreeBytes(*env.GetFileSystem(), path);
  if (free_bytes >= bytes) return absl::OkStatus();
  return Error(Reason::kDiskFull,
               fmt::format("{}: up to {} bytes are needed, but only {} are free: free disk space; "
                           "the operation is retried automatically",
                           path, bytes, free_bytes));
}

Status Database::Resume() {
  if (waits_for_space_) return absl::OkStatus();
  const rocksdb::Status resumed = db_->Resume();
  if (!resumed.IsBusy()) return FromRocks(resumed, "resuming after a failed flush or compaction");
  // RocksDB is about to do so itself.
  return Error(Reason::kDiskFull, "the state machine is waiting for free disk space");
}

bool Database::MemtablesAreEmpty() const {
  using Properties = rocksdb::DB::Properties;
  return std::ranges::all_of(handles_, [this](rocksdb::ColumnFamilyHandle* family) {
    std::uint64_t active = 1;
    std::uint64_t immutable = 1;
    db_->GetIntProperty(family, Properties::kNumEntriesActiveMemTable, &active);
    db_->GetIntProperty(family, Properties::kNumImmutableMemTable, &immutable);
    return active == 0 && immutable == 0;
  });
}

std::uint64_t Database::SealedMemtables() const {
  std::uint64_t most = 0;
  for (rocksdb::ColumnFamilyHandle* family : handles_) {
    std::uint64_t sealed = 0;
    db_->GetIntProperty(family, rocksdb::DB::Properties::kNumImmutableMemTable, &sealed);
    most = std::max(most, sealed);
  }
  return most;
}

Status Database::RetryFailedFlush() {
  if (!monitor_->TakeFlushRetry()) return monitor_->failure();
  if (const Status requested = ScheduleFlush(); !requested.ok()) {
    monitor_->ReturnFlushRetry();
    return requested;
  }
  // The shortage may have ended long ago, and should then not cost this caller an error.
  constexpr int kPollsMax = 100;
  for (int poll = 0; poll < kPollsMax; ++poll) {
    if (monitor_->failure().ok() || monitor_->flush_retry_due()) break;
    env_->SleepForMicroseconds(kFlushPollUs);
  }
  return monitor_->failure();
}

Status Database::CheckFlushesProceed() {
  RETURN_IF_ERROR(monitor_->failure());
  if (monitor_->running()) return absl::OkStatus();
  return FromRocks(rocksdb::Status::ShutdownInProgress(), "waiting for a flush");
}

Status Database::WaitForMemtableRoom() {
  if (SealedMemtables() >= kWriteBuffers) {
    log_->Warn(group_, fmt::format("writes are stalled: {} memtables are waiting to be flushed",
                                   kWriteBuffers));
    monitor_->ChangeStalls(1);
    Status status;
    while (status.ok() && SealedMemtables() >= kWriteBuffers) {
      env_->SleepForMicroseconds(kFlushPollUs);
      status = CheckFlushesProceed();
    }
    monitor_->ChangeStalls(-1);
    RETURN_IF_ERROR(status);
  }
  monitor_->ClearSealed();
  return absl::OkStatus();
}

// RocksDB's own wait would not notice a failure that EngineMonitor hides.
Status Database::FlushAndWait() {
  RETURN_IF_ERROR(RetryFailedFlush());
  RETURN_IF_ERROR(ScheduleFlush());
  while (!MemtablesAreEmpty()) {
    RETURN_IF_ERROR(CheckFlushesProceed());
    env_->SleepForMicroseconds(kFlushPollUs);
  }
  return absl::OkStatus();
}

Status Database::RequestFlush() {
  RETURN_IF_ERROR(RetryFailedFlush());
  if (waits_for_space_ && SealedMemtables() >= kWriteBuffers) return FlushesAreBehind();
  return ScheduleFlush();
}

Status Database::ScheduleFlush() {
  rocksdb::FlushOptions options;
  options.wait = false;
  options.allow_write_stall = true;
  const rocksdb::Status asked = db_->Flush(options, handles_);
  // So much is being flushed already that writes are stopped.
  if (asked.IsTryAgain()) return FlushesAreBehind();
  return FromRocks(asked, "flushing the state machine");
}

StatusOr<bool> Database::HasRows(rocksdb::ColumnFamilyHandle* family) const {
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const std::unique_ptr<rocksdb::Iterator> rows = Iterate(options, family);
  rows->SeekToFirst();
  RETURN_IF_ERROR(FromRocks(rows->status(), "checking for rows"));
  return rows->Valid();
}

Status Database::RemoveOutside(const ShardRange& range, rocksdb::WriteBatch& batch) const {
  for (rocksdb::ColumnFamilyHandle* const family : {versions_, index_}) {
    // RocksDB 7.8 asserts the wrong thing of a compaction whose empty table cannot be synced, and
    // ends the process: ranges that are removed from nothing would come to that on a full disk.
    // Most groups have no index, and are to get no table for it.
    if (kAssertsOnIoErrors || family == index_) {
      ASSIGN_OR_RETURN(const bool some, HasRows(family));
      if (!some) continue;
    }
    if (!range.start.empty()) {
      RETURN_IF_ERROR(FromRocks(batch.DeleteRange(family, "", range.start), "removing a range"));
    }
    if (!range.end.empty()) {
      RETURN_IF_ERROR(
          FromRocks(batch.DeleteRange(family, range.end, kKeysEnd), "removing a range"));
    }
  }
  return absl::OkStatus();
}

void Database::DropFilesOutside(const ShardRange& range) {
  const rocksdb::Slice start(range.start);
  const rocksdb::Slice end(range.end);
  std::vector<rocksdb::RangePtr> outside;
  if (!start.empty()) outside.emplace_back(nullptr, &start);
  if (!end.empty()) outside.emplace_back(&end, nullptr);
  std::uint64_t blob_files = 0;
  db_->GetIntProperty(versions_, rocksdb::DB::Properties::kNumBlobFiles, &blob_files);
  if (outside.empty() || blob_files > 0) return;
  rocksdb::DeleteFilesInRanges(db_.get(), versions_, outside.data(), outside.size(),
                               /*include_end=*/false)
      .PermitUncheckedError();
}

std::uint64_t Database::IndexBytes(const ShardRange& range) const {
  if (!indexed_since()) return 0;
  std::uint64_t bytes = 0;
  db_->GetIntProperty(index(), rocksdb::DB::Properties::kLiveSstFilesSize, &bytes);
  return static_cast<std::uint64_t>(TableShare(index(), range) * static_cast<double>(bytes));
}

double Database::TableShare(rocksdb::ColumnFamilyHandle* family, const ShardRange& range) const {
  if (range.unbounded()) return 1;
  const rocksdb::Slice all(kKeysEnd.data(), kKeysEnd.size());
  const rocksdb::Range ranges[] = {
      {range.start, range.end.empty() ? all : rocksdb::Slice(range.end)}, {"", all}};
  std::uint64_t bytes[2] = {0, 0};
  // Of files alone: of memtables RocksDB would count deleted ranges, and those by chance.
  const rocksdb::SizeApproximationOptions options;
  const bool known = db_->GetApproximateSizes(options, family, ranges, 2, bytes).ok();
  if (!known || bytes[1] == 0) return 1;
  return std::min(1.0, static_cast<double>(bytes[0]) / static_cast<double>(bytes[1]));
}

StatusOr<VersionFiles> Database::Files() const {
  constexpr int kAttemptsMax = 4;
  for (int attempt = 0; attempt < kAttemptsMax; ++attempt) {
    rocksdb::ColumnFamilyMetaData family;
    db_->GetColumnFamilyMetaData(versions_, &family);
    rocksdb::TablePropertiesCollection properties;
    RETURN_IF_ERROR(FromRocks(db_->GetPropertiesOfAllTables(versions_, &properties),
                              "reading SST file properties"));
    if (std::optional<VersionFiles> files = Describe(family, properties)) return *std::move(files);
  }
  return Error(Reason::kShardBusy, "a compaction is replacing the SST files: try again shortly");
}

// RocksDB 7.8 deletes the blob files that are older than the oldest one that a table refers to,
// and none if there is no such file. So this writes a new blob and deletes it in the same flush.
Status Database::ReleaseOrphanedBlobs(const std::function<Status()>& flush) {
  std::string key(kKeysEnd);
  AppendVersionSuffix(key, Timestamp(1));
  rocksdb::WriteBatch put;
  rocksdb::WriteBatch erase;
  RETURN_IF_ERROR(FromRocks(put.Put(versions_, key, std::string(kBlobBytesMin, '\0')), "blobs"));
  RETURN_IF_ERROR(FromRocks(erase.Delete(versions_, key), "blobs"));
  RETURN_IF_ERROR(Write(put));
  const rocksdb::ManagedSnapshot keeps_the_blob(db_.get());
  RETURN_IF_ERROR(Write(erase));
  return flush();
}

int Database::base_level() const {
  std::uint64_t level = 0;
  const bool known =
      db_->GetIntProperty(versions_, rocksdb::DB::Properties::kBaseLevel, &level) && level > 0;
  return known ? static_cast<int>(level) : last_level();
}

int Database::last_level() const { return db_->NumberLevels(versions_) - 1; }

Status Database::Compact(const VacuumSlice& slice, bool blobs) {
  const auto empty_blob_files = [this](double part) {
    db_->SetOptions(versions_, {{"blob_garbage_collection_age_cutoff", fmt::format("{}", part)}})
        .PermitUncheckedError();
  };
  if (blobs) empty_blob_files(1);
  Status done = CompactTables(versions_, slice);
  if (blobs) empty_blob_files(kBlobFilesEmptied);
  return done;
}

VacuumSlice Database::IndexTables() const {
  rocksdb::ColumnFamilyMetaData family;
  db_->GetColumnFamilyMetaData(index_, &family);
  VacuumSlice slice;
  slice.output_level = db_->NumberLevels(index_) - 1;
  slice.bytes = family.size;
  for (const rocksdb::LevelMetaData& level : family.levels) {
    for (const rocksdb::SstFileMetaData& file : level.files)
      slice.tables.push_back(file.file_number);
  }
  return slice;
}

Status Database::CompactTables(rocksdb::ColumnFamilyHandle* family, const VacuumSlice& slice) {
  rocksdb::CompactionOptions options;
  options.compression = rocksdb::kDisableCompressionOption;  // the family's
  options.output_file_size_limit = table_bytes_max_;
  std::vector<std::string> names;
  names.reserve(slice.tables.size());
  for (const std::uint64_t table : slice.tables) {
    names.push_back(TableName(table));
  }
  const rocksdb::Status done = db_->CompactFiles(options, family, names, slice.output_level);
  if (done.IsShutdownInProgress()) {
    return Error(Reason::kNotReady,
                 "the compaction was cancelled because the database is being replaced");
  }
  // Aborted: a compaction has one of them; or it has just ended, and they are gone.
  if (!done.IsAborted() && !done.IsInvalidArgument()) return FromRocks(done, "compacting");
  return Error(Reason::kShardBusy,
               fmt::format("another compaction is in progress ({}): this one is retried shortly",
                           done.ToString()));
}

void Database::EndCompactions() {
  monitor_->set_running(false);
  rocksdb::CancelAllBackgroundWork(db_.get(), /*wait=*/false);
}

void Database::PrepareForLoad(bool reads, bool compress) {
  const std::string keep = reads ? "kFlushOnly" : "kDisable";
  std::unordered_map<std::string, std::string> options{
      {"memtable_prefix_bloom_size_ratio", "0.01"},
      {"block_based_table_factory", "{prepopulate_block_cache=" + keep + ";}"}};
  if (compress) {
    options["compression_per_level"] = "kLZ4Compression";
    // Levels are sized in compressed bytes, so the usual number of flushes would be merged into a
    // level many times their size. Level 0 is still compacted once it is as large as usual.
    options["level0_file_num_compaction_trigger"] = "16";
    options["level0_slowdown_writes_trigger"] = "28";
  }
  db_->SetOptions(versions_, options).PermitUncheckedError();
}

}  // namespace flotilla::kv
