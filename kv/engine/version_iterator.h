// VersionIterator: iterates over the column family `versions`, one position for each version.
//
// It stops only at the head of a large version (kv/format/large_version.h), and reads the value
// when ReadValue() asks for it. key() and value() are those of the head, and stay valid until the
// iterator is moved. One thread at a time.
#pragma once

#include <rocksdb/iterator.h>

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "kv/format/large_version.h"

namespace flotilla::kv {

inline Status Malformed() { return Error(Reason::kDataDamaged, "a stored version is malformed"); }

class VersionIterator final : public rocksdb::Iterator {
 public:
  using GetRow =
      std::function<rocksdb::Status(const rocksdb::Slice& key, rocksdb::PinnableSlice* row)>;
  // With `get_version`, which reads a row of `versions`, `rows` are the heads of the version index.
  explicit VersionIterator(std::unique_ptr<rocksdb::Iterator> rows, GetRow get_version = nullptr)
      : rows_(std::move(rows)), get_version_(std::move(get_version)) {}

  bool Valid() const override { return valid_; }
  rocksdb::Slice key() const override { return key_; }
  rocksdb::Slice value() const override { return value_; }
  rocksdb::Status status() const override { return rows_->status(); }

  void SeekToFirst() override;
  void SeekToLast() override;
  void Seek(const rocksdb::Slice& target) override;
  void SeekForPrev(const rocksdb::Slice& target) override;
  void Next() override;
  void Prev() override;
  rocksdb::Status Refresh() override;

  // Decodes the current version, apart from a large value. False if it is malformed.
  bool Decode(VersionView& version) const {
    return DecodeVersionOrHead(value_.ToStringView(), version);
  }
  // Adds the value to what Decode() gave. It stays valid until the iterator is moved.
  Status ReadValue(VersionView& version) {
    return position_ == Position::kWhole ? absl::OkStatus() : ReadBody(version);
  }
  // The same for a version that was superseded before the safe point. Returns false if a compaction
  // has dropped its value but not yet its head, which lies in another table.
  StatusOr<bool> ReadValueIfKept(VersionView& version);
  // The whole stored version. It is empty while the value of a large version is not read.
  std::string_view stored() const;

 private:
  enum class Position : std::uint8_t {
    kWhole,    // rows_ is at a version that is one row
    kHead,     // at the head of a large version
    kBody,     // at its body
    kNoBody,   // after its head, where the body was not found
    kIndexed,  // at a head of the index
    kFetched,  // the same, and `fetched_` has its version
  };

  Status ReadBody(VersionView& version);
  // Returns false if the version is missing.
  StatusOr<bool> Fetch();
  // These skip bodies and tails, and then make the row that rows_ is at the current version.
  void SettleForward();
  void SettleBackward();
  void Arrive();

  const std::unique_ptr<rocksdb::Iterator> rows_;
  const GetRow get_version_;
  rocksdb::PinnableSlice fetched_;
  Position position_ = Position::kWhole;
  bool valid_ = false;
  rocksdb::Slice key_;
  rocksdb::Slice value_;
  // The key and the row of the current head.
  std::string head_;
};

// Decodes the versions of one key, from the iterator's position to the oldest.
class KeyVersions {
 public:
  KeyVersions(VersionIterator& rows, std::string_view encoded_key)
      : rows_(rows), encoded_key_(encoded_key) {}

  // Returns false after the last version, or after an error. The iterator stays at the version.
  bool Next(Timestamp& timestamp, VersionView& version);
  Status status() const;

 private:
  VersionIterator& rows_;
  const std::string_view encoded_key_;
  bool begun_ = false;
  bool malformed_ = false;
};

}  // namespace flotilla::kv
