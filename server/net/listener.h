// Listener: takes connections for gRPC, as long as there are file descriptors to spare.
//
// Purpose: gRPC 1.51 closes its listening socket for good when accept() finds no descriptor free.
// So connections are taken here and handed over, and those beyond what the log, the data and the
// node's own connections may need are closed at once; the log says so, and again when it is over.
//
// A new descriptor has the lowest free number: the number alone tells how many are in use.
#pragma once

#include <spdlog/logger.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/executor.h"
#include "base/status.h"
#include "server/net/pending_connections.h"

namespace flotilla {

class Listener {
 public:
  // Takes over the descriptor of a connection. Any thread.
  using HandOver = std::function<void(int descriptor)>;

  // HTTP's few connections may use the reserved descriptors, so that a shortage can be monitored.
  // So may the newest few connections of the native API, so that kvctl can remedy it.
  enum class Use : std::uint8_t { kGrpc, kHttp, kNative };

  // Listens on every address that HOST:PORT stands for. BAD_REQUEST when there is none; it names
  // `flag`.
  static StatusOr<std::unique_ptr<Listener>> Open(const std::string& address, std::string_view flag,
                                                  std::shared_ptr<spdlog::logger> logger,
                                                  Use use = Use::kGrpc);
  ~Listener();
  Listener(const Listener&) = delete;
  Listener& operator=(const Listener&) = delete;

  // Accepts on a strand of its own until Stop().
  void Start(Executor& executor, HandOver hand_over);
  // Nothing is accepted any more soon. Idempotent.
  void Stop();

 private:
  Listener(std::vector<int> sockets, std::shared_ptr<spdlog::logger> logger, Use use);

  void Run();
  void AcceptFrom(int socket);
  // Returns whether all spare descriptors are held.
  bool TakeSpares();
  void Pause(int milliseconds) const;
  void Refuse(bool out_of_descriptors);

  const std::shared_ptr<spdlog::logger> logger_;
  const std::vector<int> sockets_;
  const Use use_;
  int wake_ = -1;  // readable from Stop() on
  std::unique_ptr<Strand> strand_;
  HandOver hand_over_;
  bool refusing_ = false;
  // Only with Use::kNative. A spare is closed to accept a connection when no descriptor is free.
  PendingConnections in_reserve_;
  std::vector<int> spares_;
};

}  // namespace flotilla
