#include "kv/apply/applied_state.h"

#include <fmt/format.h>

#include <optional>

#include "base/check.h"
#include "base/coding.h"

namespace flotilla::kv {
namespace {

bool DecodeAppliedRow(std::string_view row, AppliedRecord& record) {
  Reader reader(row);
  std::uint64_t index = 0;
  std::uint64_t term = 0;
  std::uint64_t last_timestamp = 0;
  if (!reader.Fixed64(index) || !reader.Fixed64(term) || !reader.Fixed64(last_timestamp)) {
    return false;
  }
  // An earlier format has no safe point, so nothing older is known to be kept.
  std::uint64_t safe_point = last_timestamp;
  if (!reader.empty() && !reader.Fixed64(safe_point)) return false;
  record.mark.index = raft::Index(index);
  record.mark.term = raft::Term(term);
  record.last_timestamp = Timestamp(last_timestamp);
  record.safe_point = Timestamp(safe_point);
  return true;
}

}  // namespace

StatusOr<AppliedRecord> ReadAppliedRecord(const Database& database, const std::string& path) {
  AppliedRecord record;
  ASSIGN_OR_RETURN(std::optional<std::string> row, database.ReadMeta(kAppliedKey, path));
  if (row && !DecodeAppliedRow(*row, record)) {
    return Error(Reason::kDataDamaged, fmt::format("{}: the applied index is malformed", path));
  }
  ASSIGN_OR_RETURN(row, database.ReadMeta(kConfigurationKey, path));
  if (row && !raft::DecodeConfiguration(*row, record.mark.configuration)) {
    return Error(Reason::kDataDamaged, fmt::format("{}: the configuration is malformed", path));
  }
  return record;
}

std::string EncodeAppliedRow(const raft::Entry& last, Timestamp last_timestamp,
                             Timestamp safe_point) {
  std::string row;
  AppendFixed64(row, last.index.value());
  AppendFixed64(row, last.term.value());
  AppendFixed64(row, last_timestamp.value());
  AppendFixed64(row, safe_point.value());
  return row;
}

raft::SnapshotMark AppliedState::mark() const {
  const MutexLock lock(mutex_);
  return mark_;
}

void AppliedState::Reset(const AppliedRecord& record) {
  {
    const MutexLock lock(mutex_);
    mark_ = record.mark;
  }
  configuration_unwritten_ = false;
  last_timestamp_.store(record.last_timestamp.value());
  visible_timestamp_.store(record.last_timestamp.value());
}

bool AppliedState::NoteConfiguration(const raft::Entry& entry) {
  const MutexLock lock(mutex_);
  const raft::Configuration before = mark_.configuration;
  CHECK(raft::DecodeConfiguration(entry.payload.view(), mark_.configuration));
  configuration_unwritten_ = true;
  // A group's first configuration is not a change.
  return before != raft::Configuration() && before != mark_.configuration;
}

Status AppliedState::AddToBatch(const Database& database, const raft::Entry& last,
                                Timestamp safe_point, rocksdb::WriteBatch& batch) {
  // These rows come last, so that a flush of `meta` reports a sequence number that covers the
  // whole batch.
  const std::string row = EncodeAppliedRow(last, last_timestamp(), safe_point);
  RETURN_IF_ERROR(FromRocks(batch.Put(database.meta(), kAppliedKey, row), "commit"));
  if (configuration_unwritten_) {
    const auto configuration = raft::EncodeConfiguration(mark().configuration);
    RETURN_IF_ERROR(
        FromRocks(batch.Put(database.meta(), kConfigurationKey, configuration), "commit"));
  }
  const MutexLock lock(mutex_);
  mark_.index = last.index;
  mark_.term = last.term;
  return absl::OkStatus();
}

void AppliedState::Publish(raft::Index index) {
  configuration_unwritten_ = false;
  visible_timestamp_.store(last_timestamp_.load());
  index_.store(index.value());
}

}  // namespace flotilla::kv
