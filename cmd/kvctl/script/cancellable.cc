#include "cmd/kvctl/script/cancellable.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <memory>
#include <string>

#include "base/real_executor.h"

namespace flotilla::kvctl {
namespace {

constexpr Duration kCtrlCPollInterval = std::chrono::milliseconds(20);

[[noreturn]] void RunAsChild(Session& session, const CtrlC& ctrl_c,
                             const std::function<void()>& command, int token_pipe) {
  prctl(PR_SET_PDEATHSIG, SIGTERM);  // The command must not outlive the shell.
  std::signal(SIGINT, SIG_DFL);
  if (ctrl_c.Pressed()) std::raise(SIGINT);
  command();
  const std::string token = session.Token();
  [[maybe_unused]] const auto written = write(token_pipe, token.data(), token.size());
  session.ResetClient();    // Rolls back what `txn` left open.
  _exit(session.Finish());  // Destructors and exit handlers belong to the parent.
}

std::string ReadUntilClosed(int descriptor) {
  std::string text;
  char buffer[256];
  for (ssize_t count = 0; (count = read(descriptor, buffer, sizeof buffer)) > 0;) {
    text.append(buffer, static_cast<std::size_t>(count));
  }
  return text;
}

}  // namespace

void RunInChildProcess(Session& session, const CtrlC& ctrl_c,
                       const std::function<void()>& command) {
  std::fflush(nullptr);
  int token_pipe[2] = {-1, -1};
  const pid_t child = pipe2(token_pipe, O_CLOEXEC) == 0 ? fork() : -1;
  if (child == 0) RunAsChild(session, ctrl_c, command, token_pipe[1]);
  if (child < 0) {
    session.Fail(kFailed,
                 fmt::format("cannot start a process for the command: {}", std::strerror(errno)),
                 "check the limits on processes and open files (`ulimit -a`)");
  }
  close(token_pipe[1]);
  int status = 0;
  if (child > 0) {
    session.NoteToken(ReadUntilClosed(token_pipe[0]));
    waitpid(child, &status, 0);
  }
  close(token_pipe[0]);
  if (!WIFSIGNALED(status)) return;
  session.Note(
      fmt::format("\n{}; a write or job that was already sent may still take effect",
                  WTERMSIG(status) == SIGINT
                      ? "cancelled"
                      : fmt::format("the command was ended by signal {}", WTERMSIG(status))));
}

bool RunOrShutDown(client::Client& client, const CtrlC& ctrl_c,
                   const std::function<void()>& command) {
  std::atomic<bool> shut_down = false;
  RealExecutor executor(1);
  const std::unique_ptr<Strand> monitor = executor.NewStrand("ctrl-c");
  std::function<void()> poll = [&] {
    if (!ctrl_c.Pressed()) {
      monitor->After(kCtrlCPollInterval, [&poll] { poll(); });
      return;
    }
    shut_down = true;
    client.Shutdown();
  };
  monitor->After(kCtrlCPollInterval, [&poll] { poll(); });
  command();
  executor.Stop();
  return shut_down;
}

}  // namespace flotilla::kvctl
