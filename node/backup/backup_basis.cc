#include "node/backup/backup_basis.h"

#include <algorithm>
#include <utility>

#include "base/crc32c.h"
#include "base/planted.h"

namespace flotilla {
namespace {

// A restore reads every manifest of its chain, so a new full backup ends a long one. The limit
// grows with the size of the last, which bounds the added bytes per backup.
bool IsLongEnough(const BackupChain& chain) {
  constexpr std::uint64_t kBaseBytesPerBackup = 256 << 10;
  return chain.backups.size() >=
         std::clamp<std::uint64_t>(chain.base_bytes / kBaseBytesPerBackup, 64, 10'000);
}

}  // namespace

void BackupChain::Extend(Timestamp backup, const archive::ManifestKeyspace& entry) {
  if (entry.parent() == 0) *this = {.keyspace = entry.keyspace().id()};
  key_metadata = entry.key_metadata();
  last = backup;
  backups.push_back(backup);
  std::vector<const archive::Chunk*> added;
  archive::AppendChunks(entry, added);
  for (const archive::Chunk* chunk : added) {
    chunks.emplace_back(*chunk).clear_start();
    if (entry.parent() == 0) base_bytes += chunk->raw_bytes();
  }
}

void BackupChain::End(std::string why) {
  backups.clear();
  chunks.clear();
  problem = std::move(why);
}

BackupBasis::BackupBasis(const archive::Catalog& catalog, const std::vector<std::string>& keyspaces,
                         const std::set<Timestamp>& known, const archive::ManifestFiles& progress)
    : newest_(catalog.newest), newest_is_ancestor_(known.contains(newest_)) {
  if (const auto last = catalog.backups.find(newest_);
      last != catalog.backups.end() && last->second.ok())
    NoteNames(*last->second);
  for (const auto& [name, last] : catalog.NewestOfEachKeyspace()) {
    if (name != archive::kLeasesEntry && !keyspaces.empty() &&
        !std::ranges::contains(keyspaces, name))
      continue;
    const archive::ManifestKeyspace& entry = *archive::FindEntry(*catalog.backups.at(last), name);
    BackupChain& chain =
        chains_[name] = {.keyspace = entry.keyspace().id(),
                         .last = last,
                         .is_ancestor = (newest_is_ancestor_ && known.contains(last)) ||
                                        Planted(Plant::kBackupLineageIgnored)};
    const auto links = catalog.ChainOf(entry);
    if (!chain.is_ancestor) {
      chain.End("the cluster has no record of its last backup, and may have been rolled back");
    } else if (!links.ok()) {
      chain.End(std::string(MessageOf(links.status())));
    } else {
      for (std::size_t i = links->size(); i-- > 0;) {
        chain.Extend(i == 0 ? last : Timestamp((*links)[i - 1]->parent()), *(*links)[i]);
      }
      if (IsLongEnough(chain)) chain.End("");
    }
  }
  AdoptProgress(progress, known);
}

// An attempt stores only the changes of the spans that earlier ones have saved. Its files therefore
// count only together with exactly those that it has built on.
void BackupBasis::AdoptProgress(const archive::ManifestFiles& files,
                                const std::set<Timestamp>& known) {
  Timestamp attempt;
  std::string suffix;
  for (const auto& [name, file] : files) {
    const Timestamp timestamp(file.ok() ? file->timestamp() : 0);
    if (timestamp <= newest_ || !known.contains(timestamp)) continue;
    if (std::exchange(attempt, timestamp) != timestamp) {
      if (name.ends_with(archive::ProgressSuffix(0))) ForgetProgress();
      suffix = archive::ProgressSuffix(progress_checksum_);
    }
    if (!name.ends_with(suffix)) continue;
    progress_.push_back(*file);
    progress_checksum_ = ExtendCrc32c(progress_checksum_, name) | 1;
  }
}

void BackupBasis::ForgetProgress() {
  progress_.clear();
  progress_checksum_ = 0;
}

const BackupChain* BackupBasis::FindChain(const std::string& name) const {
  const auto found = chains_.find(name);
  return found == chains_.end() ? nullptr : &found->second;
}

std::vector<const archive::Chunk*> BackupBasis::ProgressChunks() const {
  std::vector<const archive::Chunk*> chunks;
  for (const archive::Manifest& file : progress_) {
    for (const auto& entry : file.keyspaces()) archive::AppendChunks(entry, chunks);
  }
  return chunks;
}

std::vector<const archive::Chunk*> BackupBasis::Chunks() const {
  std::vector<const archive::Chunk*> chunks = ProgressChunks();
  for (const auto& [name, chain] : chains_) {
    for (const archive::Chunk& chunk : chain.chunks) chunks.push_back(&chunk);
  }
  return chunks;
}

std::vector<Timestamp> BackupBasis::Backups() const {
  std::set<Timestamp> backups;
  for (const auto& [name, chain] : chains_)
    backups.insert(chain.backups.begin(), chain.backups.end());
  return {backups.begin(), backups.end()};
}

void BackupBasis::EndChains() {
  for (auto& [name, chain] : chains_) chain.End("");
}

void BackupBasis::ForgetDamaged(const archive::FileProblems& problems) {
  const auto is_damaged = [&](const std::string& name) { return problems.contains(name); };
  if (std::ranges::any_of(ProgressChunks(), is_damaged, &archive::Chunk::name)) ForgetProgress();
  for (auto& [name, chain] : chains_) {
    const auto chunk = std::ranges::find_if(chain.chunks, is_damaged, &archive::Chunk::name);
    if (chunk != chain.chunks.end()) chain.End(std::string(MessageOf(problems.at(chunk->name()))));
  }
}

void BackupBasis::NoteNames(const archive::Manifest& newest) {
  names_.clear();
  if (!newest.has_all_names()) return;
  for (const auto& entry : newest.keyspaces()) names_.push_back(entry.keyspace().name());
}

bool BackupBasis::HasAllNames(const archive::Manifest& next) const {
  const auto is_in_next = [&](const std::string& name) {
    return archive::FindEntry(next, name) != nullptr;
  };
  return !newest_ || (!names_.empty() && std::ranges::all_of(names_, is_in_next));
}

void BackupBasis::ForgetBefore(Timestamp recovered_at) {
  if (newest_ < recovered_at) newest_is_ancestor_ = false;
  for (auto& [name, chain] : chains_) {
    if (chain.last >= recovered_at) continue;
    chain.is_ancestor = false;
    chain.End("the cluster was recovered after its last backup");
  }
  if (!progress_.empty() && progress_.front().timestamp() < recovered_at.value()) ForgetProgress();
}

void BackupBasis::Add(const archive::Manifest& manifest) {
  newest_ = Timestamp(manifest.timestamp());
  newest_is_ancestor_ = true;
  ForgetProgress();
  NoteNames(manifest);
  for (const archive::ManifestKeyspace& entry : manifest.keyspaces()) {
    BackupChain& chain = chains_[entry.keyspace().name()];
    chain.Extend(newest_, entry);
    if (IsLongEnough(chain)) chain.End("");
  }
  std::erase_if(chains_, [&](const auto& one) { return one.second.last != newest_; });
}

}  // namespace flotilla
