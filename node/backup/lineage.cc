#include "node/backup/lineage.h"

#include "base/coding.h"

namespace flotilla {

void RecordAttempt(Timestamp attempt, ArchiveJob& job) {
  constexpr std::size_t kAttemptsMax = 16;
  AppendFixed64(job.key, attempt.value());
  if (job.key.size() > kAttemptsMax * sizeof(std::uint64_t))
    job.key.erase(0, sizeof(std::uint64_t));
}

std::set<Timestamp> KnownAttempts(const DirectoryImage& image, std::uint64_t archive) {
  std::set<Timestamp> known;
  for (const auto& [id, job] : image.jobs()) {
    if (job.kind != JobKind::kBackup || job.archive->archive != archive) continue;
    if (job.archive->timestamp) known.insert(job.archive->timestamp);
    std::uint64_t attempt = 0;
    for (Reader reader(job.archive->key); reader.Fixed64(attempt);) known.emplace(attempt);
  }
  return known;
}

}  // namespace flotilla
