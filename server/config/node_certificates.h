// What a node demands of its own certificate files, at its start and at every reload.
#pragma once

#include <memory>

#include "base/status.h"
#include "base/tls.h"
#include "server/config/config.h"

namespace flotilla {

// Null if the configuration names no TLS file. BAD_REQUEST unless other nodes with the same
// authorities would accept the certificate, both as a server's at the advertised address and as a
// node's client certificate.
StatusOr<std::shared_ptr<Tls>> OpenNodeCertificates(const Config& config);

}  // namespace flotilla
