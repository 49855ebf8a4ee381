// StoreImpl: implements Store by wiring its parts together (kv/README.md lists them). It also
// sequences what involves all parts: opening, applying, and replacing the whole state.

#include <fmt/format.h>

#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "kv/apply/applier.h"
#include "kv/engine/damage.h"
#include "kv/engine/engine.h"
#include "kv/engine/file_ops.h"
#include "kv/engine/middle_key.h"
#include "kv/store.h"
#include "kv/store/capture_table.h"
#include "kv/store/change_reader.h"
#include "kv/store/checkpoints.h"
#include "kv/store/flusher.h"
#include "kv/store/ingester.h"
#include "kv/store/mvcc_reader.h"
#include "kv/store/range_ops.h"
#include "kv/store/size_tracker.h"
#include "kv/store/vacuum.h"

namespace flotilla::kv {
namespace {

// A database is closed only if there is this much room to open the next, because reads fail between
// the two.
constexpr std::uint64_t kRoomToOpenBytes = 256 << 10;

// The sender's disk may be corrupt, and the old state is better than one that cannot be opened.
Status CheckReceivedSnapshot(rocksdb::Env& env, const std::string& directory) {
  if (!PathExists(env, directory)) return absl::OkStatus();  // an earlier attempt has moved it
  const std::string damage = FindDamageOfCopy(env, directory);
  if (damage.empty()) return absl::OkStatus();
  return Error(Reason::kDataDamaged,
               fmt::format("{}: the received snapshot is corrupt and was not installed; the fault "
                           "is on the disk of the group's leader or of this node: remove the node "
                           "with the failing disk from the cluster, and restart this node",
                           damage));
}

}  // namespace

class StoreImpl final : public Store {
 public:
  StoreImpl(StoreOptions options, StoreResources resources)
      : options_(std::move(options)), resources_(std::move(resources)) {}
  ~StoreImpl() override;

  // Recovers the directory and opens the database. No other thread has the store yet.
  Status Start() ABSL_NO_THREAD_SAFETY_ANALYSIS;

  // Applying.
  Status Apply(std::vector<raft::AppliedEntry>& entries) override;
  bool AppliesAtOnce(const std::vector<raft::Entry>& entries) const override {
    return !range_ops_.FileDropIsDue() && applier_.CanApplyInline(entries);
  }
  raft::Index applied() const override { return applied_.index(); }
  raft::SnapshotMark mark() const override { return applied_.mark(); }
  Timestamp visible_timestamp() const override { return applied_.visible_timestamp(); }
  Timestamp last_timestamp() const override { return applied_.last_timestamp(); }
  std::uint64_t next_expiry_ms() const override { return applier_.next_expiry_ms(); }
  const Locks& locks() const override { return locks_; }
  void OnUnlocked(std::function<void(TxnId)> listener) override {
    applier_.OnUnlocked(std::move(listener));
  }
  void SetLeading(bool leading) override { engine_.SetLeading(leading); }
  StatusOr<std::uint64_t> StateHash() override { return applier_.StateHash(); }
  Captures& captures() override { return captures_; }

  // Durability, snapshots and rollback.
  raft::Index durable() const override { return engine_.flushes().durable(); }
  void Flush(FlushTracker::Waiter done) override { flusher_.Flush(std::move(done)); }
  std::uint64_t unflushed_bytes() const override { return engine_.unflushed_bytes(); }
  void RunBackgroundWork() override { engine_.RunBackgroundWork(); }
  StatusOr<raft::SnapshotInfo> TakeSnapshot() override { return checkpoints_.TakeSnapshot(); }
  void DropSnapshot(const raft::SnapshotInfo& snapshot) override {
    checkpoints_.DropSnapshot(snapshot);
  }
  Status InstallSnapshot(const std::string& received, const raft::SnapshotMark& announced) override;
  Status KeepBase() override { return checkpoints_.KeepBase(); }
  Status FallBack() override;
  Status DropBase() override { return checkpoints_.DropBase(); }
  bool answered_ahead() const override { return checkpoints_.answered_ahead(); }

