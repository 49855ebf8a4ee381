#include "kv/store/capture_table.h"

#include <string>
#include <utility>
#include <variant>

#include "base/coding.h"
#include "base/planted.h"
#include "base/stable_hash.h"
#include "kv/engine/engine_errors.h"
#include "kv/format/control.h"
#include "kv/mvcc/digest.h"

namespace flotilla::kv {
namespace {

Status CaptureLost() {
  return Error(Reason::kNotReady, "its database was replaced during the check");
}

}  // namespace

void CaptureTable::Expect(CaptureId id) {
  const MutexLock lock(mutex_);
  views_.try_emplace(id);
}

void CaptureTable::Release(CaptureId id) {
  const ReaderMutexLock open(engine_.mutex());
  std::unique_ptr<View> released;  // Destroying it may delete files, so mutex_ is unlocked first.
  const MutexLock lock(mutex_);
  if (auto node = views_.extract(id)) released = std::move(node.mapped());
}

void CaptureTable::Clear() {
  const MutexLock lock(mutex_);
  std::erase_if(views_, [](const auto& one) { return one.second != nullptr; });
}

void CaptureTable::BeforeEntry(const raft::Entry& entry) {
  if (entry.kind != raft::EntryKind::kControl) return;
  const StatusOr<ControlCommand> command = DecodeControl(entry.payload.view());
  const Capture* const capture = command.ok() ? std::get_if<Capture>(&command->change) : nullptr;
  if (capture == nullptr) return;
  const MutexLock lock(mutex_);
  const auto found = views_.find(capture->id);
  if (found != views_.end() && !found->second) found->second = TakeView(entry.index);
}

std::unique_ptr<CaptureTable::View> CaptureTable::TakeView(raft::Index index) const {
  const Database& database = engine_.strand_database();
  auto view = std::make_unique<View>();
  view->range = engine_.strand_range();
  std::string metadata;
  AppendPrefixed(metadata, EncodeShardRange(view->range));
  AppendFixed64(metadata, applied_.last_timestamp().value());
  metadata += raft::EncodeConfiguration(applied_.mark().configuration);
  view->summary = {.index = index,
                   .safe_point = safe_point_.value(),
                   .sessions_digest = applier_.SessionsHash(),
                   .metadata_digest = StableHash(metadata)};
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  options.fill_cache = false;
  view->versions = database.IterateVersions(options);
  view->locks = database.Iterate(options, database.locks());
  if (const std::optional<Timestamp> since = database.indexed_since()) {
    view->index = {database.IterateHeads(options), database.Iterate(options, database.index()),
                   *since};
  }
  return view;
}

StatusOr<std::optional<CaptureSummary>> CaptureTable::Summary(CaptureId id) const {
  const MutexLock lock(mutex_);
  const auto found = views_.find(id);
  if (found == views_.end()) return CaptureLost();
  return found->second ? std::optional(found->second->summary) : std::nullopt;
}

StatusOr<DigestPage> CaptureTable::Digest(CaptureId id, const DigestRequest& request) {
  const ReaderMutexLock open(engine_.mutex());
  View* view = nullptr;
  {
    const MutexLock lock(mutex_);
    if (const auto found = views_.find(id); found != views_.end()) view = found->second.get();
  }
  if (view == nullptr) return CaptureLost();
  if (request.horizon < view->summary.safe_point && !Planted(Plant::kVerifyBelowSafePoint)) {
    return Error(Reason::kTimestampTooOld, "the horizon of a digest is below the safe point");
  }
  const bool locks = request.rows == CapturedRows::kLocks;
  rocksdb::Iterator& rows = locks ? *view->locks : *view->versions;
  if (Planted(Plant::kVerifyReadsLatest)) rows.Refresh().PermitUncheckedError();
  StatusOr<DigestPage> page =
      locks ? DigestLocks(rows, request)
            : DigestVersions(*view->versions, view->index, view->range, request);
  rocksdb::Status read = rows.status();
  if (read.ok() && view->index) read = view->index->heads->status();
  if (read.ok() && view->index) read = view->index->logs->status();
  // The verifier advises replacing only this replica.
  RETURN_IF_ERROR(engine_.LocateCorruption(FromRocks(read, engine_.path(), /*damage_advice=*/"")));
  if (!page.ok()) return Annotate(page.status(), engine_.path());
  return page;
}

}  // namespace flotilla::kv
