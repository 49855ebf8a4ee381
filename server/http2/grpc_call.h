// The two interfaces between the HTTP/2 server and the code that serves one gRPC call.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/cord.h"
#include "base/function.h"
#include "server/http2/session.h"
#include "server/net/remote_client.h"

namespace flotilla::http2 {

// Serves one call. No lock is held while its methods run, and they may run on several threads at
// once. They never block.
class GrpcHandler {
 public:
  virtual ~GrpcHandler() = default;

  // A unary handler gets its request without Read(), and no OnOpen().
  virtual bool is_unary() const = 0;
  virtual void OnOpen() {}
  // Completes Read(), with nothing if the client has sent everything.
  virtual void OnMessage(std::optional<std::string> message) = 0;
  // Completes Write().
  virtual void OnWritten() {}
  // The call has ended before Finish(). A read or a write in flight will not complete.
  virtual void OnCancel() = 0;
};

// How other threads reach the streams of a connection. Any thread.
class Mailbox {
 public:
  using Action = UniqueFunction<void(Stream&)>;

  virtual ~Mailbox() = default;
  // Runs `action` later, in order, unless the stream has been closed. If it `is_last_and_small`,
  // this thread may run it and send the result when its GatheringTurn ends.
  virtual void Post(std::int32_t stream, Action action, bool is_last_and_small) = 0;
  virtual void Disconnect() = 0;
  virtual const RemoteClient& client() const = 0;
};

// The handler's side of a call. Any thread.
class GrpcCall {
 public:
  GrpcCall(std::shared_ptr<Mailbox> connection, std::int32_t stream)
      : connection_(std::move(connection)), stream_(stream) {}

  // At most one of each is in flight.
  void Read() const;
  void Write(absl::Cord message) const;
  // Sends the message, if any, and then the status.
  void Finish(absl::Status status, std::optional<absl::Cord> message = std::nullopt) const;
  // Closes the whole connection.
  void Disconnect() const { connection_->Disconnect(); }
  const RemoteClient& client() const { return connection_->client(); }

 private:
  std::shared_ptr<Mailbox> connection_;
  std::int32_t stream_;
};

struct GrpcOptions {
  std::size_t message_bytes_max = 0;
  // Ends a unary call whose request does not fit into memory.
  absl::Status refusal;
  // Makes the handler of a call. It runs with the connection's lock held, and must not use the
  // call.
  std::function<std::shared_ptr<GrpcHandler>(std::string_view path, const Fields& metadata,
                                             GrpcCall call)>
      open;
};

}  // namespace flotilla::http2
