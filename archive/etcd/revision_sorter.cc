#include "archive/etcd/revision_sorter.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <system_error>

#include "base/coding.h"

namespace flotilla::archive {
namespace {

// u64 revision | u32 size
constexpr std::size_t kSortedHeaderBytes = 12;
constexpr std::size_t kSortedIoBytesMin = 4 << 10;
constexpr std::size_t kSortedIoBytesMax = 256 << 10;

Status SorterFileError(std::string_view action, const std::string& directory, int code) {
  return Error(code == ENOSPC || code == EDQUOT ? Reason::kDiskFull : Reason::kInternal,
               fmt::format("cannot {} a temporary file in {}: {}", action, directory,
                           std::generic_category().message(code)));
}

}  // namespace

StatusOr<std::unique_ptr<RevisionSorter>> RevisionSorter::Open(const std::string& directory,
                                                               std::size_t memory_bytes) {
  int descriptor = open(directory.c_str(), O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
  if (descriptor < 0) {
    // Not every file system has O_TMPFILE.
    std::string path = directory + "/etcd-snapshot-" + std::string(6, 'X');
    descriptor = mkostemp(path.data(), O_CLOEXEC);
    if (descriptor < 0) return SorterFileError("create", directory, errno);
    unlink(path.c_str());
  }
  return std::unique_ptr<RevisionSorter>(new RevisionSorter(directory, descriptor, memory_bytes));
}

RevisionSorter::~RevisionSorter() { close(descriptor_); }

Status RevisionSorter::Add(std::uint64_t revision, std::string_view data) {
  const std::size_t held = pending_.size() + order_.size() * sizeof(Entry);
  if (held + kSortedHeaderBytes + data.size() > memory_bytes_) RETURN_IF_ERROR(WriteRun());
  if (pending_.capacity() < memory_bytes_) pending_.reserve(memory_bytes_);
  order_.emplace_back(revision, pending_.size());
  AppendFixed64(pending_, revision);
  AppendFixed32(pending_, static_cast<std::uint32_t>(data.size()));
  pending_ += data;
  return absl::OkStatus();
}

Status RevisionSorter::WriteRun() {
  if (order_.empty()) return absl::OkStatus();
  std::ranges::sort(order_);
  const std::uint64_t start = file_bytes_;
  std::string block;
  for (const auto& [revision, offset] : order_) {
    block.append(pending_, offset, kSortedHeaderBytes + LoadFixed32(&pending_[offset + 8]));
    if (block.size() < kSortedIoBytesMax) continue;
    RETURN_IF_ERROR(Append(block));
    block.clear();
  }
  RETURN_IF_ERROR(Append(block));
  runs_.push_back({.start = start, .end = file_bytes_});
  pending_.clear();
  order_.clear();
  return absl::OkStatus();
}

Status RevisionSorter::Append(std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t written = write(descriptor_, bytes.data(), bytes.size());
    if (written < 0 && errno == EINTR) continue;
    if (written < 0) return SorterFileError("write", directory_, errno);
    bytes.remove_prefix(static_cast<std::size_t>(written));
    file_bytes_ += static_cast<std::uint64_t>(written);
  }
  return absl::OkStatus();
}

Status RevisionSorter::Rewind() {
  RETURN_IF_ERROR(WriteRun());
  pending_.shrink_to_fit();
  order_ = std::vector<Entry>();
  heads_ = {};
  for (std::size_t index = 0; index < runs_.size(); ++index) {
    Run& run = runs_[index];
    run.position = run.start;
    run.unread = {};
    run.buffer.resize(
        std::clamp(memory_bytes_ / runs_.size(), kSortedIoBytesMin, kSortedIoBytesMax));
    RETURN_IF_ERROR(ReadHead(index));
  }
  return absl::OkStatus();
}

StatusOr<bool> RevisionSorter::Next(Record& record) {
  if (heads_.empty()) return false;
  const auto [revision, index] = heads_.top();
  heads_.pop();
  record.revision = revision;
  RETURN_IF_ERROR(Consume(runs_[index], runs_[index].head_bytes, record.data));
  RETURN_IF_ERROR(ReadHead(index));
  return true;
}

Status RevisionSorter::ReadHead(std::size_t index) {
  Run& run = runs_[index];
  if (run.position == run.end) return absl::OkStatus();
  std::string header;
  RETURN_IF_ERROR(Consume(run, kSortedHeaderBytes, header));
  run.head_bytes = LoadFixed32(&header[8]);
  heads_.emplace(LoadFixed64(header.data()), index);
  return absl::OkStatus();
}

Status RevisionSorter::Consume(Run& run, std::size_t bytes, std::string& out) {
  if (bytes > run.end - run.position) return SorterFileError("read", directory_, EIO);
  out.clear();
  out.reserve(bytes);
  while (out.size() < bytes) {
    if (run.unread.empty()) {
      const ssize_t got = pread(descriptor_, run.buffer.data(), run.buffer.size(),
                                static_cast<off_t>(run.position));
      if (got < 0 && errno == EINTR) continue;
      if (got <= 0) return SorterFileError("read", directory_, got < 0 ? errno : EIO);
      run.unread = {run.buffer.data(), static_cast<std::size_t>(got)};
    }
    const std::string_view part = run.unread.substr(0, bytes - out.size());
    out += part;
    run.unread.remove_prefix(part.size());
    run.position += part.size();
  }
  return absl::OkStatus();
}

}  // namespace flotilla::archive
