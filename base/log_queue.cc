#include "base/log_queue.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <pthread.h>
#include <spdlog/pattern_formatter.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <cstring>
#include <deque>
#include <filesystem>
#include <mutex>
#include <optional>
#include <string_view>
#include <thread>
#include <utility>

namespace flotilla {
namespace {

constexpr std::chrono::seconds kLogFlushTimeout(1);

// Standard error, or a file that is closed after its last queued line.
class LogOutput {
 public:
  LogOutput() = default;
  explicit LogOutput(int file) : descriptor_(file), owned_(true) {}
  ~LogOutput() {
    if (owned_) close(descriptor_);
  }
  LogOutput(const LogOutput&) = delete;
  LogOutput& operator=(const LogOutput&) = delete;

  // Blocks for as long as the output does. Returns false after an error, such as a full disk.
  bool Write(std::string_view text) const {
    while (!text.empty()) {
      const ssize_t written = write(descriptor_, text.data(), text.size());
      if (written > 0) {
        text.remove_prefix(static_cast<std::size_t>(written));
      } else if (written < 0 && errno == EAGAIN) {
        pollfd writable{.fd = descriptor_, .events = POLLOUT, .revents = 0};
        poll(&writable, 1, -1);
      } else if (written == 0 || errno != EINTR) {
        return false;
      }
    }
    return true;
  }

 private:
  const int descriptor_ = STDERR_FILENO;
  const bool owned_ = false;
};

}  // namespace

struct LogQueue::State {
  using SteadyClock = std::chrono::steady_clock;
  struct Line {
    std::shared_ptr<const LogOutput> output;
    std::string text;
  };

  // Requires the mutex.
  Line Format(const spdlog::details::log_msg& message) const {
    spdlog::memory_buf_t text;
    formatter->format(message, text);
    return {.output = output, .text = std::string(text.data(), text.size())};
  }

  // Releases the mutex during the write.
  bool Write(Line line, std::unique_lock<std::mutex>& lock) {
    writing_since = SteadyClock::now();
    lock.unlock();
    const bool written = line.output->Write(line.text);
    line.output = nullptr;  // closing a file may block too
    lock.lock();
    writing_since.reset();
    return written;
  }

  void ReportDropped(std::unique_lock<std::mutex>& lock) {
    const std::uint64_t total = dropped;
    const std::string text = fmt::format(
        "{} log lines were dropped because the log's output was blocked or could not be written",
        total - reported);
    if (Write(Format({"", spdlog::level::warn, text}), lock)) reported = total;
  }

  void Run() {
    pthread_setname_np(pthread_self(), "log-output");
    std::unique_lock lock(mutex);
    while (true) {
      queued.wait(lock, [this] { return !lines.empty() || stopped; });
      if (lines.empty()) return;
      Line line = std::move(lines.front());
      lines.pop_front();
      bytes -= line.text.size();
      if (!Write(std::move(line), lock)) {
        ++dropped;
      } else if (lines.empty() && dropped > reported) {
        ReportDropped(lock);
      }
      if (lines.empty()) drained.notify_all();
    }
  }

  bool AwaitDrained(std::unique_lock<std::mutex>& lock) {
    const auto deadline = writing_since.value_or(SteadyClock::now()) + kLogFlushTimeout;
    return drained.wait_until(lock, deadline, [this] { return lines.empty() && !writing_since; });
  }

  std::thread thread;
  std::mutex mutex;  // guards everything below, and is never held across I/O
  std::condition_variable queued;
  std::condition_variable drained;
  std::unique_ptr<spdlog::formatter> formatter = std::make_unique<spdlog::pattern_formatter>();
  std::shared_ptr<const LogOutput> output = std::make_shared<LogOutput>();
  std::deque<Line> lines;
  std::size_t bytes = 0;  // of `lines`
  std::optional<SteadyClock::time_point> writing_since;
  std::uint64_t dropped = 0;
  std::uint64_t reported = 0;  // the part of `dropped` that the log has mentioned
  bool stopped = false;
};

LogQueue::LogQueue() : state_(std::make_shared<State>()) {
  state_->thread = std::thread([state = state_] { state->Run(); });
}

LogQueue::~LogQueue() {
  std::unique_lock lock(state_->mutex);
  const bool drained = state_->AwaitDrained(lock);
  state_->stopped = true;
  state_->queued.notify_one();
  lock.unlock();
  if (drained) {
    state_->thread.join();
  } else {
    state_->thread.detach();
  }
}

Status LogQueue::OpenFile(const std::string& path) {
  std::error_code ignored;  // open() reports the cause
  std::filesystem::create_directories(std::filesystem::path(path).parent_path(), ignored);
  constexpr int kFlags = O_APPEND | O_CREAT | O_CLOEXEC | O_NONBLOCK;
  int file = open(path.c_str(), O_WRONLY | kFlags, 0666);
  // A FIFO without a reader opens only for reading and writing.
  if (file < 0 && errno == ENXIO) file = open(path.c_str(), O_RDWR | kFlags, 0666);
  if (file < 0) {
    return Error(Reason::kBadRequest,
                 fmt::format("cannot write the log to {}: {}; make its directory writable for this "
                             "user, or choose another file",
                             path, std::strerror(errno)));
  }
  std::shared_ptr<const LogOutput> output = std::make_shared<LogOutput>(file);
  const std::scoped_lock lock(state_->mutex);
  state_->output.swap(output);
  return absl::OkStatus();
}

std::uint64_t LogQueue::dropped() const {
  const std::scoped_lock lock(state_->mutex);
  return state_->dropped;
}

void LogQueue::log(const spdlog::details::log_msg& message) {
  const std::size_t bound =
      message.level >= spdlog::level::critical ? kBytesMax + kBytesMax / 16 : kBytesMax;
  const std::scoped_lock lock(state_->mutex);
  if (state_->bytes >= bound) {
    ++state_->dropped;
    return;
  }
  state_->bytes += state_->lines.emplace_back(state_->Format(message)).text.size();
  state_->queued.notify_one();
}

void LogQueue::flush() {
  std::unique_lock lock(state_->mutex);
  state_->AwaitDrained(lock);
}

void LogQueue::set_pattern(const std::string& pattern) {
  set_formatter(std::make_unique<spdlog::pattern_formatter>(pattern));
}

void LogQueue::set_formatter(std::unique_ptr<spdlog::formatter> formatter) {
  const std::scoped_lock lock(state_->mutex);
  state_->formatter = std::move(formatter);
}

}  // namespace flotilla
