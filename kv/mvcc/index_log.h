// IndexLogReader: reads one log of the version index, in the order of timestamps.
//
// Rows up to the safe point may be missing, so check that after the constructor. One thread at a
// time.
#pragma once

#include <memory>
#include <string_view>

#include "kv/engine/database.h"
#include "kv/format/index_rows.h"

namespace flotilla::kv {

class IndexLogReader {
 public:
  IndexLogReader(const Database& database, IndexLog log)
      : log_(log), rows_(database.Iterate(WithReadTier({}), database.index())) {}

  // Calls `visit(timestamp, encoded key, row)` for the rows in (after, through], until it returns
  // false.
  template <class Visit>
  Status Scan(Timestamp after, Timestamp through, Visit visit) {
    if (after >= through) return absl::OkStatus();
    const std::string end = IndexLogKey(log_, through, kKeysEnd);
    rows_->Seek(IndexLogKey(log_, after, kKeysEnd));
    for (; rows_->Valid() && rows_->key().compare(end) < 0; rows_->Next()) {
      Timestamp at;
      std::string_view key;
      if (!SplitIndexLogKey(rows_->key().ToStringView(), at, key) || rows_->value().empty())
        return Malformed();
      if (!visit(at, key, rows_->value().ToStringView())) break;
    }
    return FromRocks(rows_->status(), "reading the version index");
  }

 private:
  const IndexLog log_;
  const std::unique_ptr<rocksdb::Iterator> rows_;
};

}  // namespace flotilla::kv
