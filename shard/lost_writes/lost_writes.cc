#include "shard/lost_writes/lost_writes.h"

#include <rocksdb/file_system.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/crc32c.h"
#include "kv/engine/full_disk.h"
#include "raft/log/io_status.h"
#include "shard/datadir/identity.h"
#include "shard/datadir/small_file.h"
#include "shard/lost_writes/lost_writes_parts.h"

namespace flotilla {
namespace {

using raft::log::FromIo;

// Behind the name of a file that is being written.
constexpr std::string_view kUnfinished = ".new";
// Entries are gathered into writes of about this size.
constexpr std::size_t kWriteBytes = 1 << 20;
// In a response each write takes up to 200 bytes beside its key and value, for its keyspace's name
// and other fields.
constexpr std::size_t kPageWritesMax = 10'000;

Status Damaged(std::string_view path, std::uint64_t offset) {
  return Error(Reason::kDataDamaged,
               fmt::format("{} is corrupt at offset {}: the records before it are readable; `kvctl "
                           "lost-writes discard` removes the file",
                           path, offset));
}

std::string Above(const std::string& directory) {
  return directory.substr(0, directory.rfind('/'));
}

Status Unknown(std::string_view name) {
  return Error(Reason::kBadRequest, fmt::format("there are no lost writes {} on this node: see "
                                                "`kvctl lost-writes list`",
                                                name));
}

// A file that is read record by record.
class RecordFile {
 public:
  static StatusOr<RecordFile> Open(rocksdb::FileSystem& files, std::string path) {
    RecordFile opened;
    RETURN_IF_ERROR(
        FromIo(files.GetFileSize(path, rocksdb::IOOptions(), &opened.size_, nullptr), path));
    RETURN_IF_ERROR(FromIo(
        files.NewRandomAccessFile(path, rocksdb::FileOptions(), &opened.file_, nullptr), path));
    opened.path_ = std::move(path);
    return opened;
  }

  std::uint64_t size() const { return size_; }
  const std::string& path() const { return path_; }

  // The contents of the record at `offset`, which moves behind it.
  StatusOr<std::string> Next(std::uint64_t& offset) const {
    std::string frame;
    RETURN_IF_ERROR(Load(offset, kLostFrameBytes, frame));
    const std::uint32_t length = LoadFixed32(frame.data());
    std::string contents;
    RETURN_IF_ERROR(Load(offset + kLostFrameBytes, length, contents));
    if (Crc32c(contents) != LoadFixed32(frame.data() + 4)) return Damaged(path_, offset);
    offset += kLostFrameBytes + length;
    return contents;
  }

 private:
  Status Load(std::uint64_t offset, std::size_t bytes, std::string& out) const {
    if (offset > size_ || bytes > size_ - offset) return Damaged(path_, offset);
    out.resize(bytes);
    rocksdb::Slice read;
    RETURN_IF_ERROR(FromIo(
        file_->Read(offset, bytes, rocksdb::IOOptions(), &read, out.data(), nullptr), path_));
    if (read.size() != bytes) return Damaged(path_, offset);
    if (read.data() != out.data()) out.assign(read.data(), read.size());
    return absl::OkStatus();
  }

