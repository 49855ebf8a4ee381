// Small files of a data directory that are read and replaced whole. The functions block on I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"

namespace rocksdb {
class FileSystem;
}

namespace flotilla {

// Returns nothing if there is no such file.
StatusOr<std::optional<std::string>> ReadSmallFile(rocksdb::FileSystem& files,
                                                   const std::string& directory,
                                                   const std::string& name);

// Atomic, and durable on return.
Status ReplaceSmallFile(rocksdb::FileSystem& files, const std::string& directory,
                        const std::string& name, const std::string& contents);

// Appends the CRC32C of `body` as a fixed32.
std::string WithChecksum(std::string body);
// Returns the body; nothing if the checksum does not match.
std::optional<std::string_view> WithoutChecksum(std::string_view bytes);

// Makes the names in a directory durable.
Status SyncNames(rocksdb::FileSystem& files, const std::string& directory);

}  // namespace flotilla
