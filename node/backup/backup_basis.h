// BackupBasis: the earlier backups and attempts in a location that a new backup may build on.
// Pure state.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "archive/catalog_reader.h"
#include "archive/file_checker.h"

namespace flotilla {

// The last backup of a keyspace, and what it is restored from.
struct BackupChain {
  std::uint32_t keyspace = 0;
  Timestamp last = {};
  // The cluster has gone through the state that `last` holds.
  bool is_ancestor = true;
  // Oldest first. Empty if the next backup must be a full one.
  std::vector<Timestamp> backups = {};
  std::vector<archive::Chunk> chunks = {};
  std::uint64_t base_bytes = 0;
  // Why it has ended, if the operator should know.
  std::string problem = {};
  // As in its entries.
  bool key_metadata = false;

  void Extend(Timestamp backup, const archive::ManifestKeyspace& entry);
  void End(std::string why);
};

class BackupBasis {
 public:
  // Of `keyspaces`, or of all if that is empty. `known` is the result of KnownAttempts().
  BackupBasis(const archive::Catalog& catalog, const std::vector<std::string>& keyspaces,
              const std::set<Timestamp>& known, const archive::ManifestFiles& progress);

  // The newest complete backup; zero if there is none.
  Timestamp newest() const { return newest_; }
  bool newest_is_ancestor() const { return newest_is_ancestor_; }
  // Null if the location has no keyspace of that name, or shows that it was dropped.
  const BackupChain* FindChain(const std::string& name) const;
  // The usable progress files of the attempts since newest(), in the order of their names.
  const std::vector<archive::Manifest>& progress() const { return progress_; }
  std::uint32_t progress_checksum() const { return progress_checksum_; }

  // The files that the next backup would depend on.
  std::vector<const archive::Chunk*> Chunks() const;
  std::vector<Timestamp> Backups() const;

  // Makes the next backup a full one.
  void EndChains();
  void ForgetDamaged(const archive::FileProblems& problems);
  // A backup from before a recovery may hold writes that were lost, so no later one builds on it.
  void ForgetBefore(Timestamp recovered_at);
  // A backup is complete.
  void Add(const archive::Manifest& manifest);
  // The value of Manifest::has_all_names for the next backup.
  bool HasAllNames(const archive::Manifest& next) const;

 private:
  void NoteNames(const archive::Manifest& newest);

  // The names of all keyspaces in the location. Empty if they are not known.
  std::vector<std::string> names_;
  void AdoptProgress(const archive::ManifestFiles& files, const std::set<Timestamp>& known);
  std::vector<const archive::Chunk*> ProgressChunks() const;
  void ForgetProgress();

  Timestamp newest_;
  bool newest_is_ancestor_;
  std::map<std::string, BackupChain> chains_;
  std::vector<archive::Manifest> progress_;
  std::uint32_t progress_checksum_ = 0;
};

}  // namespace flotilla
