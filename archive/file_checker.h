// Checks the files that a command is about to rely on. The tasks fail only if the store does.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "archive/files.h"
#include "base/random.h"

namespace flotilla::archive {

// BACKUP_DAMAGED for each file that is missing or corrupt, by name.
using FileProblems = std::map<std::string, Status>;

// Reads every byte.
Task<StatusOr<FileProblems>> VerifyChunks(ObjectStore* store, std::vector<const Chunk*> chunks,
                                          std::function<void(const Chunk&)> on_read = nullptr);

// A check that can be repeated cheaply. It compares all names and sizes with a listing, and reads
// the files that have been overwritten. Against silent corruption it also reads as many chunks as
// its budget allows, from a random place on, where the next call continues.
class FileChecker {
 public:
  // `store` outlives the checker.
  FileChecker(ObjectStore* store, Marker marker, std::uint64_t seed)
      : store_(store), marker_(marker), random_(seed) {}

  // Also reads the manifests of the newest of `backups` and of a random one. A call may skip the
  // listing or the sample, so that calls average 1,000 listed files and `budget_bytes` of reads.
  Task<StatusOr<FileProblems>> Check(std::vector<const Chunk*> chunks,
                                     std::vector<Timestamp> backups, std::uint64_t budget_bytes);

 private:
  std::vector<const Chunk*> Sample(const std::vector<const Chunk*>& chunks,
                                   std::uint64_t budget_bytes);
  Task<Status> VerifyManifests(std::vector<std::string> names, FileProblems* problems);
  Task<Status> CompareWithListing(std::vector<const Chunk*> chunks, std::vector<Timestamp> backups,
                                  FileProblems* problems);

  ObjectStore* const store_;
  const Marker marker_;
  Random random_;
  std::size_t next_sampled_ = random_.Below(UINT32_MAX);
  // The last listing of the data and the manifests, sorted by name.
  std::vector<ObjectInfo> listed_;
  // What earlier checks have read beyond their budgets.
  std::uint64_t overdrawn_bytes_ = 0;
  std::size_t listings_to_skip_ = 0;
};

}  // namespace flotilla::archive
