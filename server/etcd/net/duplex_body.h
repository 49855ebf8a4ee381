// DuplexBody: serves a call whose requests come in a chunked body.
//
// libmicrohttpd sends nothing while a body arrives. So the connection's thread passes the body to a
// DuplexSession on a second thread, which writes to the socket itself. The connection's thread.
#pragma once

#include <memory>
#include <string_view>
#include <utility>

#include "base/joined_thread.h"
#include "server/etcd/net/duplex_session.h"

namespace flotilla::etcd {

class DuplexBody {
 public:
  // Null if descriptors or threads are short. The options' functions run on the second thread.
  static std::unique_ptr<DuplexBody> Start(Socket client, DuplexSession::Options options);
  // Ends the call, and shuts the connection down.
  ~DuplexBody();
  DuplexBody(const DuplexBody&) = delete;
  DuplexBody& operator=(const DuplexBody&) = delete;

  // Blocks while the session is behind. False once it has ended.
  bool Add(std::string_view part) const;
  // The body is complete. Blocks until the call has ended.
  void Finish();

 private:
  DuplexBody(Socket client, Socket body) : client_(std::move(client)), body_(std::move(body)) {}

  // A duplicate, because the daemon may close its descriptor first.
  const Socket client_;
  const Socket body_;
  // It comes last, because it uses the sockets.
  std::unique_ptr<JoinedThread> thread_;
};

}  // namespace flotilla::etcd
