// EngineLog: passes warnings and errors of the storage engine on to the node's log.
//
// All stores of a node share one, so the rate limit holds for any number of groups. Warnings and
// errors have separate limits: a flood of write stalls does not conceal an error. Thread-safe.
#pragma once

#include <rocksdb/env.h>
#include <rocksdb/system_clock.h>
#include <spdlog/logger.h>

#include <cstdint>
#include <memory>
#include <mutex>
#include <string_view>

#include "base/types.h"

namespace flotilla::kv {

class EngineLog {
 public:
  // The limit, for warnings and for errors each. The next line says how many were dropped.
  static constexpr std::uint64_t kLinesPerPeriodMax = 10;
  static constexpr std::uint64_t kPeriodUs = 60'000'000;

  // A null logger discards everything.
  EngineLog(std::shared_ptr<spdlog::logger> logger, std::shared_ptr<rocksdb::SystemClock> clock);

  void Warn(GroupId group, std::string_view message);
  void Error(GroupId group, std::string_view message);

 private:
  struct Budget {
    std::uint64_t period_end_us = 0;
    std::uint64_t lines = 0;    // written in this period
    std::uint64_t dropped = 0;  // since the last line that was written
  };

  void Write(spdlog::level::level_enum level, Budget& budget, GroupId group,
             std::string_view message);

  const std::shared_ptr<spdlog::logger> logger_;
  const std::shared_ptr<rocksdb::SystemClock> clock_;
  std::mutex mutex_;
  Budget warnings_;
  Budget errors_;
};

// The `info_log` of a group's database. It discards everything below a warning, and the warnings
// that Flotilla's use of RocksDB causes in normal operation.
std::shared_ptr<rocksdb::Logger> MakeRocksLogger(std::shared_ptr<EngineLog> log, GroupId group);

}  // namespace flotilla::kv
