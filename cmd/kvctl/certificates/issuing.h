// Makes keys and X.509 certificates with OpenSSL. Keys are ECDSA on P-256.
#pragma once

#include <string>
#include <vector>

#include "base/clock.h"
#include "base/openssl_handles.h"
#include "base/status.h"

namespace flotilla::kvctl {

struct KeyPair {
  openssl::Certificate certificate;
  openssl::Key key;
};

// A self-signed authority.
StatusOr<KeyPair> IssueAuthority(Duration lifetime);
// A client certificate, which with `hosts` is a server's too. BAD_REQUEST names a malformed host.
StatusOr<KeyPair> IssueCertificate(const KeyPair& authority, const std::string& common_name,
                                   const std::vector<std::string>& hosts, Duration lifetime);

}  // namespace flotilla::kvctl
