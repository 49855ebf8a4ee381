// Finds the damaged files and backups of a location. It needs no cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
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

// The backups that cannot be restored whole, each with a cause. It is a check of bounded cost
// (FileChecker).
Task<StatusOr<std::map<Timestamp, Status>>> FindDamagedBackups(ObjectStore* store,
                                                               const Catalog* catalog);

}  // namespace flotilla::archive