  // Reads.
  StatusOr<std::vector<GetResult>> BatchGet(KeyspaceId keyspace,
                                            const std::vector<std::string_view>& keys,
                                            const GetRules& rules) override {
    return reader_.BatchGet(keyspace, keys, rules);
  }
  StatusOr<ScanPage> Scan(const ScanRequest& request, InTheWay obstacle) override {
    return reader_.Scan(request, obstacle);
  }
  StatusOr<AggregatePage> Aggregate(const AggregateRequest& request, InTheWay obstacle) override {
    return reader_.Aggregate(request, obstacle);
  }
  StatusOr<ExportPage> Export(const ExportRequest& request, InTheWay obstacle) override {
    return reader_.Export(request, obstacle);
  }
  StatusOr<ChangesPage> Changes(const ChangesRequest& request, InTheWay obstacle) override {
    return change_reader_.Read(request, obstacle);
  }
  StatusOr<LeasedKeysPage> LeasedKeys(const LeasedKeysRequest& request) override {
    return reader_.LeasedKeys(request);
  }
  StatusOr<HistoryPage> History(const HistoryRequest& request, InTheWay obstacle) override {
    return reader_.History(request, obstacle);
  }
  StatusOr<std::vector<GetResult>> ProvisionalGet(KeyspaceId keyspace,
                                                  const std::vector<std::string_view>& keys,
                                                  InTheWay obstacle) override {
    return reader_.ProvisionalGet(keyspace, keys, obstacle);
  }
  StatusOr<ScanPage> ProvisionalScan(const ScanRequest& request, InTheWay obstacle) override {
    return reader_.ProvisionalScan(request, obstacle);
  }
  StatusOr<std::optional<TxnRecord>> Record(std::string_view anchor, TxnId txn) override {
    return reader_.Record(anchor, txn);
  }

  // The key range.
  ShardRange range() const override {
    const ReaderMutexLock lock(engine_.mutex());
    return engine_.range();
  }
  ShardRange durable_range() const override { return engine_.flushes().flushed_range(); }
  bool members_fixed() const override { return engine_.frozen(); }
  StatusOr<std::string> MiddleKey() override {
    const ReaderMutexLock lock(engine_.mutex());
    RETURN_IF_ERROR(engine_.CheckOpen());
    return FindMiddleKey(engine_.database(), engine_.range(), engine_.path());
  }

  // Statistics and garbage collection.
  StoreCounts Counts() const override {
    return {.versions_collected = engine_.collector().collected.load(),
            .sessions = applier_.session_count(),
            .applied_commands = applier_.applied_commands(),
            .locks = locks_.count(),
            .write_stalls = engine_.stalls().count(),
            .write_stalled = engine_.stalls().stalled()};
  }
  StoreSizes Sizes() const override { return sizes_.sizes(); }
  VersionStats Versions() const override { return sizes_.versions(); }
  void MeasureSizes() override { sizes_.Measure(); }
  Timestamp safe_point() const override { return safe_point_.value(); }
  Timestamp collects_up_to() const override {
    return Timestamp(engine_.collector().safe_point.load());
  }
  std::uint64_t retention_ms() const override { return safe_point_.retention_ms(); }
  void SetRetention(std::chrono::milliseconds retention) override {
    safe_point_.set_retention_ms(static_cast<std::uint64_t>(retention.count()));
  }
  void SetHold(Timestamp hold) override { safe_point_.set_hold(hold); }
  StatusOr<bool> CollectSlice(VacuumPass& pass) override { return VacuumNextSlice(engine_, pass); }
  bool IndexSlice() override;

 private:
  // Every Store is a StoreImpl.
  static const Engine& EngineOf(const Store& store) {
    return static_cast<const StoreImpl&>(store).engine_;
  }
  bool NeedsIndexing() const;
  // Loads all parts from the open database.
  Status LoadState() ABSL_EXCLUSIVE_LOCKS_REQUIRED(engine_.mutex());
  // Empties the caches and closes the database, so that its directory can be replaced.
  void CloseState() ABSL_EXCLUSIVE_LOCKS_REQUIRED(engine_.mutex());
  // Opens the database unless an earlier attempt has done so, and loads it.
  Status ReopenState() ABSL_EXCLUSIVE_LOCKS_REQUIRED(engine_.mutex());

