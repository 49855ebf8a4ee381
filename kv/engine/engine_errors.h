// Classifies RocksDB's errors. An error for which raft::MayPass() is false stops the node, so only
// corruption and failed I/O may map to such a reason.
#pragma once

#include <rocksdb/status.h>

#include <string_view>

#include "base/status.h"

namespace flotilla::kv {

// Ends the message of a DATA_DAMAGED error.
inline constexpr std::string_view kReplaceNodeAdvice =
    "; remove this node from the cluster, empty its data directory and let it join again";

// Converts a RocksDB status. The message names `where` and says what to do.
//
//   DISK_FULL     no space, or the disk quota is used up
//   OVERLOADED    no file descriptors or kernel memory
//   NOT_READY     the work was cancelled because the database closes, or RocksDB is busy
//   DATA_DAMAGED  corruption, or a missing file
//   INTERNAL      any other failure, such as an I/O error
Status FromRocks(const rocksdb::Status& status, std::string_view where,
                 std::string_view damage_advice = kReplaceNodeAdvice);

// Whether the operating system refused a resource that can become available again: disk space,
// quota, file descriptors or kernel memory.
bool IsShortage(const rocksdb::Status& status);

}  // namespace flotilla::kv
