#include "server/config/node_certificates.h"

#include <fmt/format.h>

#include <string>

#include "absl/strings/escaping.h"
#include "base/certificates.h"
#include "base/openssl_handles.h"
#include "server/net/certificate_names.h"

namespace flotilla {
namespace {

TlsFiles WithFiles(TlsFiles files, const TlsFiles& given) {
  for (const auto field : {&TlsFiles::ca, &TlsFiles::cert, &TlsFiles::key, &TlsFiles::crl}) {
    if (!(given.*field).empty()) files.*field = given.*field;
  }
  return files;
}

StatusOr<std::shared_ptr<Tls>> OpenForPeers(const TlsFiles& files, const Config& config) {
  if (files.ca.empty() || files.cert.empty() || files.key.empty()) {
    return Error(
        Reason::kBadRequest,
        config.tls.has_peer_files()
            ? "TLS between nodes needs all of --tls-peer-ca, --tls-peer-cert and --tls-peer-key"
            : "TLS needs --tls-dir, or all of --tls-ca, --tls-cert and --tls-key");
  }
  return Tls::Open(
      files,
      [files, address = config.advertise,
       names = config.tls.node_name](const TlsMaterial& material) -> Status {
        if (!CertificateNames(names).Admits(*openssl::ParseCertificates(material.chain).front())) {
          return Error(Reason::kBadRequest,
                       fmt::format("{} is not a node's certificate: its common name is `{}`, and "
                                   "--tls-node-name is `{}`",
                                   files.cert, absl::CHexEscape(material.common_name), names));
        }
        // A list that revokes this node's own certificate must take effect all the same.
        TlsMaterial trust = material;
        trust.revoked.clear();
        for (const TlsRole role : {TlsRole::kServer, TlsRole::kClient}) {
          const Status verified = VerifyCertificate(trust, material.chain, role, address).status();
          if (verified.ok()) continue;
          return Annotate(verified,
                          fmt::format("other nodes would refuse {} as a {} certificate", files.cert,
                                      role == TlsRole::kServer ? "server" : "client"));
        }
        return absl::OkStatus();
      });
}

StatusOr<std::shared_ptr<Tls>> OpenForClients(TlsFiles files, const TlsConfig& given) {
  if (files.cert.empty() || files.key.empty()) {
    return Error(Reason::kBadRequest, "TLS needs --tls-dir, or both --tls-cert and --tls-key");
  }
  if (files.ca.empty() && given.requires_certificate) {
    return Error(Reason::kBadRequest, "checking client certificates needs --tls-ca");
  }
  files.without_authority = true;
  return Tls::Open(files);
}

}  // namespace

StatusOr<NodeCertificates> OpenNodeCertificates(const Config& config) {
  const TlsConfig& given = config.tls;
  if (!given.client_names.empty() && !given.requires_certificate) {
    return Error(Reason::kBadRequest,
                 "--tls-client-names needs --tls-client-auth require, because a client could "
                 "otherwise leave its certificate out");
  }
  const TlsFiles clients =
      WithFiles(given.dir.empty() ? TlsFiles() : TlsFiles::InDirectory(given.dir, "node"),
                {given.ca, given.cert, given.key, given.crl});
  NodeCertificates opened;
  if (given.peers != PeerTls::kOff && (given.enabled() || given.has_peer_files())) {
    const TlsFiles peers =
        WithFiles(clients, {given.peer_ca, given.peer_cert, given.peer_key, given.peer_crl});
    ASSIGN_OR_RETURN(opened.peers, OpenForPeers(peers, config));
  }
  if (!given.enabled()) return opened;
  opened.clients = opened.peers;
  if (opened.peers == nullptr || given.has_peer_files()) {
    ASSIGN_OR_RETURN(opened.clients, OpenForClients(clients, given));
  }
  return opened;
}

}  // namespace flotilla
