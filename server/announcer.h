// Announcer: reports the progress of a node to systemd and, for `kvd --dev`, to the terminal.
//
// systemd gets READY=1 when the node serves requests, or a few seconds after it began to listen,
// whichever is first. The bound matters because a node cannot serve without a quorum, and the
// operator may start its peers only after `systemctl start` has returned.
//
// Only the main thread calls it.
#pragma once

#include <optional>
#include <string>

#include "base/clock.h"
#include "server/config/config.h"
#include "server/host/service_notifier.h"
#include "server/server.h"

namespace flotilla {

class Announcer {
 public:
  // `notify_socket` is the value of NOTIFY_SOCKET, and may be empty.
  Announcer(const Config& config, std::string notify_socket);

  // Call it before the data directory is opened.
  void Recovering();
  // Reports what has changed. Returns the time until the next call, or nothing if none is needed.
  std::optional<Duration> Poll(Server::Phase phase);
  // `limit` is the longest time that stopping can take.
  void Stopping(Duration limit);

 private:
  bool Notify(const std::string& lines);

  const ServiceNotifier notifier_;
  const std::string address_;
  std::string banner_;                       // Empty without --dev, and once it has been printed.
  std::optional<MonoTime> listening_since_;  // The time of the first Poll().
  std::optional<Server::Phase> reported_;    // The last phase that systemd has received.
  bool ready_sent_ = false;
  bool failure_logged_ = false;
};

}  // namespace flotilla
