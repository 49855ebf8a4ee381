#include "kv/engine/table_profile.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/coding.h"
#include "kv/engine/version_counts.h"
#include "kv/format/key_codec.h"
#include "kv/format/large_version.h"

namespace flotilla::kv {
namespace {

// The timestamp of the oldest version, fixed64.
constexpr char kOldestProperty[] = "flotilla.oldest";
// Varints: newest timestamp, blobs, buckets. Then for each bucket its prefixed first key, rows and
// blob bytes. Readers ignore what follows.
constexpr char kProfileProperty[] = "flotilla.profile";

// A record in a blob file has this header, the key and the value.
constexpr std::uint64_t kBlobRecordHeaderBytes = 32;
// The properties of every open table stay in memory.
constexpr std::size_t kBucketsMax = 256;
constexpr std::size_t kBucketKeyBytesMax = 64 << 10;
constexpr std::uint64_t kBucketBytesMin = 64 << 10;

class TableProfiler final : public rocksdb::TablePropertiesCollector {
 public:
  const char* Name() const override { return "flotilla.TableProfiler"; }

  rocksdb::Status AddUserKey(const rocksdb::Slice& key, const rocksdb::Slice& value,
                             rocksdb::EntryType type, rocksdb::SequenceNumber /*sequence*/,
                             std::uint64_t /*file_size*/) override {
    std::string_view encoded;
    Timestamp timestamp;
    if (type == rocksdb::kEntryRangeDeletion ||
        !SplitVersionKey(VersionKeyOfRow(key.ToStringView()), encoded, timestamp)) {
      return rocksdb::Status::OK();
    }
    oldest_ = std::min(oldest_, timestamp.value());
    newest_ = std::max(newest_, timestamp.value());
    const bool full = filled_bytes_ >= bucket_bytes_;
    if (buckets_.empty() || (full && encoded != last_key_)) BeginBucket(encoded);
    const std::uint64_t bytes = key.size() + ValueBytes(value, type);
    if (!IsPartKey(key.ToStringView())) ++buckets_.back().rows;
    if (type == rocksdb::kEntryBlobIndex) {
      ++blobs_;
      buckets_.back().blob_bytes += kBlobRecordHeaderBytes + bytes;
    }
    filled_bytes_ += bytes;
    if (filled_bytes_ >= bucket_bytes_) last_key_ = encoded;
    return rocksdb::Status::OK();
  }

  rocksdb::Status Finish(rocksdb::UserCollectedProperties* properties) override {
    if (blobs_ == 0) buckets_.clear();
    std::string oldest;
    AppendFixed64(oldest, oldest_);
    std::string profile;
    AppendVarint(profile, newest_);
    AppendVarint(profile, blobs_);
    AppendVarint(profile, buckets_.size());
    for (const TableBucket& bucket : buckets_) {
      AppendPrefixed(profile, bucket.first);
      AppendVarint(profile, bucket.rows);
      AppendVarint(profile, bucket.blob_bytes);
    }
    (*properties)[kOldestProperty] = std::move(oldest);
    (*properties)[kProfileProperty] = std::move(profile);
    return rocksdb::Status::OK();
  }
  rocksdb::UserCollectedProperties GetReadableProperties() const override { return {}; }

 private:
  void BeginBucket(std::string_view first) {
    const bool crowded = buckets_.size() >= kBucketsMax || key_bytes_ > kBucketKeyBytesMax;
    if (crowded && buckets_.size() % 2 == 0) MergePairs();
    buckets_.push_back({.first = std::string(first)});
    key_bytes_ += first.size();
    filled_bytes_ = 0;
  }

  void MergePairs() {
    std::vector<TableBucket> merged;
    key_bytes_ = 0;
    for (std::size_t i = 0; i < buckets_.size(); i += 2) {
      TableBucket& pair = merged.emplace_back(std::move(buckets_[i]));
      pair.rows += buckets_[i + 1].rows;
      pair.blob_bytes += buckets_[i + 1].blob_bytes;
      key_bytes_ += pair.first.size();
    }
    buckets_ = std::move(merged);
    // Rows can be much larger than the initial bucket size, so doubling may not be enough.
    std::uint64_t blob_bytes = 0;
    for (const TableBucket& bucket : buckets_) blob_bytes += bucket.blob_bytes;
    bucket_bytes_ = std::max(2 * bucket_bytes_, blob_bytes / buckets_.size());
  }

  std::uint64_t oldest_ = UINT64_MAX;
  std::uint64_t newest_ = 0;
  std::uint64_t blobs_ = 0;
  std::vector<TableBucket> buckets_;
  // The total size of the buckets' first keys.
  std::size_t key_bytes_ = 0;
  // A bucket is full at this size.
  std::uint64_t bucket_bytes_ = kBucketBytesMin;
  // The size of the last bucket and, once that is full, its last key.
  std::uint64_t filled_bytes_ = 0;
  std::string last_key_;
};

bool DecodeProfile(std::string_view bytes, TableProfile& profile) {
  Reader reader(bytes);
  std::uint64_t newest = 0;
  std::uint64_t buckets = 0;
  if (!reader.Varint(newest) || !reader.Varint(profile.blobs) || !reader.Varint(buckets)) {
    return false;
  }
  profile.newest = Timestamp(newest);
  for (; buckets > 0; --buckets) {
    std::string_view first;
    TableBucket& bucket = profile.buckets.emplace_back();
    if (!reader.Prefixed(first) || !reader.Varint(bucket.rows) ||
        !reader.Varint(bucket.blob_bytes)) {
      return false;
    }
    bucket.first = first;
    profile.blob_bytes += bucket.blob_bytes;
  }
  return true;
}

}  // namespace

TableProfile ProfileOf(const rocksdb::TableProperties& properties) {
  const rocksdb::UserCollectedProperties& all = properties.user_collected_properties;
  TableProfile profile;
  const auto found = all.find(kProfileProperty);
  profile.recorded = found != all.end() && DecodeProfile(found->second, profile);
  if (!profile.recorded) profile = TableProfile();
  const auto oldest = all.find(kOldestProperty);
  std::uint64_t timestamp = 0;
  if (oldest != all.end() && Reader(oldest->second).Fixed64(timestamp)) {
    profile.oldest = Timestamp(timestamp);
  }
  return profile;
}

rocksdb::TablePropertiesCollector* TableProfilerFactory::CreateTablePropertiesCollector(
    Context /*context*/) {
  return new TableProfiler();
}

}  // namespace flotilla::kv
