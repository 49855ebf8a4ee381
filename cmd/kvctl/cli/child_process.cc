#include "cmd/kvctl/cli/child_process.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>

#include "base/check.h"

namespace flotilla::kvctl {
namespace {

constexpr int kChildSignals[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGCHLD};
// Marks a signal that the terminal has sent to the whole foreground process group.
constexpr int kFromTerminal = 0x80;
constexpr int kTerminatePollMs = 10;

std::atomic<int> child_signal_pipe = -1;

void WakeChildWaiter(int code) {
  const int saved_errno = errno;
  const auto byte = static_cast<unsigned char>(code);
  [[maybe_unused]] const auto written = write(child_signal_pipe, &byte, 1);
  errno = saved_errno;
}

void RecordChildSignal(int signal, siginfo_t* info, void* /*context*/) {
  const bool typed = (signal == SIGINT || signal == SIGQUIT) && info->si_code == SI_KERNEL;
  WakeChildWaiter(typed ? signal | kFromTerminal : signal);
}

bool InTerminalForeground() {
  const int terminal = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  if (terminal < 0) return false;
  const bool foreground = tcgetpgrp(terminal) == getpgrp();
  close(terminal);
  return foreground;
}

std::vector<std::string> EnvironmentWith(const std::map<std::string, std::string>& variables) {
  std::vector<std::string> entries;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string text = *entry;
    if (!variables.contains(text.substr(0, text.find('=')))) entries.push_back(text);
  }
  for (const auto& [name, value] : variables) entries.push_back(name + "=" + value);
  return entries;
}

std::vector<char*> ExecArray(std::vector<std::string>& words) {
  std::vector<char*> pointers;
  for (std::string& word : words) pointers.push_back(word.data());
  pointers.push_back(nullptr);
  return pointers;
}

}  // namespace

ChildProcess::ChildProcess() : own_group_(!InTerminalForeground()) {
  CHECK_EQ(pipe2(pipe_, O_NONBLOCK | O_CLOEXEC), 0);
  CHECK_EQ(child_signal_pipe.exchange(pipe_[1]), -1);
  struct sigaction action = {};
  action.sa_sigaction = RecordChildSignal;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  for (const int signal : kChildSignals) {
    struct sigaction previous = {};
    sigaction(signal, nullptr, &previous);
    // A signal that is ignored, as under nohup, stays ignored for the command too.
    if (previous.sa_handler == SIG_IGN && signal != SIGCHLD) continue;
    previous_actions_[signal] = previous;
    sigaction(signal, &action, nullptr);
  }
}

ChildProcess::~ChildProcess() {
  if (guard_ > 0) {
    kill(guard_, SIGKILL);
    waitpid(guard_, nullptr, 0);
    close(guard_pipe_);
  }
  for (const auto& [signal, action] : previous_actions_) sigaction(signal, &action, nullptr);
  child_signal_pipe = -1;
  close(pipe_[0]);
  close(pipe_[1]);
}

int ChildProcess::Start(std::vector<std::string> command,
                        const std::map<std::string, std::string>& variables) {
  std::vector<std::string> environment = EnvironmentWith(variables);
  const std::vector<char*> argv = ExecArray(command);
  const std::vector<char*> envp = ExecArray(environment);
  int error_pipe[2] = {-1, -1};
  if (pipe2(error_pipe, O_CLOEXEC) != 0) return errno;
  std::fflush(nullptr);

  // The child must not run kvctl's handlers before it has reset them.
  sigset_t all;
  sigset_t previous_mask;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &previous_mask);
  const pid_t parent = getpid();
  pid_ = fork();
  int error = pid_ < 0 ? errno : 0;
  if (pid_ == 0) {
    // kvctl has other threads, so only async-signal-safe calls are allowed here.
    if (own_group_) setpgid(0, 0);
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    if (getppid() != parent) _exit(1);
    for (const auto& [signal, action] : previous_actions_) std::signal(signal, SIG_DFL);
    pthread_sigmask(SIG_SETMASK, &previous_mask, nullptr);
    execvpe(argv[0], argv.data(), envp.data());
    error = errno;
    [[maybe_unused]] const auto written = write(error_pipe[1], &error, sizeof error);
    _exit(1);
  }
  close(error_pipe[1]);
  if (pid_ > 0 && read(error_pipe[0], &error, sizeof error) > 0) waitpid(pid_, nullptr, 0);
  close(error_pipe[0]);
  if (error == 0 && own_group_) StartGuard();
  pthread_sigmask(SIG_SETMASK, &previous_mask, nullptr);
  return error;
}

// The kernel can signal only the command itself when kvctl dies, and not the command's children.
void ChildProcess::StartGuard() {
  int ends[2] = {-1, -1};
  if (pipe2(ends, O_CLOEXEC) != 0) return;
  guard_ = fork();
  if (guard_ == 0) {
    setpgid(0, 0);
    close(ends[1]);
    char byte = 0;
    if (read(ends[0], &byte, 1) == 0) Send(SIGTERM);
    _exit(0);
  }
  close(ends[0]);
  guard_pipe_ = ends[1];
  if (guard_ < 0) close(guard_pipe_);
}

std::optional<int> ChildProcess::Wait(const std::stop_token& stop) {
  const std::stop_callback wake(stop, [] { WakeChildWaiter(SIGCHLD); });
  while (!Reap() && !stop.stop_requested()) ForwardSignals(-1);
  return exit_code_;
}

void ChildProcess::Terminate(Duration grace) {
  Send(SIGTERM);
  Send(SIGCONT);  // A stopped process would not act on it.
  const RealClock clock;
  const MonoTime deadline = clock.Now() + grace;
  const auto running = [this] { return !Reap() || (own_group_ && kill(-pid_, 0) == 0); };
  while (running() && clock.Now() < deadline) ForwardSignals(kTerminatePollMs);
  if (running()) Send(SIGKILL);
  while (!Reap()) ForwardSignals(-1);
}

void ChildProcess::Send(int signal) const { kill(own_group_ ? -pid_ : pid_, signal); }

void ChildProcess::ForwardSignals(int timeout_ms) const {
  pollfd readable = {.fd = pipe_[0], .events = POLLIN, .revents = 0};
  poll(&readable, 1, timeout_ms);
  for (unsigned char code = 0; read(pipe_[0], &code, 1) > 0;) {
    const int signal = code & ~kFromTerminal;
    const bool already_received = (code & kFromTerminal) != 0 && !own_group_;
    if (signal != SIGCHLD && !already_received) Send(signal);
  }
}

bool ChildProcess::Reap() {
  int status = 0;
  if (!exit_code_ && waitpid(pid_, &status, WNOHANG) == pid_) {
    exit_code_ = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
  }
  return exit_code_.has_value();
}

}  // namespace flotilla::kvctl
