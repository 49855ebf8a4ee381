// JsonGateway: serves etcd's methods as JSON over HTTP/1.1 and WebSockets, and its probe pages.
//
// It has threads of its own, so open watches cannot starve the probes of another gateway. Any
// thread.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "server/etcd/api/frontend.h"
#include "server/etcd/net/probe_pages.h"
#include "server/net/http_daemons.h"
#include "server/net/open_count.h"

namespace flotilla::etcd {

class JsonGateway {
 public:
  struct Options {
    // Otherwise it has only the probe pages.
    bool serves_api = true;
    // The web pages that may use it, and the hosts that a plaintext request may name. Each may be
    // `*`. Without any, it refuses all web pages, and accepts all hosts.
    std::vector<std::string> origins = {};
    std::vector<std::string> hosts = {};
    // It refuses every request, because the client should have used TLS.
    bool refuses = false;
  };
  // The pointers outlive this object.
  JsonGateway(Options options, Frontend* frontend, ProbePages* probes);

  // See HttpDaemons.
  bool Start() { return daemons_.Start(); }
  void Accept(int descriptor, const RemoteClient& client) { daemons_.Accept(descriptor, client); }
  // Blocks until every request has been sent its response, or for `patience`.
  void AwaitResponses(Duration patience) { exchanges_.AwaitNone(patience); }
  void Stop() { daemons_.Stop(); }
  // Whether a POST to this path and query may get responses before its body is complete.
  static bool IsDuplex(std::string_view target);
  // It leaves room for base64.
  std::size_t body_bytes_max() const { return 2 * message_bytes_max(); }

 private:
  class Exchange;

  std::size_t message_bytes_max() const {
    return frontend_->options().settings.limits.message_bytes();
  }

  const Options options_;
  Frontend* const frontend_;
  ProbePages* const probes_;
  OpenCount exchanges_;
  HttpDaemons daemons_;
};

}  // namespace flotilla::etcd
