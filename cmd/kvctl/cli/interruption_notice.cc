#include "cmd/kvctl/cli/interruption_notice.h"

#include <unistd.h>

#include <atomic>
#include <cstring>

namespace flotilla::kvctl {
namespace {

std::atomic<const char*> interruption_text = "";

void PrintNoticeAndEnd(int signal) {
  const char* const text = interruption_text;
  [[maybe_unused]] const auto written = write(STDERR_FILENO, text, std::strlen(text));
  raise(signal);
}

}  // namespace

InterruptionNotice::InterruptionNotice(const char* text) {
  interruption_text = text;
  struct sigaction action = {};
  action.sa_handler = PrintNoticeAndEnd;
  action.sa_flags = static_cast<int>(SA_RESETHAND);
  sigaction(SIGINT, &action, &previous_interrupt_);
  sigaction(SIGTERM, &action, &previous_termination_);
}

InterruptionNotice::~InterruptionNotice() {
  sigaction(SIGINT, &previous_interrupt_, nullptr);
  sigaction(SIGTERM, &previous_termination_, nullptr);
}

}  // namespace flotilla::kvctl
