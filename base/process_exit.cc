#include "base/process_exit.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstdlib>
#include <utility>

namespace flotilla {
namespace {

constexpr unsigned kExitDeadlineSeconds = 3;
constexpr int kStderrTimeoutMs = 200;

std::atomic<const std::function<void()>*> exit_flush = nullptr;  // never destroyed
std::atomic<int> exit_code = 0;

[[noreturn]] void ExitNow(int /*signal*/) { std::_Exit(exit_code.load()); }

[[noreturn]] void AbortNow(int /*signal*/) {
  if (exit_flush.load() != nullptr) std::signal(SIGABRT, SIG_DFL);
  std::abort();
}

// The alarm covers what poll() cannot predict, such as a file on a disk that hangs.
void WriteFinalMessage(std::string_view message, void (*on_deadline)(int)) {
  static std::atomic<bool> armed = false;
  if (!armed.exchange(true)) {
    std::signal(SIGALRM, on_deadline);
    alarm(kExitDeadlineSeconds);
  }
  if (const auto* const flush = exit_flush.load()) (*flush)();
  while (!message.empty()) {
    pollfd writable{.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
    if (poll(&writable, 1, kStderrTimeoutMs) == 0) return;
    const ssize_t written =
        write(STDERR_FILENO, message.data(), std::min<std::size_t>(message.size(), PIPE_BUF));
    if (written < 0 && errno == EINTR) continue;
    if (written <= 0) return;
    message.remove_prefix(static_cast<std::size_t>(written));
  }
}

}  // namespace

void FlushBeforeExit(std::function<void()> flush) {
  exit_flush = new std::function<void()>(std::move(flush));
  // Flushing is not async-signal-safe. If it deadlocks, the alarm ends the process.
  struct sigaction action = {};
  action.sa_handler = [](int) { AbortWithMessage(""); };
  sigaction(SIGABRT, &action, nullptr);
}

void ExitWithMessage(int code, std::string_view message) {
  exit_code = code;
  WriteFinalMessage(message, ExitNow);
  ExitNow(0);
}

void AbortWithMessage(std::string_view message) {
  WriteFinalMessage(message, AbortNow);
  AbortNow(0);
}

}  // namespace flotilla
