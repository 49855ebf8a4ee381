// PageBuilder: rows of a page, and what it weighs.
#pragma once

#include <algorithm>
#include <string_view>

#include "kv/engine/version_iterator.h"
#include "kv/format/key_codec.h"
#include "kv/format/version_codec.h"
#include "kv/types/limits.h"
#include "kv/types/request.h"

namespace flotilla::kv {

inline std::size_t LimitOf(const ScanRequest& request) {
  return request.limit == 0 ? kScanRowsDefault : std::min(request.limit, kScanRowsMax);
}

// What a row counts for besides its key and value.
inline constexpr std::size_t kRowOverheadBytes = 32;

class PageBuilder {
 public:
  PageBuilder(const ScanRequest& request, ScanPage& page)
      : limit_(LimitOf(request)), keys_only_(request.keys_only), page_(page) {
    page_.rows.reserve(std::min<std::size_t>(limit_, kRowsReservedMax));
  }

  bool keys_only() const { return keys_only_; }

  // Whether the page has room for this row. An empty page has room for any.
  bool Fits(std::string_view encoded, const VersionView& version) const {
    const std::size_t bytes =
        encoded.size() + (keys_only_ ? 0 : version.value_bytes) + kRowOverheadBytes;
    return page_.rows.empty() || (page_.rows.size() < limit_ && bytes_ + bytes <= kScanBytesMax);
  }

  Status Add(std::string_view encoded, Timestamp timestamp, const VersionView& version) {
    ScanRow& row = page_.rows.emplace_back();
    KeyspaceId keyspace;
    if (!DecodeKey(encoded, keyspace, row.key)) return Malformed();
    if (!keys_only_) row.value = version.value;
    row.version = timestamp;
    row.expires_at_ms = version.expires_at_ms;
    row.metadata = version.metadata;
    bytes_ += row.key.size() + row.value.size() + kRowOverheadBytes;
    return absl::OkStatus();
  }

 private:
  // Most pages are no larger.
  static constexpr std::size_t kRowsReservedMax = 128;

  const std::size_t limit_;
  const bool keys_only_;
  ScanPage& page_;
  std::size_t bytes_ = 0;
};

}  // namespace flotilla::kv
