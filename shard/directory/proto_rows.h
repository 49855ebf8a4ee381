// Directory rows as Protocol Buffers messages: the format from cluster version 3 on.
//
// A value is the format byte followed by a StoredRow (flotilla/internal/directory_rows.proto).
// Equal rows get equal bytes, which bootstrap relies on. A field that a later cluster version adds
// must therefore stay absent while it has its default. The functions are pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "shard/directory/codec.h"

namespace flotilla {

// The first byte of a value in this format.
inline constexpr std::uint8_t kProtoRowFormat = 2;

std::string EncodeProtoRow(const KeyspaceDescriptor& keyspace);
std::string EncodeProtoRow(const ShardDescriptor& shard);
std::string EncodeProtoRow(const NodeRecord& node);
std::string EncodeProtoRow(const JobRecord& job);
std::string EncodeProtoRow(const Counters& counters);
std::string EncodeProtoRow(const RecoveryRecord& recovery);
std::string EncodeProtoRow(const AccessRecord& access);
std::string EncodeProtoRow(const RosterRecord& roster);

// Returns nothing if `value` is malformed, or has a row kind, a field or an enum value that this
// binary does not know.
std::optional<DirectoryRow> DecodeProtoRow(std::string_view value);

}  // namespace flotilla
