// HttpDaemons: the libmicrohttpd daemons behind one address, for plaintext and for TLS. Each
// connection has a thread, so a handler may block. Any thread.
#pragma once

#include <microhttpd.h>

#include <deque>
#include <memory>
#include <string_view>
#include <vector>

#include "base/mutex.h"
#include "server/net/http_server.h"

namespace flotilla {

class HttpDaemons {
 public:
  struct Options {
    MHD_AccessHandlerCallback serve = nullptr;
    MHD_RequestCompletedCallback completed = nullptr;
    unsigned connections_max = 0;
    unsigned idle_seconds = 0;
  };
  explicit HttpDaemons(const Options& options) : options_(options) {}

  // `argument` is the first one of `serve`. Takes over the listening socket; with -1, connections
  // come from Accept(). Returns false if threads or descriptors are short.
  bool StartPlaintext(void* argument, int socket = -1);
  // For later TLS connections.
  Status UseCertificate(void* argument, std::shared_ptr<const TlsMaterial> material);
  // Takes over the descriptor.
  void Accept(int descriptor, bool tls);
  // Waits for the requests in progress, and serves no more.
  void Stop();

 private:
  using Daemon = std::unique_ptr<MHD_Daemon, void (*)(MHD_Daemon*)>;
  // A daemon cannot change its certificate, so each certificate gets one.
  struct TlsDaemon {
    std::shared_ptr<const TlsMaterial> material;
    Daemon daemon;
  };

  template <class... More>
  Daemon Start(unsigned flags, void* argument, More... more) const;

  const Options options_;
  Mutex mutex_;
  // Empty after Stop().
  std::vector<Daemon> daemons_ ABSL_GUARDED_BY(mutex_);
  // The newest is last. The others finish their requests.
  std::deque<TlsDaemon> tls_daemons_ ABSL_GUARDED_BY(mutex_);
};

int DescriptorOf(MHD_Connection* connection);
HttpServer::Request RequestOf(MHD_Connection* connection, std::string_view path);

}  // namespace flotilla
