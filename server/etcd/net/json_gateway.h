// JsonGateway: serves etcd's methods as JSON over HTTP/1.1, and its version and health pages.
//
// It has threads of its own, so open watches cannot starve the node's probes. Any thread.
#pragma once

#include <functional>
#include <memory>
#include <string_view>
#include <utility>

#include "server/etcd/api/frontend.h"
#include "server/net/http_daemons.h"
#include "server/net/server_tls.h"

namespace flotilla::etcd {

class JsonGateway {
 public:
  // The pointers outlive this object.
  struct World {
    Frontend* frontend = nullptr;
    // Null without TLS.
    ServerTls* tls = nullptr;
    bool requires_tls = false;
    std::function<bool()> healthy;
    std::function<bool()> disk_is_full;
  };
  explicit JsonGateway(World world);

  // See HttpDaemons.
  bool Start() { return daemons_.StartPlaintext(&world_); }
  Status UseCertificate(std::shared_ptr<const TlsMaterial> material) {
    return daemons_.UseCertificate(&world_, std::move(material));
  }
  void Accept(int descriptor, bool tls) { daemons_.Accept(descriptor, tls); }
  void Stop() { daemons_.Stop(); }

 private:
  World world_;
  HttpDaemons daemons_;
};

}  // namespace flotilla::etcd
