// Small files of a data directory that are read and replaced whole. The functions block on I/O.
#pragma once

#include <optional>
#include <string>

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

// Makes the names in a directory durable.
Status SyncNames(rocksdb::FileSystem& files, const std::string& directory);

}  // namespace flotilla
