#include "kv/store/merge.h"

#include <fmt/format.h>
#include <rocksdb/sst_file_writer.h>

#include <memory>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "kv/engine/file_ops.h"
#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

constexpr std::uint64_t kFileBytes = 64 << 20;
constexpr std::uint64_t kIngestBytes = 256 << 10;

rocksdb::Slice EndOf(const ShardRange& range) {
  return range.end.empty() ? rocksdb::Slice(kKeysEnd.data(), kKeysEnd.size())
                           : rocksdb::Slice(range.end);
}

// Rows, in their order, into as many files as it takes.
class FileWriter {
 public:
  FileWriter(const rocksdb::Options& options, std::string directory)
      : options_(options), directory_(std::move(directory)) {}

  Status Put(const rocksdb::Slice& key, const rocksdb::Slice& value) {
    if (writer_ && writer_->FileSize() >= kFileBytes) RETURN_IF_ERROR(Finish());
    RETURN_IF_ERROR(Begin());
    return FromRocks(writer_->Put(key, value), directory_);
  }
  Status Remove(const rocksdb::Slice& key) {
    if (writer_ && writer_->FileSize() >= kFileBytes) RETURN_IF_ERROR(Finish());
    RETURN_IF_ERROR(Begin());
    return FromRocks(writer_->Delete(key), directory_);
  }
  Status Finish() {
    if (!writer_) return absl::OkStatus();
    const rocksdb::Status finished = writer_->Finish();
    writer_ = nullptr;
    return FromRocks(finished, directory_);
  }
  const std::vector<std::string>& files() const { return files_; }

 private:
  Status Begin() {
    if (writer_) return absl::OkStatus();
    files_.push_back(fmt::format("{}/{}.sst", directory_, files_.size() + 1));
    writer_ = std::make_unique<rocksdb::SstFileWriter>(rocksdb::EnvOptions(), options_);
    return FromRocks(writer_->Open(files_.back()), files_.back());
  }

  const rocksdb::Options options_;
  const std::string directory_;
  std::unique_ptr<rocksdb::SstFileWriter> writer_;
  std::vector<std::string> files_;
};

StatusOr<std::vector<std::string>> ExportVersions(const Engine& left, const Engine& right,
                                                  const std::string& directory)
    ABSL_SHARED_LOCKS_REQUIRED(right.mutex()) {
  const Database& database = left.strand_database();
  const rocksdb::Slice start(right.range().start);
  const rocksdb::Slice end = EndOf(right.range());
  FileWriter writer(database.db().GetOptions(database.versions()), directory);
  rocksdb::ReadOptions reads;
  reads.total_order_seek = true;
  reads.fill_cache = false;
  reads.iterate_upper_bound = &end;
  const std::unique_ptr<rocksdb::Iterator> rows =
      right.database().Iterate(reads, right.database().versions());
  // The left group may have stale rows in this range: ones that it gave away and no compaction has
  // dropped yet, or those of an interrupted merge. The files delete them.
  const std::unique_ptr<rocksdb::Iterator> stale = database.Iterate(reads, database.versions());
  stale->Seek(start);
  const auto remove_stale_before = [&](const rocksdb::Slice* key) -> Status {
    for (; stale->Valid() && (key == nullptr || stale->key().compare(*key) < 0); stale->Next()) {
      RETURN_IF_ERROR(writer.Remove(stale->key()));
    }
    if (key != nullptr && stale->Valid() && stale->key() == *key) stale->Next();
    return FromRocks(stale->status(), left.path());
  };
  for (rows->Seek(start); rows->Valid(); rows->Next()) {
    const rocksdb::Slice key = rows->key();
    RETURN_IF_ERROR(remove_stale_before(&key));
    RETURN_IF_ERROR(writer.Put(key, rows->value()));
  }
  RETURN_IF_ERROR(FromRocks(rows->status(), right.path()));
  RETURN_IF_ERROR(remove_stale_before(nullptr));
  RETURN_IF_ERROR(writer.Finish());
  return writer.files();
}

Status ExportAndIngest(const Engine& left, const Engine& right, const std::string& directory)
    ABSL_SHARED_LOCKS_REQUIRED(right.mutex()) {
  ASSIGN_OR_RETURN(const std::vector<std::string> files, ExportVersions(left, right, directory));
  // Little remains to be written, but RocksDB does not recover from a full disk during ingestion.
  RETURN_IF_ERROR(CheckRoom(left.env(), left.path(), kIngestBytes));
  if (files.empty()) return absl::OkStatus();
  rocksdb::IngestExternalFileOptions options;
  options.move_files = true;
  options.write_global_seqno = false;
  const Database& database = left.strand_database();
  return FromRocks(database.db().IngestExternalFile(database.versions(), files, options),
                   directory);
}

}  // namespace

Status CheckFrozenForMerge(const Engine& right, const Absorb& merge) {
  const ShardRange& range = right.range();
  const raft::Index durable = right.flushes().durable();
  if (range == merge.held && durable >= merge.frozen_at) return absl::OkStatus();
  if (Planted(Plant::kMergedInMidst)) return absl::OkStatus();
  return Error(
      Reason::kInternal,
      fmt::format("{}: the merge expects this group at epoch {}, frozen and flushed to "
                  "index {}, but it is at epoch {}, {}, and flushed to index {}",
                  right.path(), merge.held.epoch.value(), merge.frozen_at.value(),
                  range.epoch.value(), range.frozen ? "frozen" : "not frozen", durable.value()));
}

Status IngestVersions(const Engine& left, const Engine& right, std::uint64_t right_bytes) {
  const std::string directory = left.directory().taking();
  // Without this check, a group that does not fit would fill the disk at every attempt.
  RETURN_IF_ERROR(CheckRoom(left.env(), left.path(), right_bytes + kIngestBytes));
  RETURN_IF_ERROR(FromRocks(left.env().CreateDir(directory), directory));
  const Status ingested = ExportAndIngest(left, right, directory);
  const Status removed = RemoveTree(left.env(), directory);
  RETURN_IF_ERROR(ingested);
  RETURN_IF_ERROR(removed);
  left.RunBackgroundWork();
  return absl::OkStatus();
}

}  // namespace flotilla::kv
