// Reads directory rows in the format of cluster versions 1 and 2.
//
// The format byte is followed by the fields in a fixed order, without tags. Numbers, flags and
// enums are varints; strings and lists begin with their length. Some trailing fields are present
// only if they differ from their defaults.
//
// A row keeps this format until it is next edited, so every release needs this reader. It is pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "shard/directory/codec.h"

namespace flotilla {

// The first byte of a value in this format.
inline constexpr std::uint8_t kLegacyRowFormat = 1;

// Returns nothing unless all of `value` is a well-formed row of this kind.
std::optional<DirectoryRow> DecodeLegacyRow(RowKind kind, std::string_view value);

}  // namespace flotilla