  // Each part refers only to those above it.
  const StoreOptions options_;
  const StoreResources resources_;
  Engine engine_{options_, resources_};
  ReadCaches caches_{resources_.block_cache};
  Locks locks_;
  AppliedState applied_;
  SafePoint safe_point_{options_.group, *resources_.readers, options_.retention_ms};
  MvccReader reader_{engine_, caches_, locks_, applied_, safe_point_};
  Applier applier_{options_, engine_, caches_, locks_, applied_, safe_point_};
  ChangeReader change_reader_{engine_, locks_, applied_, safe_point_, applier_};
  SizeTracker sizes_{engine_, applied_};
  Flusher flusher_{engine_, applied_, sizes_};
  Checkpoints checkpoints_{engine_, applied_, flusher_};
  RangeOps range_ops_{options_, engine_, caches_,  locks_,   applied_,
                      applier_, sizes_,  flusher_, &EngineOf};
  Ingester ingester_{options_, engine_, caches_, locks_, applied_, applier_, flusher_};
  CaptureTable captures_{engine_, applied_, safe_point_, applier_};
};

StatusOr<std::unique_ptr<Store>> Store::Open(const StoreOptions& options,
                                             const StoreResources& resources) {
  auto store = std::make_unique<StoreImpl>(options, resources);
  RETURN_IF_ERROR(store->Start());
  return std::unique_ptr<Store>(std::move(store));
}

StatusOr<GetResult> Store::Get(KeyspaceId keyspace, std::string_view key, Timestamp as_of,
                               InTheWay obstacle) {
  ASSIGN_OR_RETURN(std::vector<GetResult> results,
                   BatchGet(keyspace, {key}, {.as_of = as_of, .obstacle = obstacle}));
  return std::move(results.front());
}

StoreImpl::~StoreImpl() {
  captures_.Clear();
  // RocksDB's threads call flush waiters until the database is closed, so all parts must be alive.
  engine_.Close();
  engine_.flushes().FailWaiters(Error(Reason::kNodeStopping, "the node is stopping"));
}

Status StoreImpl::Start() {
  const StoreDirectory& directory = engine_.directory();
  RETURN_IF_ERROR(directory.Create());
  RETURN_IF_ERROR(directory.RestoreBase());
  checkpoints_.LoadAheadMarker();
  RETURN_IF_ERROR(directory.FinishInterruptedInstall());
  RETURN_IF_ERROR(engine_.Open());
  // RocksDB syncs the content of its directory, but not the directory's own name.
  RETURN_IF_ERROR(directory.Sync());
  RETURN_IF_ERROR(range_ops_.FinishBirth());
  return LoadState();
}

Status StoreImpl::LoadState() {
  RETURN_IF_ERROR(engine_.LoadRange());
  RETURN_IF_ERROR(applier_.Start());
  range_ops_.ScheduleFileDrop(applied_.index());
  range_ops_.DropFilesIfDue();
  sizes_.MeasureOnStrand();
  return applier_.ReportAllRows();
}

Status StoreImpl::Apply(std::vector<raft::AppliedEntry>& entries) {
  RETURN_IF_ERROR(engine_.PrepareToWrite());
  range_ops_.DropFilesIfDue();
  std::size_t committed = 0;
  Status status;
  while (status.ok() && committed < entries.size()) {
    status = applier_.ApplyCommands(entries, committed);
    if (!status.ok() || committed == entries.size()) break;
    raft::AppliedEntry& next = entries[committed];
    captures_.BeforeEntry(next.entry);
    status = next.entry.kind == raft::EntryKind::kControl ? range_ops_.Apply(next)
                                                          : ingester_.Apply(next);
    if (status.ok()) ++committed;
  }
  entries.erase(entries.begin(), entries.begin() + static_cast<std::ptrdiff_t>(committed));
  engine_.RunBackgroundWork();
  if (status.ok() || !raft::MayPass(status)) return status;
  // Work that was cancelled or busy, here or in a store that is being merged, is retried too.
  if (!raft::IsShortage(status)) {
    status = Error(Reason::kOverloaded, std::string(MessageOf(status)));
  }
  engine_.Warn(fmt::format("applying log entries is paused: {}", MessageOf(status)));
  engine_.NoteShortage();
  // Memory holds the effects of commands that did not reach the database. A retry is safe only if
  // those can be undone, and if the first remaining entry has not been written.
  const Status reloaded = applier_.Reload();
  if (reloaded.ok() && applied_.mark().index < entries.front().entry.index) return status;
  if (!reloaded.ok() && !raft::MayPass(reloaded)) return reloaded;
  return Error(Reason::kInternal,
               fmt::format("cannot resume applying log entries, because reads fail: {}; the data "
                           "is intact, restart the node",
                           MessageOf(reloaded.ok() ? status : reloaded)));
}

bool StoreImpl::NeedsIndexing() const {
  const ReaderMutexLock lock(engine_.mutex());
  return resources_.index_versions->load() && engine_.is_open() &&
         IndexWriter::IsWanted(engine_.range()) && !engine_.database().indexed_since();
}

bool StoreImpl::IndexSlice() {
  if (!NeedsIndexing()) return false;
  const Status built = applier_.BuildIndex();
  if (!built.ok()) engine_.Warn(MessageOf(Annotate(built, "building the version index is paused")));
  return built.ok() && NeedsIndexing();
}

void StoreImpl::CloseState() {
  captures_.Clear();
  engine_.RunBackgroundWork();
  if (!Planted(Plant::kRowsOutliveInstall)) caches_.Forget();
  engine_.Close();
  engine_.RunBackgroundWork();
}

Status StoreImpl::ReopenState() {
  if (!engine_.is_open()) {
    engine_.flushes().FailWaiters(
        Error(Reason::kNotReady, "the state machine's database was replaced"));
    RETURN_IF_ERROR(engine_.Open());
  }
  return LoadState();
}

// A full disk can stop this at any step, so an earlier attempt may have made each of them.
Status StoreImpl::InstallSnapshot(const std::string& received,
                                  const raft::SnapshotMark& announced) {
  RETURN_IF_ERROR(CheckRoom(engine_.env(), engine_.path(), kRoomToOpenBytes));
  RETURN_IF_ERROR(CheckReceivedSnapshot(engine_.env(), received));
  RETURN_IF_ERROR(checkpoints_.DropBase());  // a restart must not go back behind the snapshot
  const StoreDirectory& directory = engine_.directory();
  const WriterMutexLock lock(engine_.mutex());
  ASSIGN_OR_RETURN(const bool staged, directory.StageSnapshot(received));
  if (staged) {
    CloseState();
    RETURN_IF_ERROR(directory.ActivateSnapshot());
  }
  RETURN_IF_ERROR(ReopenState());
  if (Planted(Plant::kSessionsNotInSnapshot)) applier_.ForgetSessions();
  RETURN_IF_ERROR(directory.RemoveReplacedDatabase());
  if (mark() == announced) return absl::OkStatus();
  return Error(Reason::kDataDamaged,
               fmt::format("{}: the received snapshot is at index {}, but index {} was announced",
                           engine_.path(), mark().index.value(), announced.index.value()));
}

Status StoreImpl::FallBack() {
  if (!engine_.flushes().base()) return absl::OkStatus();
  RETURN_IF_ERROR(CheckRoom(engine_.env(), engine_.path(), kRoomToOpenBytes));
  const WriterMutexLock lock(engine_.mutex());
  CloseState();
  RETURN_IF_ERROR(engine_.directory().RestoreBase());
  // An earlier attempt may have failed between its last rename and the sync.
  RETURN_IF_ERROR(engine_.directory().Sync());
  RETURN_IF_ERROR(ReopenState());
  engine_.flushes().set_base(raft::Index());
  return absl::OkStatus();
}

}  // namespace flotilla::kv
