// VisibleRows: from the version of one key that is visible as of a timestamp to that of the next,
// over an iterator of `versions`.
//
// The versions of a key stand next to each other, the newest first. A few that are not wanted are
// stepped over; past many, as a counter has them, a seek is cheaper.
#pragma once

#include <string>
#include <string_view>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"
#include "kv/types/limits.h"

namespace flotilla::kv {

// Keys that one page of a scan or a count goes over, those included that have nothing to show.
inline constexpr std::size_t kRowsLookedAtMax = kAggregateRowsMax;
// The same for their values, which are read from the tables even for a page of keys only.
inline constexpr std::size_t kBytesLookedAtMax = kAggregateBytesMax;

class VisibleRows {
 public:
  // `rows` outlives this. Zero: as of now.
  explicit VisibleRows(VersionIterator& rows, Timestamp as_of = {}) : rows_(rows), as_of_(as_of) {}

  // To the first key from `target` on that has a version.
  void Seek(const rocksdb::Slice& target) {
    rows_.Seek(target);
    Settle();
  }

  // From such a version to that of the next key.
  void Next() {
    NextKey();
    Settle();
  }

  // From wherever `rows` was put, between two keys, to the next version that is visible; or to the
  // key where this is tired.
  void Settle() {
    while (rows_.Valid() && !Descend() && !tired()) continue;
  }

  // It has gone over as many keys as one page may: `rows` may stand on a version that is not
  // visible.
  bool tired() const { return keys_ >= kRowsLookedAtMax || bytes_ >= kBytesLookedAtMax; }

  // Key by key: from the newest version of one to that which is visible. False: none is, and `rows`
  // stands on the next key, after last().
  bool Descend() {
    std::string_view encoded;
    Timestamp timestamp;
    if (!as_of_ || !Split(encoded, timestamp) || timestamp <= as_of_) return true;
    last_ = encoded;
    ++keys_;
    for (int i = 0; i < kSteppedOverMax; ++i) {
      skipped_bytes_ += rows_.value().size();
      rows_.Next();
      if (!OnLast()) return false;
      if (Split(encoded, timestamp) && timestamp <= as_of_) return true;
    }
    const std::size_t bytes = last_.size();
    AppendVersionSuffix(last_, as_of_);
    rows_.Seek(last_);
    last_.resize(bytes);
    return OnLast();
  }
  // To the newest version of the next one.
  void NextKey() {
    const rocksdb::Slice key = rows_.key();
    last_.assign(key.data(), key.size() < kTimestampBytes ? 0 : key.size() - kTimestampBytes);
    ++keys_;
    bytes_ += rows_.value().size();
    for (int i = 0; i < kSteppedOverMax; ++i) {
      rows_.Next();
      if (!OnLast()) return;
      skipped_bytes_ += rows_.value().size();
    }
    AppendVersionSuffix(last_, Timestamp(0));  // which no version has
    rows_.Seek(last_);
  }
  const std::string& last() const { return last_; }
  // The size of the versions that it has stepped over because they are not visible.
  std::size_t skipped_bytes() const { return skipped_bytes_; }

 private:
  static constexpr int kSteppedOverMax = 16;

  bool Split(std::string_view& encoded, Timestamp& timestamp) const {
    return SplitVersionKey({rows_.key().data(), rows_.key().size()}, encoded, timestamp);
  }
  bool OnLast() const {
    if (!rows_.Valid()) return false;
    const rocksdb::Slice key = rows_.key();
    return key.size() == last_.size() + kTimestampBytes && key.starts_with(last_);
  }

  VersionIterator& rows_;
  const Timestamp as_of_;
  std::string last_;
  std::size_t keys_ = 0;
  std::size_t bytes_ = 0;
  std::size_t skipped_bytes_ = 0;
};

// A walk backwards meets the oldest version of a key first. From there to the one that is visible,
// which is decoded; views into the row. False: none is, and `rows` stands before the key.
StatusOr<bool> ReadVisible(VersionIterator& rows, const std::string& encoded, Timestamp as_of,
                           Timestamp& timestamp, VersionView& version);

}  // namespace flotilla::kv
