// The host's file system, as a node sees it.
#pragma once

#include <rocksdb/env.h>
#include <spdlog/logger.h>

#include <memory>
#include <string>

#include "base/status.h"
#include "raft/log/file_stamp.h"

namespace flotilla {

// RocksDB's default environment, except that a lack of file descriptors is reported as a full
// disk. RocksDB and the node wait for a full disk and then go on, but other I/O errors are fatal.
// The lack is also logged, at most every ten seconds. Free space is what `df` shows as available,
// even for root.
std::unique_ptr<rocksdb::Env> NewHostEnv(std::shared_ptr<spdlog::logger> logger);

// Implements raft::StampFile with stat().
StatusOr<raft::FileStamp> StampHostFile(const std::string& path);

}  // namespace flotilla
