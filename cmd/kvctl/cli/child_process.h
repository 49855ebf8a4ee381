// ChildProcess: runs the user's command, and passes signals on to it.
//
// In the foreground of a terminal, the command shares kvctl's process group, so that it can read
// from the terminal. Elsewhere it gets its own group, so that signals reach its children too.
//
// Use it on the main thread. At most one exists at a time.
#pragma once

#include <sys/types.h>

#include <csignal>
#include <map>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/clock.h"

namespace flotilla::kvctl {

class ChildProcess {
 public:
  // From here on, the signals that Wait() passes on no longer end kvctl.
  ChildProcess();
  ~ChildProcess();
  ChildProcess(const ChildProcess&) = delete;
  ChildProcess& operator=(const ChildProcess&) = delete;

  // Starts `command` with `variables` added to its environment. Returns 0, or an errno value. The
  // command gets SIGTERM if kvctl dies, and so does its own process group.
  int Start(std::vector<std::string> command, const std::map<std::string, std::string>& variables);
  // Returns the command's exit code, or 128 plus the signal that has ended it. Returns nothing if
  // `stop` is triggered while the command runs.
  std::optional<int> Wait(const std::stop_token& stop);
  // Sends SIGTERM, and SIGKILL to what is left after `grace`. Returns once the command has ended.
  void Terminate(Duration grace);

 private:
  // Forks a process that signals the command's group when kvctl dies. All signals must be blocked.
  void StartGuard();
  void Send(int signal) const;
  // Waits for up to `timeout_ms` (-1: no limit) for signals, and passes them on.
  void ForwardSignals(int timeout_ms) const;
  // Whether the command has ended. Sets exit_code_.
  bool Reap();

  const bool own_group_;
  int pipe_[2] = {-1, -1};  // The signal handler writes one byte per signal.
  std::map<int, struct sigaction> previous_actions_;
  pid_t pid_ = -1;
  pid_t guard_ = -1;
  int guard_pipe_ = -1;  // The guard waits until this is closed.
  std::optional<int> exit_code_;
};

}  // namespace flotilla::kvctl
