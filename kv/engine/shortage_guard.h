// GuardShortages: a file system for one database whose errors EngineMonitor handles.
//
// A flush or compaction that cannot write its tables can be repeated. A failed write to the
// manifest cannot be kept off RocksDB's record, so here it waits until the shortage has passed. A
// failed sync of the directory becomes a plain I/O error, because RocksDB does not roll back the
// flush.
#pragma once

#include <rocksdb/file_system.h>

#include <memory>

#include "kv/engine/engine_monitor.h"

namespace flotilla::kv {

std::shared_ptr<rocksdb::FileSystem> GuardShortages(
    const std::shared_ptr<rocksdb::FileSystem>& files, std::shared_ptr<EngineMonitor> monitor);

}  // namespace flotilla::kv