  std::unique_ptr<rocksdb::FSRandomAccessFile> file_;
  std::string path_;
  std::uint64_t size_ = 0;
};

std::size_t BytesOf(const LostWrite& write) {
  return write.key.size() + write.value.size() + write.end.size();
}

// Its description, and where its entries begin.
StatusOr<LostSuffix> ReadSuffix(const RecordFile& file, std::uint64_t& offset) {
  offset = 0;
  ASSIGN_OR_RETURN(const std::string contents, file.Next(offset));
  LostSuffix suffix;
  if (!DecodeLostSuffix(contents, suffix) || suffix.bytes != file.size() - offset) {
    return Damaged(file.path(), 0);
  }
  return suffix;
}

// Adds the writes of a file, from the page's cursor on; of all that the page goes through there are
// `before` bytes in earlier files. False: the page is full.
StatusOr<bool> ReadPart(const RecordFile& file, std::uint64_t before, std::size_t bytes_max,
                        LostPage& page) {
  std::uint64_t begin = 0;
  RETURN_IF_ERROR(ReadSuffix(file, begin).status());
  std::size_t bytes = 0;
  for (const LostWrite& write : page.writes) bytes += BytesOf(write);
  for (std::uint64_t at = begin + (page.next.offset - before); at < file.size();) {
    std::uint64_t after = at;
    ASSIGN_OR_RETURN(const std::string contents, file.Next(after));
    raft::Entry entry;
    if (!DecodeLostEntry(contents, entry)) return Damaged(file.path(), at);
    ASSIGN_OR_RETURN(std::vector<LostWrite> writes, ReadLostWrites(entry));
    for (; page.next.writes < writes.size(); ++page.next.writes) {
      LostWrite& write = writes[page.next.writes];
      bytes += BytesOf(write);
      if (page.writes.size() == kPageWritesMax) return false;
      if (bytes > bytes_max && !page.writes.empty()) return false;
      page.writes.push_back(std::move(write));
    }
    at = after;
    page.next = {.offset = before + (at - begin), .writes = 0};
  }
  return true;
}

}  // namespace

LostWrites::LostWrites(std::shared_ptr<rocksdb::FileSystem> files, std::string directory,
                       std::shared_ptr<spdlog::logger> logger, const LostWritesLimits& limits)
    : files_(std::move(files)),
      directory_(std::move(directory)),
      logger_(std::move(logger)),
      limits_(limits) {}

StatusOr<std::unique_ptr<LostWrites>> LostWrites::Open(std::shared_ptr<rocksdb::FileSystem> files,
                                                       const std::string& directory,
                                                       std::shared_ptr<spdlog::logger> logger,
                                                       const LostWritesLimits& limits) {
  std::unique_ptr<LostWrites> opened(
      new LostWrites(std::move(files), directory, std::move(logger), limits));
  RETURN_IF_ERROR(opened->Find());
  return opened;
}

Status LostWrites::Find() {
  const rocksdb::IOOptions io;
  std::vector<std::string> names;
  const rocksdb::IOStatus listed = files_->GetChildren(directory_, io, &names, nullptr);
  if (listed.IsNotFound() || listed.IsPathNotFound()) return absl::OkStatus();
  RETURN_IF_ERROR(FromIo(listed, directory_));
  for (const std::string& name : names) {
    if (name.starts_with(kNewerReleaseMarker)) continue;
    const std::string path = PathOf(name);
    if (name.ends_with(kUnfinished)) {
      RETURN_IF_ERROR(FromIo(files_->DeleteFile(path, io, nullptr), path));
      continue;
    }
    LostSuffix named;
    if (!ParseLostName(name, named)) continue;
    ASSIGN_OR_RETURN(const RecordFile file, RecordFile::Open(*files_, path));
    std::uint64_t offset = 0;
    StatusOr<LostSuffix> suffix = ReadSuffix(file, offset);
    if (suffix.ok() && NameOf(*suffix) == name) {
      suffixes_[name] = *std::move(suffix);
      continue;
    }
    logger_->error("{}", MessageOf(Damaged(path, 0)));
    named.damaged = true;
    named.bytes = file.size();
    suffixes_[name] = named;
  }
  return absl::OkStatus();
}

Status LostWrites::Save(GroupId group, const std::vector<raft::Entry>& entries, Found found) {
  if (entries.empty()) return absl::OkStatus();
  const LostSuffix suffix = DescribeLost(group, entries);
  const std::string name = NameOf(suffix);
  {
    std::lock_guard lock(mutex_);
    if (WholeWith(suffixes_, suffix)) return absl::OkStatus();
    if (const Status fits = Check(suffix); !fits.ok()) {
      logger_->error("{}", MessageOf(fits));
      return fits;
    }
  }
  RETURN_IF_ERROR(Write(suffix, entries));
  std::lock_guard lock(mutex_);
  suffixes_[name] = suffix;
  logger_->error(
      "group {} {} {} writes that this node had acknowledged: see `kvctl lost-writes show {}`",
      group.value(),
      found == Found::kOverwritten ? "has a new leader that never received"
                                   : "has continued on other nodes and may have lost",
      suffix.writes, NameOf(WholeWith(suffixes_, suffix).value_or(suffix)));
  return absl::OkStatus();
}

// With the lock held. Those that are saved at the same time are not counted: a few may be too many.
// More than the limit has room while as much again stays free: until it is kept its replica cannot
// go on.
Status LostWrites::Check(const LostSuffix& suffix) const {
  std::size_t others = 0;
  std::uint64_t bytes = suffix.bytes;
  for (const LostSuffix& one : WholeSuffixes(suffixes_)) {
    bytes += one.bytes;
    if (one.group != suffix.group || one.term != suffix.term) ++others;
  }
  const bool fits = bytes <= limits_.bytes_max ||
                    kv::FreeBytes(*files_, Above(directory_)) >= suffix.bytes + bytes;
  if (others < limits_.files_max && fits) return absl::OkStatus();
  return Error(Reason::kDiskFull,
               fmt::format("{} has {} files and no room for {} lost writes of group {}, whose "
                           "replica is blocked until they are saved: discard unneeded ones (see "
                           "`kvctl lost-writes list`), or free disk space",
                           directory_, suffixes_.size(), suffix.writes, suffix.group.value()));
}

Status LostWrites::Write(const LostSuffix& suffix, const std::vector<raft::Entry>& entries) const {
  const rocksdb::IOOptions io;
  RETURN_IF_ERROR(FromIo(files_->CreateDirIfMissing(directory_, io, nullptr), directory_));
  const std::string path = PathOf(NameOf(suffix));
  const std::string unfinished = path + std::string(kUnfinished);
  const auto fill = [&]() -> rocksdb::IOStatus {
    std::unique_ptr<rocksdb::FSWritableFile> file;
    rocksdb::IOStatus done =
        files_->NewWritableFile(unfinished, rocksdb::FileOptions(), &file, nullptr);
    if (!done.ok()) return done;
    std::string gathered = EncodeLostSuffix(suffix);
    for (const raft::Entry& entry : entries) {
      AppendLostEntry(gathered, entry);
      if (gathered.size() < kWriteBytes) continue;
      done = file->Append(gathered, io, nullptr);
      if (!done.ok()) return done;
      gathered.clear();
    }
    done = file->Append(gathered, io, nullptr);
    if (done.ok()) done = file->Fsync(io, nullptr);
    if (done.ok()) done = file->Close(io, nullptr);
    return done;
  };
  if (const rocksdb::IOStatus filled = fill(); !filled.ok()) {
    files_->DeleteFile(unfinished, io, nullptr).PermitUncheckedError();  // its room is needed
    return FromIo(filled, unfinished);
  }
  RETURN_IF_ERROR(FromIo(files_->RenameFile(unfinished, path, io, nullptr), path));
  return SyncDirectory();
}

// And its name in the one above it.
Status LostWrites::SyncDirectory() const {
  RETURN_IF_ERROR(SyncNames(*files_, directory_));
  return SyncNames(*files_, Above(directory_));
}

std::vector<LostSuffix> LostWrites::All() const {
  std::lock_guard lock(mutex_);
  return WholeSuffixes(suffixes_);
}

LostWrites::Sum LostWrites::Totals() const {
  Sum sum;
  for (const LostSuffix& suffix : All()) {
    ++sum.suffixes;
    sum.writes += suffix.writes;
  }
  return sum;
}

StatusOr<LostPage> LostWrites::Read(std::string_view name, const LostCursor& from,
                                    std::size_t bytes_max) const {
  std::vector<LostSuffix> parts;
  {
    std::lock_guard lock(mutex_);
    parts = PartsFrom(suffixes_, name);
  }
  if (parts.empty()) return Unknown(name);
  LostPage page;
  page.next = from;
  std::uint64_t before = 0;
  for (const LostSuffix& part : parts) {
    const std::uint64_t end = before + part.bytes;
    if (page.next.offset < end) {
      ASSIGN_OR_RETURN(const RecordFile file, RecordFile::Open(*files_, PathOf(NameOf(part))));
      ASSIGN_OR_RETURN(const bool all, ReadPart(file, before, bytes_max, page));
      page.more = !all;
      if (page.more) break;
    }
    before = end;
  }
  return page;
}

Status LostWrites::Remove(std::string_view name) {
  std::vector<LostSuffix> parts;
  {
    std::lock_guard lock(mutex_);
    parts = PartsFrom(suffixes_, name);
  }
  if (parts.empty()) return Unknown(name);
  // The first one last: what is left after a crash has the same name.
  std::ranges::reverse(parts);
  for (const LostSuffix& part : parts) {
    const std::string path = PathOf(NameOf(part));
    const rocksdb::IOStatus removed = files_->DeleteFile(path, rocksdb::IOOptions(), nullptr);
    if (!removed.IsNotFound() && !removed.IsPathNotFound()) RETURN_IF_ERROR(FromIo(removed, path));
  }
  RETURN_IF_ERROR(SyncDirectory());
  std::lock_guard lock(mutex_);
  for (const LostSuffix& part : parts) suffixes_.erase(NameOf(part));
  return absl::OkStatus();
}

}  // namespace flotilla
