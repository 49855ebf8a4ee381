// Removes old backups from a location. It needs no cluster.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "archive/catalog.h"

namespace flotilla::archive {

struct PruneOptions {
  // Every point in time from here on stays restorable, and so does the newest backup before it.
  Timestamp keep_from;
  bool dry_run = false;
  // Also removes the last backups of dropped keyspaces and of lost ranges.
  bool discard_last_copies = false;
};

struct PruneReport {
  std::uint64_t removed_backups = 0;
  std::uint64_t kept_backups = 0;
  // Incremental backups that became full ones.
  std::uint64_t merged_backups = 0;
  // Zero in a dry run.
  std::uint64_t deleted_bytes = 0;
  // Why older backups were kept.
  std::vector<std::string> notices = {};
};

// Merges the backups that are too old into the oldest one that is kept, then deletes them and old
// files that no backup uses. After an interruption at any point, the kept backups are whole. A
// backup or another prune may run at the same time. BACKUP_DAMAGED, and nothing has changed, unless
// the backups that take the place of the removed ones are intact.
Task<StatusOr<PruneReport>> PruneArchive(ObjectStore* store, PruneOptions options);

}  // namespace flotilla::archive
