// DirectSocket: owns one TCP socket. Its calls block, unless their names begin with Try.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <string_view>

namespace flotilla::raft {

class DirectSocket {
 public:
  // Takes over the descriptor. Until EndSetUp(), a call that blocks fails after a few seconds.
  explicit DirectSocket(int descriptor);
  ~DirectSocket();
  DirectSocket(const DirectSocket&) = delete;
  DirectSocket& operator=(const DirectSocket&) = delete;

  // `peer` is an IP address and a port as gRPC names them, such as "ipv4:10.0.0.1:7101".
  static int OpenFor(const std::string& peer);
  bool Connect(const std::string& peer) const;
  void EndSetUp() const;

  bool Send(std::string_view bytes) const;
  // Returns how many bytes the socket has taken, or nothing if it has failed.
  std::optional<std::size_t> TrySend(std::string_view bytes) const;
  // Returns the start of `buffer`, which is empty if the socket has ended or failed.
  std::string_view Receive(std::span<char> buffer) const;
  // The same, and it is also empty if nothing has arrived.
  std::string_view TryReceive(std::span<char> buffer) const;
  // For a socket that expects no data. Returns true when it has ended, or false when the eventfd
  // `wake` was signalled.
  bool WaitForEnd(int wake) const;

  // Makes the calls of other threads fail, now and later.
  void Shutdown() const;

 private:
  std::string_view ReceiveWith(std::span<char> buffer, int flags) const;

  const int descriptor_;
};

}  // namespace flotilla::raft
