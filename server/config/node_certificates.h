// Opens the certificates that the options name, and checks that other nodes would accept them.
#pragma once

#include <memory>

#include "base/tls.h"
#include "server/config/config.h"

namespace flotilla {

// Each is null if that side uses no TLS. They are the same object if they have the same files.
struct NodeCertificates {
  std::shared_ptr<Tls> clients;
  std::shared_ptr<Tls> peers;
};

// BAD_REQUEST says which file is wrong, and why. The checks also hold for each reload.
StatusOr<NodeCertificates> OpenNodeCertificates(const Config& config);

}  // namespace flotilla
