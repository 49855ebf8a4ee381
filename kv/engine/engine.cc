#include "kv/engine/engine.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "kv/engine/damage.h"
#include "kv/engine/engine_log.h"
#include "kv/engine/engine_version.h"
#include "kv/engine/file_ops.h"
#include "kv/engine/inline_env.h"
#include "kv/format/key_codec.h"
#include "raft/state_machine.h"

namespace flotilla::kv {

Engine::Engine(const StoreOptions& options, const StoreResources& resources)
    : options_(options),
      resources_(resources),
      directory_(*resources.env, options.directory),
      unflushed_(resources.unflushed_bytes) {}

void Engine::Warn(std::string_view message) const { resources_.log->Warn(group(), message); }

Status Engine::LocateCorruption(const Status& status) {
  if (!LacksPlace(status)) return status;
  std::call_once(corruption_searched_, [this] { corruption_place_ = FindDamage(env(), path()); });
  return Annotate(status, corruption_place_);
}

void Engine::RunBackgroundWork() const {
  if (inline_background_work()) static_cast<InlineEnv&>(env()).RunQueued();
}

Status Engine::WithPinnedDatabase(absl::FunctionRef<Status(Database&)> work) {
  mutex_.ReaderLock();
  Database* const pinned = database_.get();
  const MutexLock pin(pin_);
  mutex_.ReaderUnlock();
  return pinned != nullptr ? work(*pinned) : NotOpen();
}

Status Engine::NotOpen() const {
  return Error(Reason::kNotReady, fmt::format("{}: a snapshot is being installed", path()));
}

Status Engine::Open() {
  Database::Callbacks callbacks;
  callbacks.on_flush_begun = [this] {
    // With inline_background_work, RequestFlush() has done this.
    if (!inline_background_work()) unflushed_.Clear();
  };
  callbacks.on_flushed = [this](rocksdb::SequenceNumber sequence) { flushes_.OnFlushed(sequence); };
  callbacks.on_background_error = [this](const Status& status) { flushes_.FailWaiters(status); };
  callbacks.on_stall = [this](bool stalled) { stalls_.Set(stalled); };
  stalls_.Set(false);
  // RocksDB may compact before this state's safe point is read, and must not use the last state's.
  collector_->safe_point.store(0);
  ASSIGN_OR_RETURN(database_,
                   Database::Open(path(), options_, resources_, collector_, std::move(callbacks)));
  flushes_.ForgetUnloggedWrite();
  written_bytes_ = 0;
  unflushed_.Clear();
  prepared_leading_.reset();
  RunBackgroundWork();
  return absl::OkStatus();
}

void Engine::Close() {
  if (database_) database_->EndCompactions();
  const MutexLock unpinned(pin_);
  database_.reset();
}

Status Engine::LoadRange() {
  ASSIGN_OR_RETURN(const std::optional<std::string> row, database_->ReadMeta(kRangeKey, path()));
  ShardRange stored;
  if (row && !DecodeShardRange(*row, stored)) {
    return Error(Reason::kDataDamaged, fmt::format("{}: the range is malformed", path()));
  }
  SetRange(stored);
  return absl::OkStatus();
}

void Engine::SetRange(const ShardRange& range) {
  range_ = range;
  frozen_.store(range.frozen);
}

void Engine::SetLeading(bool leading) {
  if (std::exchange(leading_, leading) != leading) written_bytes_ = 0;
}

// Most of a node's groups are idle, change their leaders together, and need no preparation.
bool Engine::MustPrepareForLoad() const {
  constexpr std::uint64_t kLoadBytes = 4 << 20;
  return !inline_background_work() && written_bytes_ >= kLoadBytes && prepared_leading_ != leading_;
}

Status Engine::PrepareToWrite() {
  RETURN_IF_ERROR(CheckOpenOnStrand());
  if (must_resume_) RETURN_IF_ERROR(strand_database().Resume());
  must_resume_ = false;
  if (MustPrepareForLoad()) {
    prepared_leading_ = leading_;
    // With revisions, the row cache gets what is written.
    const bool revisions = HasRevisions(KeyspaceOf(strand_range().start));
    strand_database().PrepareForLoad(leading_ && !revisions, revisions);
  }
  // This imitates RocksDB, which stops a writer that its flushes cannot keep up with.
  const bool stalled = inline_background_work() && unflushed_.load() > 4 * options_.memtable_bytes;
  return stalled ? RequestFlush() : absl::OkStatus();
}

bool Engine::WriteMayWait() const {
  // With inline_background_work, any write may have to do the disk's work itself.
  return inline_background_work() || !CheckOpenOnStrand().ok() || must_resume_ ||
         MustPrepareForLoad() || strand_database().MayWait();
}

Status Engine::NoteWritten(std::uint64_t bytes) {
  written_bytes_ += bytes;
  unflushed_.Add(bytes);
  // The flush must run before the next write, which would wait for ever behind full memtables.
  const bool full = inline_background_work() && unflushed_.load() >= options_.memtable_bytes;
  return full ? TryFlush() : absl::OkStatus();
}

Status Engine::RequestFlush() {
  if (inline_background_work()) {
    // A table is larger than its rows, and the manifest grows too.
    constexpr std::uint64_t kOverheadBytes = 64 << 10;
    RETURN_IF_ERROR(CheckRoom(env(), path(), 2 * unflushed_.load() + kOverheadBytes));
    RETURN_IF_ERROR(strand_database().Resume());
    unflushed_.Clear();
  }
  return strand_database().RequestFlush();
}

Status Engine::TryFlush() {
  Status requested = RequestFlush();
  if (!requested.ok() && !raft::MayPass(requested)) return requested;
  RunBackgroundWork();
  return absl::OkStatus();
}

// RocksDB 7.8's own checkpoint also lists the WAL files, and then waits for ever if a reader
// releases old files at the same time.
Status Engine::Checkpoint(const std::string& target) const {
  rocksdb::DB& db = strand_database().db();
  RETURN_IF_ERROR(FromRocks(db.DisableFileDeletions(), target));
  Status linked = LinkLiveFiles(target);
  EnableFileDeletions(db).PermitUncheckedError();
  RunBackgroundWork();
  if (!linked.ok()) RemoveFlatDirectory(env(), target).IgnoreError();
  return linked;
}

Status Engine::LinkLiveFiles(const std::string& target) const {
  std::vector<std::string> names;  // each begins with a slash
  // The manifest grows, and its later records name files that this copy does not have.
  std::uint64_t manifest_bytes = 0;
  RETURN_IF_ERROR(FromRocks(
      strand_database().db().GetLiveFiles(names, &manifest_bytes, /*flush_memtable=*/false),
      target));
  RETURN_IF_ERROR(FromRocks(env().CreateDir(target), target));
  for (const std::string& name : names) {
    if (name == "/CURRENT" || name.starts_with("/OPTIONS-")) continue;
    RETURN_IF_ERROR(LinkOrCopy(env(), path() + name, target + name, manifest_bytes));
    if (!name.starts_with("/MANIFEST-")) continue;
    RETURN_IF_ERROR(WriteSyncedFile(env(), target + "/CURRENT", name.substr(1) + "\n"));
  }
  return SyncDirectory(env(), target);
}

}  // namespace flotilla::kv
