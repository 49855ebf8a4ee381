// LogQueue: a log sink that never blocks the thread that logs.
//
// Lines go into a bounded queue, and a background thread writes them to standard error or to a
// file. A line that does not fit, or whose write fails, is dropped and counted. The log reports the
// count as soon as the output works again. Any thread may call any method.
#pragma once

#include <spdlog/sinks/sink.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "base/status.h"

namespace flotilla {

class LogQueue final : public spdlog::sinks::sink {
 public:
  // Critical lines may exceed this bound by a sixteenth, so that a full queue does not lose them.
  static constexpr std::size_t kBytesMax = 1 << 20;

  // Writes to standard error until OpenFile() succeeds.
  LogQueue();
  // Flushes. The background thread is joined unless it is stuck in a write.
  ~LogQueue() override;
  LogQueue(const LogQueue&) = delete;
  LogQueue& operator=(const LogQueue&) = delete;

  // Appends later lines to `path`, creating the file and its directories if necessary. Returns
  // BAD_REQUEST and keeps the previous output if the file cannot be opened.
  Status OpenFile(const std::string& path);

  // The number of lines that were dropped since the start.
  std::uint64_t dropped() const;

  void log(const spdlog::details::log_msg& message) override;
  // Waits until the queue is empty, but at most one second. It does not wait at all for an output
  // that has been blocked for longer than that.
  void flush() override;
  void set_pattern(const std::string& pattern) override;
  void set_formatter(std::unique_ptr<spdlog::formatter> formatter) override;

 private:
  struct State;
  // Shared with the background thread, which outlives this object if it is stuck.
  const std::shared_ptr<State> state_;
};

}  // namespace flotilla
