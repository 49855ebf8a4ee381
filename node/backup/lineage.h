// Proves that a backup belongs to the history of this cluster.
//
// Before an attempt writes any file, its job's row records its timestamp. A cluster that was put
// back to an earlier state lacks that record, as it lacks the data. The functions are pure.
#pragma once

#include <cstdint>
#include <set>

#include "shard/directory/image.h"

namespace flotilla {

// A job keeps its last few attempts as fixed64 timestamps in ArchiveJob::key. Earlier releases use
// that field only in restores, and preserve it.
void RecordAttempt(Timestamp attempt, ArchiveJob& job);

// The backups and attempts in the location `archive` that the cluster remembers.
std::set<Timestamp> KnownAttempts(const DirectoryImage& image, std::uint64_t archive);

}  // namespace flotilla
