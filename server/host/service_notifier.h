// ServiceNotifier: reports the state of the process to systemd, with the protocol of sd_notify(3).
//
// Each notification is one datagram to the Unix socket that NOTIFY_SOCKET names. Sending never
// blocks. Any thread may call it.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "base/status.h"

namespace flotilla {

class ServiceNotifier {
 public:
  // `address` is a path, or an abstract name that starts with '@'. If it is empty, Send() does
  // nothing.
  explicit ServiceNotifier(std::string address) : address_(std::move(address)) {}

  bool enabled() const { return !address_.empty(); }

  // Sends NAME=VALUE lines, such as "READY=1\nSTATUS=Serving". Fails if the address is invalid, if
  // no process listens on it, or if the receiver's queue is full.
  Status Send(std::string_view lines) const;

 private:
  const std::string address_;
};

}  // namespace flotilla
