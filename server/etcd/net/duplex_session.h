// DuplexSession: one call of the JSON gateway whose requests go on arriving while it responds, over
// a WebSocket or in a chunked body. The connection closes with the call. One thread runs it.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "server/etcd/api/method_table.h"
#include "server/etcd/net/framing.h"
#include "server/etcd/net/http_call.h"
#include "server/net/socket_loop.h"

namespace flotilla::etcd {

class DuplexSession {
 public:
  struct Options {
    // Optional: the input comes from this socket instead, and its end ends only the requests.
    Socket body = Socket();
    const MethodInfo* method = nullptr;
    std::unique_ptr<Framing> framing;
    // How long the client may take for its first request, and to accept more of a response.
    int idle_seconds = 0;
    std::function<StatusOr<HttpCall::Requests>(const std::string& message)> parse;
    // Starts the call with the first requests. The second argument is that of HttpCall.
    std::function<StatusOr<std::shared_ptr<HttpCall>>(HttpCall::Requests, std::function<void()>)>
        start;
  };

  // `client` outlives it.
  DuplexSession(const Socket* client, Options options);
  ~DuplexSession();
  DuplexSession(const DuplexSession&) = delete;
  DuplexSession& operator=(const DuplexSession&) = delete;

  // Returns when the connection is to be closed.
  void Run();

 private:
  const Socket& source() const { return options_.body ? options_.body : socket_; }
  Status Pass(const std::string& message);
  // Returns false if the call has no response yet.
  bool TakeResponse();
  void EndRequests();
  // Queues the error, if any, and the end of the responses.
  void Finish(const Status& status);
  // These return false if the connection has failed.
  bool Flush();
  bool Receive();
  bool AwaitChange(bool reads);
  void AwaitClientsClose() const;

  const Options options_;
  const Socket& socket_;
  // An eventfd. The call may signal it after this object is gone.
  const std::shared_ptr<const Socket> changed_;
  std::string input_;
  std::string output_;
  // Null before the first request.
  std::shared_ptr<HttpCall> call_;
  // The body is complete, and the call knows of that.
  bool input_ended_ = false;
  bool requests_ended_ = false;
  bool finished_ = false;
};

}  // namespace flotilla::etcd
