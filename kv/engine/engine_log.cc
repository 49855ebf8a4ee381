#include "kv/engine/engine_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdarg>
#include <cstdio>
#include <string>
#include <utility>

namespace flotilla::kv {
namespace {

constexpr std::size_t kEngineLineBytesMax = 1024;

// Options files are refused on purpose (kv/engine/lean_env.h), and closing a database cancels its
// work.
bool IsRoutine(std::string_view message) {
  constexpr std::array<std::string_view, 4> kRoutine{"OPTIONS-", "Unable to persist options",
                                                     "Shutdown in progress", "Database shutdown"};
  return std::ranges::any_of(kRoutine,
                             [&](std::string_view part) { return message.contains(part); });
}

class RocksLogger final : public rocksdb::Logger {
 public:
  RocksLogger(std::shared_ptr<EngineLog> log, GroupId group)
      : Logger(rocksdb::InfoLogLevel::WARN_LEVEL), log_(std::move(log)), group_(group) {}

  // Lines without a level are informational.
  void Logv(const char* /*format*/, va_list /*arguments*/) override {}

  void Logv(rocksdb::InfoLogLevel level, const char* format, va_list arguments) override {
    if (level < rocksdb::InfoLogLevel::WARN_LEVEL || level > rocksdb::InfoLogLevel::FATAL_LEVEL) {
      return;
    }
    std::array<char, kEngineLineBytesMax> buffer{};
    if (std::vsnprintf(buffer.data(), buffer.size(), format, arguments) < 0) return;
    std::string_view message(buffer.data());
    if (IsRoutine(message)) return;
    // RocksDB begins with its source position, as in "[db/column_family.cc:930] ".
    const std::size_t position_end = message.find("] ");
    if (message.starts_with('[') && message.find(".cc:") < position_end &&
        position_end != std::string_view::npos) {
      message.remove_prefix(position_end + 2);
    }
    while (message.ends_with('\n') || message.ends_with(' ')) message.remove_suffix(1);
    const std::string line = fmt::format("RocksDB: {}", message);
    if (level == rocksdb::InfoLogLevel::WARN_LEVEL) {
      log_->Warn(group_, line);
    } else {
      log_->Error(group_, line);
    }
  }

 private:
  const std::shared_ptr<EngineLog> log_;
  const GroupId group_;
};

}  // namespace

EngineLog::EngineLog(std::shared_ptr<spdlog::logger> logger,
                     std::shared_ptr<rocksdb::SystemClock> clock)
    : logger_(std::move(logger)), clock_(std::move(clock)) {}

void EngineLog::Warn(GroupId group, std::string_view message) {
  Write(spdlog::level::warn, warnings_, group, message);
}

void EngineLog::Error(GroupId group, std::string_view message) {
  Write(spdlog::level::err, errors_, group, message);
}

void EngineLog::Write(spdlog::level::level_enum level, Budget& budget, GroupId group,
                      std::string_view message) {
  if (logger_ == nullptr) return;
  // Unlike NowMicros(), this is monotonic.
  const std::uint64_t now_us = clock_->NowNanos() / 1000;
  std::uint64_t dropped = 0;
  {
    const std::lock_guard lock(mutex_);
    if (now_us >= budget.period_end_us) {
      budget.period_end_us = now_us + kPeriodUs;
      budget.lines = 0;
    }
    if (budget.lines == kLinesPerPeriodMax) {
      ++budget.dropped;
      return;
    }
    ++budget.lines;
    dropped = std::exchange(budget.dropped, 0);
  }
  if (dropped == 0) {
    logger_->log(level, "group {}: {}", group.value(), message);
  } else {
    logger_->log(level, "group {}: {} ({} earlier storage messages were not logged)", group.value(),
                 message, dropped);
  }
}

std::shared_ptr<rocksdb::Logger> MakeRocksLogger(std::shared_ptr<EngineLog> log, GroupId group) {
  return std::make_shared<RocksLogger>(std::move(log), group);
}

}  // namespace flotilla::kv
