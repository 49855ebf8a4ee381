#include "raft/log/segment_guard.h"

#include <utility>

#include "raft/log/format.h"
#include "raft/log/io_status.h"

namespace flotilla::raft::log {
namespace {

// Copying over a segment takes longer than this, so a busier log sees the file's size change.
constexpr Duration kGuardIdleMin = std::chrono::milliseconds(2);

}  // namespace

SegmentGuard::SegmentGuard(StampFile stamp_file, std::string directory, const Clock& clock)
    : stamp_file_(std::move(stamp_file)), directory_(std::move(directory)), clock_(clock) {
  if (!stamp_file_) return;
  if (const StatusOr<FileStamp> now = stamp_file_(directory_); now.ok()) directory_stamp_ = *now;
}

Status SegmentGuard::BeginSegment(const std::string& path) {
  if (!stamp_file_) return absl::OkStatus();
  const StatusOr<FileStamp> next = stamp_file_(path);
  // The new segment was opened earlier, as a spare. Its stamp belongs to that open file only if
  // the directory has not been replaced since.
  if (directory_stamp_) {
    RETURN_IF_ERROR(CheckSameFile(directory_, *directory_stamp_, stamp_file_(directory_)));
  }
  if (stamp_) RETURN_IF_ERROR(CheckSameFile(path_, *stamp_, stamp_file_(path_)));
  path_ = path;
  stamp_ = next.ok() ? std::optional(*next) : std::nullopt;
  written_prefix_.clear();
  return absl::OkStatus();
}

Status SegmentGuard::BeforeWrite(const rocksdb::FSRandomRWFile& segment) const {
  if (!stamp_ || written_prefix_.empty() || clock_.Now() - written_at_ < kGuardIdleMin) {
    return absl::OkStatus();
  }
  const StatusOr<FileStamp> now = stamp_file_(path_);
  if (!now.ok() || now->modified_ns == stamp_->modified_ns) return absl::OkStatus();
  // `touch` and network file systems change the time too, so the content decides.
  std::string buffer(written_prefix_.size(), '\0');
  rocksdb::Slice found;
  const rocksdb::IOStatus read =
      segment.Read(written_offset_, buffer.size(), kIo, &found, buffer.data(), nullptr);
  if (!read.ok() || found == rocksdb::Slice(written_prefix_)) return absl::OkStatus();
  return StorageChanged(path_, "was overwritten");
}

Status SegmentGuard::AfterWrite(std::uint64_t offset, std::string_view bytes) {
  if (!stamp_file_) return absl::OkStatus();
  const StatusOr<FileStamp> now = stamp_file_(path_);
  if (stamp_ || !now.ok()) RETURN_IF_ERROR(CheckSameFile(path_, stamp_.value_or(FileStamp()), now));
  if (!now.ok()) return absl::OkStatus();
  if (stamp_ && now->bytes < stamp_->bytes) return StorageChanged(path_, "was truncated");
  stamp_ = *now;
  written_at_ = clock_.Now();
  written_offset_ = offset;
  written_prefix_ = bytes.substr(0, kSectorBytes);
  return absl::OkStatus();
}

}  // namespace flotilla::raft::log
