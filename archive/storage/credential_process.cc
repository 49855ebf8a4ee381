#include "archive/storage/credential_process.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <system_error>

#include "archive/storage/names.h"
#include "archive/storage/s3_credentials.h"
#include "base/clock.h"

namespace flotilla::storage {
namespace {

constexpr std::chrono::seconds kProcessTimeout(30);
constexpr std::size_t kProcessOutputBytesMax = 64 << 10;
constexpr int kProcessPollMs = 10;

// Starts the command in a process group of its own. Returns zero or an errno value.
int SpawnShell(std::string& command, int output, pid_t& child) {
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_adddup2(&files, output, STDOUT_FILENO);
  posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  posix_spawn_file_actions_addopen(&files, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t signals;
  sigemptyset(&signals);
  posix_spawnattr_setsigmask(&attributes, &signals);
  sigfillset(&signals);
  posix_spawnattr_setsigdefault(&attributes, &signals);
  posix_spawnattr_setflags(&attributes,
                           POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
  std::string shell = "/bin/sh";
  std::string option = "-c";
  const std::array<char*, 4> arguments = {shell.data(), option.data(), command.data(), nullptr};
  const int error =
      posix_spawn(&child, shell.c_str(), &files, &attributes, arguments.data(), environ);
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  return error;
}

StatusOr<std::string> CollectOutput(pid_t child, int pipe, const std::atomic<bool>& cancelled) {
  fcntl(pipe, F_SETFL, O_NONBLOCK);
  std::string output(kProcessOutputBytesMax, '\0');
  std::size_t size = 0;
  const MonoTime deadline = RealClock().Now() + kProcessTimeout;
  while (!cancelled && size < output.size() && RealClock().Now() < deadline) {
    poll(nullptr, 0, kProcessPollMs);
    int status = 0;
    const bool ended = waitpid(child, &status, WNOHANG) != 0;
    if (const ssize_t count = read(pipe, &output[size], output.size() - size); count > 0)
      size += count;
    if (!ended) continue;
    if (status == 0) return output.substr(0, size);
    return BadCredentials(
        fmt::format("credential_process ended with {} {}; run it by hand to see why",
                    WIFEXITED(status) ? "exit code" : "signal",
                    WIFEXITED(status) ? WEXITSTATUS(status) : WTERMSIG(status)));
  }
  kill(-child, SIGKILL);
  waitpid(child, nullptr, 0);
  if (cancelled) return StoreCancelled("credential_process");
  return BadCredentials(size < output.size() ? "credential_process did not end within 30 s"
                                             : "credential_process printed more than 64 KiB");
}

}  // namespace

StatusOr<std::string> RunCredentialProcess(std::string command,
                                           const std::atomic<bool>& cancelled) {
  const auto not_started = [](int error) {
    return BadCredentials("cannot start credential_process: " +
                          std::generic_category().message(error));
  };
  std::array<int, 2> pipe{};
  if (pipe2(pipe.data(), O_CLOEXEC) != 0) return not_started(errno);
  pid_t child = 0;
  const int error = SpawnShell(command, pipe[1], child);
  close(pipe[1]);
  StatusOr<std::string> output =
      error == 0 ? CollectOutput(child, pipe[0], cancelled) : not_started(error);
  close(pipe[0]);
  return output;
}

}  // namespace flotilla::storage
