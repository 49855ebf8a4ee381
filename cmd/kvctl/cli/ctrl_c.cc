#include "cmd/kvctl/cli/ctrl_c.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>

#include "base/check.h"

namespace flotilla::kvctl {
namespace {

std::atomic<int> ctrl_c_pipe = -1;

void RecordCtrlC(int /*signal*/) {
  const int saved_errno = errno;
  const char byte = 1;
  [[maybe_unused]] const auto written = write(ctrl_c_pipe, &byte, 1);
  errno = saved_errno;
}

}  // namespace

CtrlC::CtrlC() {
  CHECK_EQ(pipe2(pipe_, O_NONBLOCK | O_CLOEXEC), 0);
  previous_pipe_ = ctrl_c_pipe.exchange(pipe_[1]);
  struct sigaction action = {};
  action.sa_handler = RecordCtrlC;
  action.sa_flags = SA_RESTART;
  sigaction(SIGINT, &action, &previous_action_);
}

CtrlC::~CtrlC() {
  sigaction(SIGINT, &previous_action_, nullptr);
  ctrl_c_pipe = previous_pipe_;
  close(pipe_[0]);
  close(pipe_[1]);
}

bool CtrlC::Pressed() const {
  pollfd pressed = {.fd = pipe_[0], .events = POLLIN, .revents = 0};
  return poll(&pressed, 1, 0) > 0;
}

void CtrlC::Clear() {
  char byte = 0;
  while (read(pipe_[0], &byte, 1) > 0) {
  }
}

bool CtrlC::WaitForInput(int descriptor) const {
  pollfd events[] = {{.fd = pipe_[0], .events = POLLIN, .revents = 0},
                     {.fd = descriptor, .events = POLLIN, .revents = 0}};
  while (poll(events, 2, -1) < 0 && errno == EINTR) {
  }
  return !Pressed();
}

}  // namespace flotilla::kvctl
