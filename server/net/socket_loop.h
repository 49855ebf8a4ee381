// SocketLoop: one thread that moves bytes between sockets that do not block.
//
// Any thread may call Add(), Wake() and Stop(). Pumps run, and call Watch() and Forget(), on the
// loop's thread. Several pumps share one GatheringTurn.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <string_view>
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
  struct Transfer {
    Progress progress = Progress::kBlocked;
    std::size_t bytes = 0;
  };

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

  explicit operator bool() const { return descriptor_ >= 0; }
  int descriptor() const { return descriptor_; }
  int Release() { return std::exchange(descriptor_, -1); }

  Transfer ReadSome(std::span<char> block) const;
  Transfer WriteSome(std::string_view data) const;
  void EndWrites() const;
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

  using PumpId = std::uint64_t;
  // Why a pump runs.
  struct Events {
    PumpId pump = 0;
    MonoTime now;
    // Since its last run, for any of its sockets.
    bool readable = false;
    bool hung_up = false;
    // This is the run that comes about once a second.
    bool is_sweep = false;
  };

  // The state of one connection.
  class Pump {
   public:
    enum class Result : std::uint8_t { kMoved, kBlocked, kDone };

    virtual ~Pump() = default;
    // Does a bounded amount of work. It runs first after Add(), then again until it is blocked,
    // whenever one of its sockets has changed, after Wake(), and about once a second.
    virtual Result Run(const Events& events) = 0;
  };

  SocketLoop(std::string_view name, Executor& executor, const Clock* clock);
  // Call Stop(), and stop the executor, first.
  ~SocketLoop();
  SocketLoop(const SocketLoop&) = delete;
  SocketLoop& operator=(const SocketLoop&) = delete;

  void Add(std::unique_ptr<Pump> pump);
  // The socket belongs to the pump that is running.
  void Watch(const Socket& socket) const;
  void Forget(const Socket& socket) const;
  // Runs the pump soon, if it still exists.
  void Wake(PumpId pump);
  // Destroys all pumps soon.
  void Stop();

 private:
  void Run();
  // Takes over the new pumps and the woken ones. Returns false after Stop().
  bool Collect();
  void Poll();
  void Interrupt() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RunReady();

  const Clock* const clock_;
  const int poller_;
  const int wake_;
  std::map<PumpId, std::unique_ptr<Pump>> pumps_;
  std::map<PumpId, Events> ready_;
  PumpId last_id_ = 0;
  PumpId running_ = 0;
  Mutex mutex_;
  std::vector<std::unique_ptr<Pump>> added_ ABSL_GUARDED_BY(mutex_);
  std::vector<PumpId> woken_ ABSL_GUARDED_BY(mutex_);
  // The thread waits for events, or is about to.
  bool sleeping_ ABSL_GUARDED_BY(mutex_) = false;
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla
