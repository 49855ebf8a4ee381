#include "archive/file_checker.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "archive/catalog_reader.h"
#include "archive/run_merger.h"
#include "base/task_status.h"

namespace flotilla::archive {
namespace {

constexpr std::size_t kVerifyReadsInFlight = 8;
// A smaller file counts as this large, for the cost of its request.
constexpr std::uint64_t kSampledFileBytesMin = 128 << 10;
constexpr std::size_t kListedPerCheck = 1000;

const ObjectInfo* FindListed(const std::vector<ObjectInfo>& files, const std::string& name) {
  const auto file = std::ranges::lower_bound(files, name, {}, &ObjectInfo::name);
  return file != files.end() && file->name == name ? &*file : nullptr;
}

}  // namespace

Task<StatusOr<FileProblems>> VerifyChunks(ObjectStore* store, std::vector<const Chunk*> chunks,
                                          std::function<void(const Chunk&)> on_read) {
  FileProblems problems;
  std::deque<Pending<StatusOr<Bytes>>> reads;
  std::size_t next = 0;
  for (const Chunk* chunk : chunks) {
    for (; next < chunks.size() && reads.size() < kVerifyReadsInFlight; ++next) {
      reads.push_back(StartGet(*store, chunks[next]->name()));
    }
    const StatusOr<Bytes> object = co_await reads.front().Get();
    reads.pop_front();
    const StatusOr<std::string> block = DecodeChunk(*chunk, object);
    const Status checked = block.ok() ? CheckRows(*chunk, *block) : block.status();
    if (!checked.ok() && ReasonOf(checked) != Reason::kBackupDamaged) co_return checked;
    if (!checked.ok()) problems.emplace(chunk->name(), checked);
    if (on_read) on_read(*chunk);
  }
  co_return problems;
}

std::vector<const Chunk*> FileChecker::Sample(const std::vector<const Chunk*>& chunks,
                                              std::uint64_t budget_bytes) {
  std::vector<const Chunk*> sample;
  std::uint64_t spent = overdrawn_bytes_;
  while (sample.size() < chunks.size() && spent < budget_bytes) {
    next_sampled_ %= chunks.size();
    sample.push_back(chunks[next_sampled_++]);
    spent += std::max(sample.back()->raw_bytes(), kSampledFileBytesMin);
  }
  overdrawn_bytes_ = spent - std::min(spent, budget_bytes);
  return sample;
}

Task<Status> FileChecker::VerifyManifests(std::vector<std::string> names, FileProblems* problems) {
  CO_ASSIGN_OR_RETURN(const auto manifests, co_await ReadManifests(store_, marker_, names));
  for (const std::string& name : names) {
    const auto read = manifests.find(name);
    const Status status =
        read == manifests.end() ? DamagedFile(name, "is missing") : read->second.status();
    if (!status.ok()) problems->emplace(name, status);
  }
  co_return absl::OkStatus();
}

Task<Status> FileChecker::CompareWithListing(std::vector<const Chunk*> chunks,
                                             std::vector<Timestamp> backups,
                                             FileProblems* problems) {
  CO_ASSIGN_OR_RETURN(auto files, co_await ListObjects(store_, kDataFolder));
  // Every file in use was written before the newest manifest.
  std::uint64_t complete_ms = UINT64_MAX;
  if (!backups.empty()) {
    CO_ASSIGN_OR_RETURN(const auto manifests, co_await ListObjects(store_, kManifestFolder));
    const ObjectInfo* const newest = FindListed(manifests, ManifestName(std::ranges::max(backups)));
    if (newest != nullptr) complete_ms = newest->modified_ms;
    files.append_range(manifests);
    std::ranges::sort(files, {}, &ObjectInfo::name);
  }
  const auto is_overwritten = [&](const ObjectInfo& file) {
    const ObjectInfo* const known = FindListed(listed_, file.name);
    return known != nullptr ? file.modified_ms != known->modified_ms
                            : file.modified_ms > complete_ms;
  };
  std::vector<const Chunk*> suspects;
  for (const Chunk* chunk : chunks) {
    const ObjectInfo* const file = FindListed(files, chunk->name());
    if (file == nullptr || file->bytes != chunk->bytes()) {
      problems->emplace(
          chunk->name(),
          DamagedFile(chunk->name(), file != nullptr ? "has the wrong size" : "is missing"));
    } else if (is_overwritten(*file)) {
      suspects.push_back(chunk);
    }
  }
  std::vector<std::string> suspect_manifests;
  for (const Timestamp backup : backups) {
    const std::string name = ManifestName(backup);
    const ObjectInfo* const file = FindListed(files, name);
    if (file == nullptr) {
      problems->emplace(name, DamagedFile(name, "is missing"));
    } else if (is_overwritten(*file)) {
      suspect_manifests.push_back(name);
    }
  }
  CO_ASSIGN_OR_RETURN(FileProblems corrupt, co_await VerifyChunks(store_, std::move(suspects)));
  problems->merge(corrupt);
  CO_RETURN_IF_ERROR(co_await VerifyManifests(std::move(suspect_manifests), problems));
  listings_to_skip_ = files.size() / kListedPerCheck;
  listed_ = std::move(files);
  co_return absl::OkStatus();
}

Task<StatusOr<FileProblems>> FileChecker::Check(std::vector<const Chunk*> chunks,
                                                std::vector<Timestamp> backups,
                                                std::uint64_t budget_bytes) {
  std::vector<const Chunk*> sample = Sample(chunks, budget_bytes);
  const bool reads_all = sample.size() == chunks.size() && backups.empty();
  CO_ASSIGN_OR_RETURN(FileProblems problems, co_await VerifyChunks(store_, std::move(sample)));
  if (reads_all) co_return problems;
  std::vector<std::string> names;
  if (!backups.empty()) {
    names = {ManifestName(std::ranges::max(backups)),
             ManifestName(backups[random_.Below(backups.size())])};
  }
  CO_RETURN_IF_ERROR(co_await VerifyManifests(std::move(names), &problems));
  if (listings_to_skip_ > 0) {
    --listings_to_skip_;
  } else {
    CO_RETURN_IF_ERROR(
        co_await CompareWithListing(std::move(chunks), std::move(backups), &problems));
  }
  co_return problems;
}

}  // namespace flotilla::archive
