// HttpDaemons: the libmicrohttpd daemons behind one address. They see only plaintext; TlsRelay
// terminates TLS for them. Each connection has a thread, so a handler may block. Any thread.
#pragma once

#include <microhttpd.h>

#include <map>
#include <memory>
#include <string_view>
#include <vector>

#include "base/mutex.h"
#include "server/net/remote_client.h"

namespace flotilla {

class HttpDaemons {
 public:
  struct Options {
    MHD_AccessHandlerCallback serve = nullptr;
    MHD_RequestCompletedCallback completed = nullptr;
    // The first argument of both.
    void* argument = nullptr;
    unsigned connections_max = 0;
    unsigned idle_seconds = 0;
  };
  explicit HttpDaemons(const Options& options) : options_(options) {}
  ~HttpDaemons() { Stop(); }
  HttpDaemons(const HttpDaemons&) = delete;
  HttpDaemons& operator=(const HttpDaemons&) = delete;

  // Takes over the listening socket; with -1, connections come from Accept(). Returns false if
  // threads or descriptors are short.
  bool Start(int socket = -1);
  // Takes over the descriptor.
  void Accept(int descriptor, const RemoteClient& client);
  RemoteClient ClientOf(MHD_Connection* connection) const;
  // Waits for the requests in progress, and serves no more.
  void Stop();

 private:
  using Daemon = std::unique_ptr<MHD_Daemon, void (*)(MHD_Daemon*)>;

  const Options options_;
  mutable Mutex mutex_;
  // Empty after Stop().
  std::vector<Daemon> daemons_ ABSL_GUARDED_BY(mutex_);
  // By descriptor. An entry stays until Accept() gets the same number again.
  std::map<int, RemoteClient> clients_ ABSL_GUARDED_BY(mutex_);
};

int DescriptorOf(MHD_Connection* connection);
// Empty if the request has no such header.
std::string_view HeaderOf(MHD_Connection* connection, const char* name);

}  // namespace flotilla
