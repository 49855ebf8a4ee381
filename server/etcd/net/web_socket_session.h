// WebSocketSession: one call of the JSON gateway over a WebSocket. Each message of the client holds
// requests, and each line that the gateway would send is a message. The connection closes with the
// call. It runs on the thread of its connection.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "server/etcd/api/method_table.h"
#include "server/etcd/net/http_call.h"
#include "server/net/socket_loop.h"
#include "server/net/web_socket.h"

namespace flotilla::etcd {

class WebSocketSession {
 public:
  struct Options {
    // The caller keeps it.
    int descriptor = -1;
    const MethodInfo* method = nullptr;
    std::size_t message_bytes_max = 0;
    // How long the client may take for its first request, and to accept more of a response.
    int idle_seconds = 0;
    std::function<StatusOr<HttpCall::Requests>(const std::string& message)> parse;
    // Starts the call with the first requests. The second argument is that of HttpCall.
    std::function<StatusOr<std::shared_ptr<HttpCall>>(HttpCall::Requests, std::function<void()>)>
        start;
  };

  explicit WebSocketSession(Options options);
  ~WebSocketSession();
  WebSocketSession(const WebSocketSession&) = delete;
  WebSocketSession& operator=(const WebSocketSession&) = delete;

  // Sends the handshake, and returns when the connection is to be closed.
  void Run(std::string handshake);

 private:
  Status Pass(const std::string& message);
  // Returns false if the call has no response yet.
  bool TakeResponse();
  void Send(std::string_view line);
  // Queues the error, if any, and the close frame.
  void Finish(const Status& status);
  // These return false if the connection has failed.
  bool Flush();
  bool AwaitChange(bool reads);
  void AwaitClientsClose() const;

  const Options options_;
  const Socket socket_;
  // An eventfd. The call may signal it after this object is gone.
  const std::shared_ptr<const Socket> changed_;
  WebSocketReader reader_;
  std::string input_;
  std::string output_;
  // Null before the first request.
  std::shared_ptr<HttpCall> call_;
  bool finished_ = false;
};

}  // namespace flotilla::etcd
