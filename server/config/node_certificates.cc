#include "server/config/node_certificates.h"

#include <fmt/format.h>

#include <string>

#include "absl/strings/escaping.h"
#include "base/certificates.h"

namespace flotilla {

StatusOr<std::shared_ptr<Tls>> OpenNodeCertificates(const Config& config) {
  const TlsConfig& given = config.tls;
  if (!given.enabled()) return std::shared_ptr<Tls>();
  TlsFiles files = given.dir.empty() ? TlsFiles() : TlsFiles::InDirectory(given.dir, "node");
  if (!given.ca.empty()) files.ca = given.ca;
  if (!given.cert.empty()) files.cert = given.cert;
  if (!given.key.empty()) files.key = given.key;
  if (files.ca.empty() || files.cert.empty() || files.key.empty()) {
    return Error(Reason::kBadRequest,
                 "TLS needs --tls-dir, or all of --tls-ca, --tls-cert and --tls-key");
  }
  return Tls::Open(
      files,
      [files, address = config.advertise,
       name = given.node_name](const TlsMaterial& material) -> Status {
        if (material.common_name != name) {
          return Error(Reason::kBadRequest,
                       fmt::format("{} is not a node's certificate: its common name is `{}`, and "
                                   "--tls-node-name is `{}`",
                                   files.cert, absl::CHexEscape(material.common_name), name));
        }
        for (const TlsRole role : {TlsRole::kServer, TlsRole::kClient}) {
          const Status verified =
              VerifyCertificate(material.authorities, material.chain, role, address).status();
          if (verified.ok()) continue;
          return Annotate(verified,
                          fmt::format("other nodes would refuse {} as a {} certificate", files.cert,
                                      role == TlsRole::kServer ? "server" : "client"));
        }
        return absl::OkStatus();
      });
}

}  // namespace flotilla
