#include "node/backup/backup_plan.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <string_view>
#include <tuple>
#include <utility>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "shard/directory/protection.h"
#include "shard/directory/proto_rows.h"

namespace flotilla {
namespace {

// From each key to the next: the timestamp up to which the location has that span.
using SavedSpans = std::map<std::string, Timestamp>;

void SplitSavedAt(SavedSpans& saved, const std::string& key) {
  saved.emplace(key, std::prev(saved.upper_bound(key))->second);
}

void MarkSaved(SavedSpans& saved, const internal::ManifestSpan& span, Timestamp timestamp) {
  if (span.start() < saved.begin()->first || span.end() > saved.rbegin()->first ||
      span.start() >= span.end()) {
    return;
  }
  SplitSavedAt(saved, span.end());
  saved.erase(saved.lower_bound(span.start()), saved.find(span.end()));
  const auto added = saved.emplace(span.start(), timestamp).first;
  if (added != saved.begin() && std::prev(added)->second == timestamp) saved.erase(added);
}

// Takes over the chunks of earlier attempts as runs, one for each attempt.
void AdoptProgress(const BackupBasis& basis, archive::ManifestKeyspace& entry, SavedSpans& saved) {
  Timestamp attempt;
  for (const archive::Manifest& file : basis.progress()) {
    const archive::ManifestKeyspace* done = archive::FindEntry(file, entry.keyspace().id());
    if (done == nullptr || done->parent() != entry.parent() ||
        done->key_metadata() != entry.key_metadata() ||
        done->keyspace().restored_timestamp() != entry.keyspace().restored_timestamp()) {
      continue;
    }
    if (std::exchange(attempt, Timestamp(file.timestamp())) != Timestamp(file.timestamp())) {
      entry.add_runs();
    }
    for (const archive::Run& run : done->runs()) entry.mutable_runs()->rbegin()->MergeFrom(run);
    for (const internal::ManifestSpan& span : done->covered()) MarkSaved(saved, span, attempt);
    if (done->deletions_missing()) entry.set_deletions_missing(true);
    entry.set_restorable_from(std::max(entry.restorable_from(), done->restorable_from()));
  }
  for (archive::Run& run : *entry.mutable_runs()) SortRun(run);
}

// The earliest time whose state the keyspace's versions show, if they have not been collected.
Timestamp StartOfCoverage(const DirectoryImage& image, const KeyspaceDescriptor& keyspace,
                          const BackupBasis& basis, Timestamp timestamp) {
  const BackupChain* const chain = basis.FindChain(keyspace.name);
  const bool continues = chain != nullptr
                             ? chain->is_ancestor && chain->keyspace == keyspace.id.value()
                             : basis.newest_is_ancestor();
  if (!continues) return timestamp;
  Timestamp start = chain != nullptr ? chain->last : basis.newest();
  for (const auto& [id, job] : image.jobs()) {
    if (job.updated <= start) continue;
    // The dropped keyspace may have had this name.
    if (job.kind == JobKind::kDropKeyspace && chain == nullptr) start = job.updated;
    // Clients have not seen the keyspace while it was being filled.
    if (job.kind == JobKind::kRestore && !job.archive->lost_at &&
        std::ranges::contains(job.archive->keyspaces, keyspace.name)) {
      start = job.state == JobState::kDone ? job.updated : timestamp;
    }
  }
  return std::min(std::max(start, keyspace.restored_at), timestamp);
}

}  // namespace

void SortRun(archive::Run& run) {
  // Chunks with the same start hold versions of one key. The numbers in their names order them.
  const auto order = [](const archive::Chunk* chunk) {
    return std::tuple<std::string_view, std::size_t, std::string_view>(
        chunk->start(), chunk->name().size(), chunk->name());
  };
  std::sort(run.mutable_chunks()->pointer_begin(), run.mutable_chunks()->pointer_end(),
            [&](const archive::Chunk* a, const archive::Chunk* b) { return order(a) < order(b); });
}

KeyspaceBackupPlan PlanKeyspaceBackup(const DirectoryImage& image,
                                      const KeyspaceDescriptor& keyspace, const BackupBasis& basis,
                                      Timestamp timestamp) {
  KeyspaceBackupPlan plan;
  archive::ManifestKeyspace& entry = plan.entry;
  internal::StoredRow row;
  std::ignore = row.ParseFromString(EncodeProtoRow(keyspace).substr(1));
  *entry.mutable_keyspace() = row.keyspace();
  entry.set_key_metadata(image.cluster_version() >= kWholeBackupsVersion);
  Timestamp parent;
  if (const BackupChain* chain = basis.FindChain(keyspace.name);
      chain != nullptr && chain->keyspace == keyspace.id.value()) {
    // Restored versions may be older than the last backup, which does not have them.
    const bool restored =
        chain->last <= keyspace.restored_at && !Planted(Plant::kRestoreKeepsChain);
    if (!chain->backups.empty() && !restored && chain->key_metadata == entry.key_metadata())
      parent = chain->last;
    if (!chain->problem.empty() && !archive::HoldsLeases(entry)) {
      plan.notice = "keyspace " + keyspace.name + " gets a full backup, because " + chain->problem;
    }
  }
  if (LostRangesOf(image, keyspace) > 0) {
    entry.set_has_lost_ranges(entry.key_metadata());
    plan.notice = "warning: the backup lacks the lost ranges of keyspace " + keyspace.name +
                  ": fill them with `kvctl restore SRC --lost`";
  }
  entry.set_parent(parent.value());
  // A full backup that follows others is stored with its history, so that it leaves no gap.
  const Timestamp covered_from = StartOfCoverage(image, keyspace, basis, timestamp);
  entry.set_restorable_from(covered_from.value());

  const std::string start = kv::KeyspaceStart(keyspace.id);
  const std::string end = kv::KeyspaceEnd(keyspace.id);
  SavedSpans saved = {{start, parent}, {end, parent}};
  AdoptProgress(basis, entry, saved);

  for (const ShardDescriptor* shard : image.Overlapping(start, end)) {
    entry.set_shards(entry.shards() + 1);
    if (shard->start <= start) continue;
    SplitSavedAt(saved, shard->start);
    if (!kv::IsHashed(keyspace.id)) entry.add_split_keys(kv::UserKeyAt(shard->start));
  }
  for (auto span = saved.begin(); span->first != end; ++span) {
    plan.spans.push_back({.start = span->first,
                          .end = std::next(span)->first,
                          .as_of = timestamp,
                          .history = span->second || covered_from < timestamp,
                          .since = span->second,
                          .key_metadata = entry.key_metadata()});
  }
  return plan;
}

}  // namespace flotilla
