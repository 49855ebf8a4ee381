// Reads a list in a command: a varint count of at most kBatchOpsMax, and as many items.
#pragma once

#include <cstdint>
#include <vector>

#include "base/coding.h"
#include "kv/types/limits.h"

namespace flotilla::kv {

// Returns false for malformed input.
template <class One>
bool ReadAll(Reader& reader, std::vector<One>& all, bool (*read)(Reader&, One&)) {
  std::uint64_t count = 0;
  if (!reader.Varint(count) || count > kBatchOpsMax) return false;
  for (std::uint64_t i = 0; i < count; ++i) {
    if (!read(reader, all.emplace_back())) return false;
  }
  return true;
}

}  // namespace flotilla::kv
