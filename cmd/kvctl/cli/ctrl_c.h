// CtrlC: records SIGINT instead of letting it end the process, for interactive prompts.
//
// Create and destroy it on the main thread. Pressed() may be called from any thread.
#pragma once

#include <csignal>

namespace flotilla::kvctl {

class CtrlC {
 public:
  CtrlC();
  ~CtrlC();
  CtrlC(const CtrlC&) = delete;
  CtrlC& operator=(const CtrlC&) = delete;

  // Whether SIGINT has arrived since the last Clear().
  bool Pressed() const;
  void Clear();
  // Blocks until `descriptor` is readable or closed. Returns false if Pressed() became true first.
  bool WaitForInput(int descriptor) const;

 private:
  int pipe_[2] = {-1, -1};  // The signal handler writes one byte per signal.
  int previous_pipe_ = -1;
  struct sigaction previous_action_ = {};
};

}  // namespace flotilla::kvctl
