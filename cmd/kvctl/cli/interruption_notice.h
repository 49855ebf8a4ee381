// InterruptionNotice: prints a text if SIGINT or SIGTERM ends the process while it exists.
//
// Use it on the main thread, and never together with an Interrupt.
#pragma once

#include <csignal>

namespace flotilla::kvctl {

class InterruptionNotice {
 public:
  // `text` is a literal that ends with a newline. It goes to standard error.
  explicit InterruptionNotice(const char* text);
  ~InterruptionNotice();
  InterruptionNotice(const InterruptionNotice&) = delete;
  InterruptionNotice& operator=(const InterruptionNotice&) = delete;

 private:
  struct sigaction previous_interrupt_ = {};
  struct sigaction previous_termination_ = {};
};

}  // namespace flotilla::kvctl
