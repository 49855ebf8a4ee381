#include "kv/engine/version_iterator.h"

#include "kv/engine/engine_errors.h"
#include "kv/format/key_codec.h"
#include "kv/types/memory_only_reads.h"

namespace flotilla::kv {

void VersionIterator::SeekToFirst() {
  rows_->SeekToFirst();
  SettleForward();
}

void VersionIterator::SeekToLast() {
  rows_->SeekToLast();
  SettleBackward();
}

void VersionIterator::Seek(const rocksdb::Slice& target) {
  rows_->Seek(target);
  SettleForward();
}

void VersionIterator::SeekForPrev(const rocksdb::Slice& target) {
  rows_->SeekForPrev(target);
  SettleBackward();
}

void VersionIterator::Next() {
  if (position_ == Position::kHead) {
    rows_->Seek(PartKey(key_.ToStringView(), VersionPart::kEnd));
  } else if (position_ != Position::kNoBody) {
    rows_->Next();
  }
  SettleForward();
}

void VersionIterator::Prev() {
  if (position_ == Position::kBody || position_ == Position::kNoBody) rows_->SeekForPrev(key_);
  if (rows_->Valid()) rows_->Prev();
  SettleBackward();
}

rocksdb::Status VersionIterator::Refresh() {
  valid_ = false;
  return rows_->Refresh();
}

void VersionIterator::SettleForward() {
  for (; (valid_ = rows_->Valid()); rows_->Next()) {
    key_ = rows_->key();
    if (!IsPartKey(key_.ToStringView())) return Arrive();
  }
}

void VersionIterator::SettleBackward() {
  while ((valid_ = rows_->Valid())) {
    key_ = rows_->key();
    if (!IsPartKey(key_.ToStringView())) return Arrive();
    rows_->SeekForPrev(std::string(VersionKeyOfRow(key_.ToStringView())));
  }
}

void VersionIterator::Arrive() {
  value_ = rows_->value();
  position_ = IsHead(value_.ToStringView()) ? Position::kHead : Position::kWhole;
  if (position_ == Position::kHead && get_version_) position_ = Position::kIndexed;
  if (position_ != Position::kHead) return;
  head_.assign(key_.data(), key_.size()).append(value_.data(), value_.size());
  key_ = {head_.data(), key_.size()};
  value_ = {head_.data() + key_.size(), value_.size()};
}

StatusOr<bool> VersionIterator::Fetch() {
  if (MemoryOnlyReads::Active()) return NotInMemory();
  fetched_.Reset();
  rocksdb::Status read = get_version_(key_, &fetched_);
  if (read.ok() && IsHead(fetched_.ToStringView())) {
    fetched_.Reset();
    read = get_version_(PartKey(key_.ToStringView(), VersionPart::kBody), &fetched_);
  }
  if (read.IsNotFound()) return false;
  RETURN_IF_ERROR(FromRocks(read, "reading a value"));
  position_ = Position::kFetched;
  return true;
}

StatusOr<bool> VersionIterator::ReadValueIfKept(VersionView& version) {
  if (position_ == Position::kIndexed) {
    ASSIGN_OR_RETURN(const bool kept, Fetch());
    if (!kept) return false;
  }
  if (position_ == Position::kHead) {
    rows_->Next();
    const bool found =
        rows_->Valid() && rows_->key() == PartKey(key_.ToStringView(), VersionPart::kBody);
    position_ = found ? Position::kBody : Position::kNoBody;
  }
  if (position_ == Position::kNoBody) {
    RETURN_IF_ERROR(FromRocks(rows_->status(), "reading a large value"));
    return false;
  }
  const std::size_t expected_bytes = version.value_bytes;
  if (!DecodeVersion(stored(), version) || version.value_bytes != expected_bytes)
    return Malformed();
  return true;
}

Status VersionIterator::ReadBody(VersionView& version) {
  ASSIGN_OR_RETURN(const bool kept, ReadValueIfKept(version));
  return kept ? absl::OkStatus() : Error(Reason::kDataDamaged, "a large value is missing");
}

std::string_view VersionIterator::stored() const {
  if (position_ == Position::kWhole) return value_.ToStringView();
  if (position_ == Position::kFetched) return fetched_.ToStringView();
  return position_ == Position::kBody ? rows_->value().ToStringView() : std::string_view();
}

bool KeyVersions::Next(Timestamp& timestamp, VersionView& version) {
  if (std::exchange(begun_, true)) rows_.Next();
  if (!rows_.Valid()) return false;
  std::string_view current;
  version = {};
  malformed_ = !SplitVersionKey(rows_.key().ToStringView(), current, timestamp) ||
               (current == encoded_key_ && !rows_.Decode(version));
  return !malformed_ && current == encoded_key_;
}

Status KeyVersions::status() const {
  return malformed_ ? Malformed() : FromRocks(rows_.status(), "reading the versions of a key");
}

}  // namespace flotilla::kv
