#include "node/recovery/replica_inspection.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "kv/format/command.h"
#include "kv/format/control.h"
#include "kv/format/key_codec.h"
#include "raft/ahead.h"

namespace flotilla {
namespace {

// Bounds of one node's list of transactions.
constexpr std::size_t kListedTransactionsMax = 10'000;
constexpr std::size_t kListedKeyBytesMax = 1 << 20;
// How far to look back for an entry with a timestamp.
constexpr std::uint64_t kEntriesWithoutTimestampMax = 16;

bool ChangesRange(const raft::Entry& entry) {
  if (entry.kind != raft::EntryKind::kControl) return false;
  const StatusOr<kv::ControlCommand> command = kv::DecodeControl(entry.payload.view());
  return !command.ok() || !std::holds_alternative<kv::Capture>(command->change);
}

StatusOr<raft::Index> FirstControlEntry(raft::Log* log, GroupId group, raft::IndexRange range) {
  while (!range.empty()) {
    ASSIGN_OR_RETURN(const std::vector<raft::Entry> page, raft::ReadPage(log, group, range));
    const auto found = std::ranges::find_if(page, ChangesRange);
    if (found != page.end()) return found->index;
    range.first = page.back().index.Next();
  }
  return raft::Index();
}

// The timestamp of the last command up to `last`; zero if the log has none near that index.
StatusOr<Timestamp> TimestampUpTo(raft::Log* log, GroupId group, const raft::CoreStatus& core,
                                  raft::Index last) {
  for (raft::Index index = last;
       index > core.snapshot.index && last - index < kEntriesWithoutTimestampMax;
       index = index.Previous()) {
    ASSIGN_OR_RETURN(const std::vector<raft::Entry> page,
                     raft::ReadPage(log, group, {index, index.Next()}));
    if (page.front().kind != raft::EntryKind::kCommand) continue;
    ASSIGN_OR_RETURN(const kv::CommandBatchReader batch,
                     kv::CommandBatchReader::Open(page.front().payload.view()));
    if (batch.first()) return batch.first();
  }
  return Timestamp();
}

// The timestamp of the key's version that `txn` has written; zero if there is none.
StatusOr<Timestamp> VersionWrittenBy(kv::Store& store, const std::string& encoded, kv::TxnId txn) {
  kv::HistoryRequest request;
  const kv::ShardRange range = store.range();
  if (range.start.empty() || range.frozen || !range.Contains(encoded) ||
      !kv::DecodeKey(encoded, request.keyspace, request.key)) {
    return Timestamp();
  }
  for (;;) {
    ASSIGN_OR_RETURN(const kv::HistoryPage page, store.History(request));
    for (const kv::HistoryVersion& version : page.versions) {
      if (version.transaction == txn) return version.timestamp;
      request.before = version.timestamp;
    }
    // A transaction's id is its start timestamp.
    if (!page.more || request.before.value() < txn.value()) return Timestamp();
  }
}

void SetRecoverySpan(const std::string& first, const std::string& last,
                     internal::RecoverySpan& out) {
  out.set_first(first);
  out.set_last(last);
}

}  // namespace

ReplicaSample SampleReplica(std::shared_ptr<Replica> replica) {
  const raft::Core& core = replica->group().core();
  return {.replica = std::move(replica),
          .core = core.Status(),
          .last_term = core.TermAt(core.last_index()).value_or(raft::Term())};
}

Status InspectReplica(const ReplicaSample& sample, raft::Log* log, internal::RecoveryReplica& out) {
  const GroupId group = sample.replica->id();
  const raft::CoreStatus& core = sample.core;
  const kv::Store& store = sample.replica->store();
  const auto changed = [&] {
    return Error(Reason::kNotReady, fmt::format("group {} is changing", group.value()));
  };
  const raft::Index applied = store.applied();
  const kv::ShardRange range = store.range();
  const raft::Configuration members = store.mark().configuration;
  Timestamp complete = store.last_timestamp();
  const bool ahead = !sample.replica->settled();
  if (store.range() != range) return changed();
  const StatusOr<raft::Index> control =
      FirstControlEntry(log, group, {applied.Next(), core.last.Next()});
  // Another leader may have overwritten what the store has applied beyond the commit index.
  const StatusOr<Timestamp> committed =
      ahead ? TimestampUpTo(log, group, core, core.commit) : complete;
  const StatusOr<Timestamp> logged =
      applied < core.last ? TimestampUpTo(log, group, core, core.last) : complete;
  // The log was truncated, or the entries are still on their way into it.
  if (!control.ok() || !committed.ok() || !logged.ok()) return changed();
  out.set_newest_timestamp(std::max(complete, *logged).value());
  complete = std::min(complete, *committed);
  out.set_group_id(group.value());
  out.set_term(core.term.value());
  out.set_last_term(sample.last_term.value());
  out.set_last_index(core.last.value());
  out.set_commit_index(core.commit.value());
  out.set_first_control_index(control->value());
  out.set_leads(core.role == raft::Role::kLeader);
  out.set_abstains(core.abstains);
  out.set_yielded(core.yielded);
  out.set_configuration(raft::EncodeConfiguration(core.configuration));
  out.set_applied_configuration(raft::EncodeConfiguration(members));
  out.set_range(kv::EncodeShardRange(range));
  out.set_complete_timestamp(complete.value());
  return absl::OkStatus();
}

void ListOpenTransactions(const std::vector<std::shared_ptr<Replica>>& replicas,
                          internal::RecoveryResponse& out) {
  std::map<kv::TxnId, internal::RecoveryTransaction> found;
  for (const std::shared_ptr<Replica>& replica : replicas) {
    const kv::Locks& locks = replica->store().locks();
    const kv::ShardRange range = replica->store().range();
    for (const kv::Obstacle& lock : locks.Holders(kListedTransactionsMax + 1)) {
      internal::RecoveryTransaction& txn = found[lock.holder.txn];
      txn.set_anchor(lock.holder.anchor);
      txn.set_valid_until_ms(lock.holder.valid_until_ms);
      SetRecoverySpan(range.start, range.end, *txn.add_locked());
      const Timestamp released = locks.ReleasedAt(lock.holder.txn);
      if (released) txn.set_commit_timestamp(released.value());
    }
    for (const kv::Obstacle& intent : locks.IntentsIn(range.start, range.end, Timestamp())) {
      const auto txn = found.find(intent.holder.txn);
      if (txn != found.end()) txn->second.add_keys(intent.key);
    }
    for (const auto& [anchor, id] : locks.UnresolvedBefore(UINT64_MAX, SIZE_MAX)) {
      const std::optional<kv::TxnRecord> record = locks.Record(anchor, id);
      if (!record || record->state == kv::TxnState::kAborted) continue;
      internal::RecoveryTransaction& txn = found[id];
      txn.set_anchor(anchor);
      txn.set_valid_until_ms(record->valid_until_ms);
      for (const kv::TxnPart& part : record->parts) {
        SetRecoverySpan(part.first, part.last, *txn.add_parts());
      }
      const bool committed = record->state == kv::TxnState::kCommitted;
      if (committed) txn.set_commit_timestamp(record->timestamp.value());
    }
  }
  // The oldest come first, and those are the ones that a disaster has cut.
  std::size_t bytes = 0;
  for (auto& [id, txn] : found) {
    if (std::cmp_equal(out.transactions_size(), kListedTransactionsMax)) {
      out.set_truncated(true);
      return;
    }
    txn.set_id(id.value());
    bytes += txn.ByteSizeLong();
    if (bytes > kListedKeyBytesMax) {
      txn.clear_keys();
      out.set_truncated(true);
    }
    *out.add_transactions() = std::move(txn);
  }
}

Status FindCommittedVersions(const std::vector<std::shared_ptr<Replica>>& replicas,
                             const internal::RecoveryRequest::FindCommits& request,
                             internal::RecoveryResponse& out) {
  for (const internal::RecoveryTransaction& txn : request.transactions()) {
    std::vector<std::string> keys(txn.keys().begin(), txn.keys().end());
    keys.push_back(txn.anchor());
    for (const internal::RecoverySpan& part : txn.parts()) keys.push_back(part.first());
    Timestamp commit;
    for (const std::shared_ptr<Replica>& replica : replicas) {
      for (auto key = keys.begin(); key != keys.end() && !commit; ++key) {
        ASSIGN_OR_RETURN(commit, VersionWrittenBy(replica->store(), *key, kv::TxnId(txn.id())));
      }
    }
    if (!commit) continue;
    internal::RecoveryTransaction& committed = *out.add_transactions();
    committed.set_id(txn.id());
    committed.set_commit_timestamp(commit.value());
  }
  return absl::OkStatus();
}

void EncodeDirectoryCopy(const DirectoryImage& image, internal::RecoveryResponse& out) {
  const auto add = [&](const auto& rows) {
    for (const auto& [id, row] : rows) {
      internal::RecoveryResponse::Row& added = *out.add_rows();
      added.set_key(RowKey(id));
      added.set_value(EncodeRow(row));
    }
  };
  add(image.keyspaces());
  add(image.shards());
  add(image.jobs());
  out.set_directory_timestamp(image.version().value());
}

StatusOr<DirectoryImage> DecodeDirectoryCopy(const internal::RecoveryResponse& in) {
  std::vector<kv::RowChange> rows;
  for (const internal::RecoveryResponse::Row& row : in.rows()) {
    rows.push_back({row.key(), row.value()});
  }
  DirectoryImage image;
  RETURN_IF_ERROR(image.Apply(rows, Timestamp(in.directory_timestamp())));
  return image;
}

}  // namespace flotilla
