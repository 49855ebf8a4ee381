// Verifying and pruning a backup location. Neither needs a cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "archive/catalog.h"

namespace flotilla::archive {

struct VerifyReport {
  std::uint64_t backups = 0;
  std::uint64_t files = 0;
  std::uint64_t bytes = 0;
  std::uint64_t rows = 0;
  // One for each damaged or missing file.
  std::vector<Status> problems;
};

// Reads every file of every backup. Fails only if the store does, or if there is no backup.
Task<StatusOr<VerifyReport>> VerifyArchive(ObjectStore* store,
                                           std::function<void(const VerifyReport&)> on_progress);

struct PruneOptions {
  // Every point in time from here on stays restorable, and so does the newest backup before it.
  Timestamp keep_from;
  bool dry_run = false;
  // A random number, for the names of new files.
  std::uint64_t writer = 0;
};

struct PruneReport {
  std::uint64_t removed_backups = 0;
  std::uint64_t kept_backups = 0;
  // Incremental backups that became full ones.
  std::uint64_t merged_backups = 0;
  // Zero in a dry run.
  std::uint64_t deleted_bytes = 0;
};

// Merges the backups that are too old into the oldest one that is kept, then deletes them and all
// files that no backup uses. After an interruption at any point, the kept backups are whole. A
// backup may run at the same time, but no second prune.
Task<StatusOr<PruneReport>> PruneArchive(ObjectStore* store, PruneOptions options);

}  // namespace flotilla::archive
