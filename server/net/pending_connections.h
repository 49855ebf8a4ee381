// PendingConnections: bounds the gRPC connections that have not shown valid credentials.
//
// Refusing new connections would let one client lock all others out. So the bound closes the oldest
// connection of the host that has the most. gRPC owns the descriptors, and does not say when it
// closes one, so each is recognized by its socket's inode. Any thread.
#pragma once

#include <sys/types.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "base/mutex.h"

namespace flotilla {

// HOST:PORT of the other end, as gRPC writes it; empty if the socket is not connected.
std::string PeerAddressOf(int descriptor);
// Ends the connection whose other end has that address, even if a write to it is blocked. It may
// miss a connection that is younger than a second.
void ShutDownConnectionWith(const std::string& address);
// Whether this process has a connection whose own end has the port of that HOST:PORT.
bool HasConnectionsTo(std::string_view address);
// Ends all such connections.
void ShutDownConnectionsTo(std::string_view address);

class PendingConnections {
 public:
  // Zero means no bound.
  explicit PendingConnections(std::size_t count_max) : count_max_(count_max) {}

  // Call it before gRPC gets the descriptor.
  void Add(int descriptor);
  void OnAuthenticated(const std::string& address);

 private:
  struct Connection {
    int descriptor = -1;
    ino_t inode = 0;
    std::uint64_t number = 0;

    bool Is(int other_descriptor) const;
  };

  void CloseOne() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::size_t count_max_;
  Mutex mutex_;
  std::uint64_t next_number_ ABSL_GUARDED_BY(mutex_) = 0;
  // By HOST:PORT. Some have been closed since.
  std::map<std::string, Connection> connections_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
