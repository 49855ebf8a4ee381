// SocketLoop: one thread that moves bytes between sockets that do not block.
//
// Any thread may call Add() and Stop(). Pumps run, and call Watch(), on the loop's thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/executor.h"
#include "base/mutex.h"

namespace flotilla {

// Owns a socket that does not block, or none.
class Socket {
 public:
  enum class Progress : std::uint8_t { kMade, kBlocked, kEnded };

  explicit Socket(int descriptor = -1) : descriptor_(descriptor) {}
  Socket(Socket&& other) noexcept : descriptor_(other.Release()) {}
  Socket& operator=(Socket&& other) noexcept {
    std::swap(descriptor_, other.descriptor_);
    return *this;
  }
  ~Socket();

  // Empty if descriptors are short.
  static Socket DuplicateOf(int descriptor);
  // Two that are connected to each other. Both are empty if descriptors are short.
  static std::pair<Socket, Socket> LocalPair();
  // The same over TCP on loopback. No other socket can have the address of the first.
  static std::pair<Socket, Socket> LoopbackPair();

  explicit operator bool() const { return descriptor_ >= 0; }
  int descriptor() const { return descriptor_; }
  int Release() { return std::exchange(descriptor_, -1); }

  // Appends some of what has arrived.
  Progress Read(std::string& out) const;
  // Removes what it has written from the front.
  Progress Write(std::string& data) const;

 private:
  int descriptor_;
};

class SocketLoop {
 public:
  // A pump stops reading while it holds this much for the other side.
  static constexpr std::size_t kBufferBytes = 64 << 10;

  // The state of one connection.
  class Pump {
   public:
    enum class Result : std::uint8_t { kMoved, kBlocked, kDone };

    virtual ~Pump() = default;
    // Does a bounded amount of work. It runs first after Add(), then again until it is blocked,
    // whenever one of its sockets has changed, and about once a second.
    virtual Result Run(MonoTime now) = 0;
  };

  SocketLoop(Executor& executor, const Clock* clock);
  // Call Stop(), and stop the executor, first.
  ~SocketLoop();
  SocketLoop(const SocketLoop&) = delete;
  SocketLoop& operator=(const SocketLoop&) = delete;

  void Add(std::unique_ptr<Pump> pump);
  // The socket belongs to the pump that is running.
  void Watch(const Socket& socket) const;
  // Destroys all pumps soon.
  void Stop();

 private:
  void Run();
  // Takes over the new pumps. Returns false after Stop().
  bool Collect();
  void RunReady();

  const Clock* const clock_;
  const int poller_;
  const int wake_;
  std::map<std::uint64_t, std::unique_ptr<Pump>> pumps_;
  std::set<std::uint64_t> ready_;
  std::uint64_t last_id_ = 0;
  std::uint64_t running_ = 0;
  Mutex mutex_;
  std::vector<std::unique_ptr<Pump>> added_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla
