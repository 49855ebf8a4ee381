// RecentIntents: rows of intents (kv/format/txn_rows.h) that were put lately.
//
// Purpose: a commit reads what its prepare has put a moment before; here that is one lookup, and no
// way down a memtable. What is not here any more is in the database.
//
// Pure data; the apply strand's.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <cstddef>
#include <optional>
#include <string>
#include <utility>

namespace flotilla::kv {

class RecentIntents {
 public:
  void Put(std::string row_key, std::string row) {
    std::string& place = rows_[std::move(row_key)];
    bytes_ += row.size() - place.size();
    place = std::move(row);
  }
  // Nothing: it is in the database, if anywhere.
  std::optional<std::string> Take(const std::string& row_key) {
    auto row = rows_.extract(row_key);
    if (row.empty()) return std::nullopt;
    bytes_ -= row.mapped().size();
    return std::move(row.mapped());
  }
  bool Has(const std::string& row_key) const { return rows_.contains(row_key); }

  // All that was put is in the database.
  void Settle() {
    if (bytes_ > kBytesMax || rows_.size() > kRowsMax) Clear();
  }
  void Clear() {
    rows_ = {};
    bytes_ = 0;
  }

 private:
  static constexpr std::size_t kBytesMax = 1 << 20;
  static constexpr std::size_t kRowsMax = 8'192;

  absl::flat_hash_map<std::string, std::string> rows_;
  std::size_t bytes_ = 0;  // of the rows
};

}  // namespace flotilla::kv
