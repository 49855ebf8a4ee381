#include "node/backup/backup_plan.h"

#include <algorithm>
#include <iterator>
#include <string_view>
#include <tuple>
#include <utility>

#include "kv/format/key_codec.h"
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
  for (const archive::Manifest& file : basis.progress) {
    const archive::ManifestKeyspace* done = archive::FindEntry(file, entry.keyspace().id());
    if (done == nullptr || done->parent() != entry.parent()) continue;
    if (std::exchange(attempt, Timestamp(file.timestamp())) != Timestamp(file.timestamp())) {
      entry.add_runs();
    }
    for (const archive::Run& run : done->runs()) entry.mutable_runs()->rbegin()->MergeFrom(run);
    for (const internal::ManifestSpan& span : done->covered()) MarkSaved(saved, span, attempt);
    if (done->deletions_missing()) entry.set_deletions_missing(true);
  }
  for (archive::Run& run : *entry.mutable_runs()) SortRun(run);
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

BackupBasis BasisOf(const archive::Catalog& catalog, bool full,
                    std::map<std::string, StatusOr<archive::Manifest>> progress) {
  BackupBasis basis;
  std::map<std::uint32_t, const archive::ManifestKeyspace*> entries;
  for (const auto& [timestamp, manifest] : catalog.backups) {
    basis.newest = timestamp;
    if (!manifest.ok() || full) continue;
    for (const archive::ManifestKeyspace& entry : manifest->keyspaces()) {
      basis.parents[entry.keyspace().id()] = timestamp;
      entries[entry.keyspace().id()] = &entry;
    }
  }
  for (const auto& [id, entry] : entries) {
    if (!catalog.RunsOf(*entry).ok()) basis.parents.erase(id);
  }
  for (auto& [name, file] : progress) {
    if (file.ok() && Timestamp(file->timestamp()) > basis.newest) {
      basis.progress.push_back(*std::move(file));
    }
  }
  return basis;
}

void ForgetBackupsBefore(Timestamp recovered_at, BackupBasis& basis) {
  std::erase_if(basis.parents, [&](const auto& one) { return one.second < recovered_at; });
  std::erase_if(basis.progress, [&](const archive::Manifest& file) {
    return Timestamp(file.timestamp()) < recovered_at;
  });
}

KeyspaceBackupPlan PlanKeyspaceBackup(const DirectoryImage& image,
                                      const KeyspaceDescriptor& keyspace, const BackupBasis& basis,
                                      Timestamp timestamp) {
  KeyspaceBackupPlan plan;
  archive::ManifestKeyspace& entry = plan.entry;
  internal::StoredRow row;
  row.ParseFromString(EncodeProtoRow(keyspace).substr(1));
  *entry.mutable_keyspace() = row.keyspace();
  const auto found = basis.parents.find(keyspace.id.value());
  const Timestamp parent = found != basis.parents.end() ? found->second : Timestamp();
  entry.set_parent(parent.value());

  const std::string start = kv::KeyspaceStart(keyspace.id);
  const std::string end = kv::KeyspaceEnd(keyspace.id);
  SavedSpans saved = {{start, parent}, {end, parent}};
  AdoptProgress(basis, entry, saved);
  // A keyspace that is new in a series of backups is stored with its history, so that the series
  // covers the time since the last backup for all keyspaces.
  const bool joins_series = !parent && !basis.parents.empty() && entry.runs().empty();
  entry.set_restorable_from((parent ? parent : joins_series ? basis.newest : timestamp).value());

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
                          .history = span->second || joins_series,
                          .since = span->second});
  }
  return plan;
}

}  // namespace flotilla
