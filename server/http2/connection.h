// Connection: moves the bytes of one HTTP/2 session, and takes the responses of other threads.
//
// Its loop's thread reads. A thread that has ended small calls sends their responses itself, in one
// write, unless the connection is busy. That spares a lone call the wake-up of another thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "server/http2/bridged_stream.h"
#include "server/http2/buffer_budget.h"
#include "server/http2/grpc_stream.h"
#include "server/http2/session.h"
#include "server/net/client_socket.h"
#include "server/net/socket_loop.h"

namespace flotilla::http2 {

// What serves the requests of a connection.
struct Service {
  // Takes over a connection for a request that is not gRPC.
  std::function<void(int descriptor, const RemoteClient& client)> http1;
  // Otherwise `http1` gets all requests.
  bool has_grpc = true;
};

class Connection final : public Mailbox,
                         public BufferBudget::Holder,
                         public std::enable_shared_from_this<Connection> {
 public:
  using Result = SocketLoop::Pump::Result;

  // The pointers are valid until Close().
  struct World {
    SocketLoop* loop = nullptr;
    BufferBudget* budget = nullptr;
    GrpcWorld grpc;
    BridgedBodies bodies;
    Service service;
  };

  // `received` has been read from the socket already.
  Connection(World world, ClientSocket socket, std::string received);

  // These two run on the loop's thread, inside a GatheringTurn.
  Result Run(const SocketLoop::Events& events);
  void Close();

  // Any thread. The connection ends once the client has noticed, and its calls have ended.
  void GoAway();
  void Post(std::int32_t stream, Action action, bool is_last_and_small) override;
  void Disconnect() override;
  const RemoteClient& client() const override { return client_; }

 private:
  struct Inbox {
    std::vector<std::pair<std::int32_t, Action>> actions;
    bool only_small = true;
    bool go_away = false;
    bool disconnect = false;
  };

  void OnOverBudget() override { Wake(); }
  void Wake() ABSL_LOCKS_EXCLUDED(inbox_mutex_);
  // Sends from the thread that has posted, or else wakes the loop.
  void Flush() ABSL_LOCKS_EXCLUDED(mutex_, inbox_mutex_);
  std::unique_ptr<Stream> Open(Stream::Place place, const Fields& request)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // These do a bounded amount of work, and return kMoved if there may be more.
  Result Receive() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Result TakeInbox() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Result Send() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Result KeepWithinBudget() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Result CheckTime() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Result Linger() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::size_t HeldBytes() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const World world_;
  const RemoteClient client_;

  Mutex mutex_;
  // Both are empty after Close().
  std::optional<ClientSocket> socket_ ABSL_GUARDED_BY(mutex_);
  std::optional<Session> session_ ABSL_GUARDED_BY(mutex_);
  // Empty until the first request that is not gRPC.
  std::optional<Bridge> bridge_ ABSL_GUARDED_BY(mutex_);
  std::string received_ ABSL_GUARDED_BY(mutex_);
  std::string output_ ABSL_GUARDED_BY(mutex_);
  // The time of the current run, and of the last one that moved bytes. Empty before the first.
  MonoTime now_ ABSL_GUARDED_BY(mutex_);
  std::optional<MonoTime> active_at_ ABSL_GUARDED_BY(mutex_);
  bool readable_ ABSL_GUARDED_BY(mutex_) = true;
  bool hung_up_ ABSL_GUARDED_BY(mutex_) = false;
  // The session is over, and the client has yet to close its end.
  bool lingering_ ABSL_GUARDED_BY(mutex_) = false;

  // It may be taken while `mutex_` or the budget's lock is held.
  Mutex inbox_mutex_;
  Inbox inbox_ ABSL_GUARDED_BY(inbox_mutex_);
  // Zero before the first run.
  SocketLoop::PumpId pump_ ABSL_GUARDED_BY(inbox_mutex_) = 0;
  bool closed_ ABSL_GUARDED_BY(inbox_mutex_) = false;
};

}  // namespace flotilla::http2
