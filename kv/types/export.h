// An export reads the versions in a span of one keyspace for a backup, page by page.
#pragma once

#include <cstdint>
#include <string>

#include "base/types.h"

namespace flotilla::kv {

struct ExportRequest {
  // Encoded bounds within one keyspace. The group that holds `start` serves the page.
  std::string start = {};
  std::string end = {};
  // Required.
  Timestamp as_of = {};
  // With `history`, the page has every version in (since, as_of], deletions included. Otherwise it
  // has the keys that exist at `as_of`.
  bool history = false;
  Timestamp since = {};
  bool keys_only = false;
  // A busy node may delay the read.
  bool throttled = false;
  // The page ends at the first key after this many uncompressed bytes, or after kRowBlockBytes.
  std::uint64_t page_bytes = UINT64_MAX;
  // From cluster version 14 on: the rows have their metadata. Otherwise the leased keys of a
  // keyspace with revisions count as deleted, because they would never expire after a restore.
  bool key_metadata = false;
};

struct ExportPage {
  // A compressed block (kv/format/row_block.h); empty if there are no rows.
  std::string block = {};
  std::uint64_t rows = 0;
  std::uint64_t raw_bytes = 0;
  // The start of the next page. It is the request's end after the last page.
  std::string resume = {};
  // The next page begins with older versions of this page's last key.
  bool splits_key = false;
  // Versions that were superseded or deleted at or before this timestamp may be missing.
  Timestamp complete_since = {};
};

}  // namespace flotilla::kv
