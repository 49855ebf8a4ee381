// ConnectionCounters: reads the kernel's counters of connections that gRPC owns. Not thread-safe.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace flotilla {

class ConnectionCounters {
 public:
  // Call it before gRPC gets the descriptor. It replaces a closed connection with that number.
  void Add(int descriptor);
  // Takes HOST:PORT of the other end. Zero if there is no such connection.
  std::uint64_t BytesFrom(const std::string& address) const;

 private:
  std::map<std::string, int> descriptors_;
  std::map<int, std::string> addresses_;
};

}  // namespace flotilla
