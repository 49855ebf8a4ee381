// Writes directory rows in the format of cluster versions 1 and 2 (see legacy_row_reader.h).
//
// The bytes never change, because releases 0.1.0 and 0.2.0 read them and compare them. A field that
// a later version adds is not written. A release that no longer runs at versions 1 and 2 can delete
// this writer. The functions are pure.
#pragma once

#include <string>

#include "shard/directory/codec.h"

namespace flotilla {

std::string EncodeLegacyRow(const KeyspaceDescriptor& one);
std::string EncodeLegacyRow(const ShardDescriptor& one);
std::string EncodeLegacyRow(const NodeRecord& one);
std::string EncodeLegacyRow(const JobRecord& one);
std::string EncodeLegacyRow(const Counters& one);

}  // namespace flotilla
