// Reads and verifies X.509 certificates with OpenSSL. Any thread; dates are compared with the
// system's clock.
#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "base/tls.h"

namespace flotilla {

// The common name of a node's certificate, unless the operator chooses another.
inline constexpr std::string_view kNodeCommonName = "node";

// The contents of TlsFiles as plain PEM. Without an identity, only `authorities` is set.
struct TlsMaterial {
  std::string authorities;
  std::string chain;
  std::string key;
  std::string common_name;
  // When the own certificate expires, in Unix seconds.
  std::int64_t expiry = 0;
  // See CertificatePath::ids.
  std::set<std::string> revoked;

  bool operator==(const TlsMaterial&) const = default;
};

// BAD_REQUEST names the file if it cannot be read or exceeds 1 MiB.
StatusOr<std::string> ReadPemFile(const std::string& path);
// The same, and if a file is malformed, the key does not fit, or the certificate has expired.
StatusOr<TlsMaterial> LoadTlsMaterial(const TlsFiles& files);

enum class TlsRole : std::uint8_t { kClient, kServer };

// The certificates from a verified one up to its authority.
struct CertificatePath {
  // When the first of them expires, in Unix seconds.
  std::int64_t expiry = 0;
  // The issuer and the serial number of each, which is how revocation lists name them.
  std::vector<std::string> ids;
  // Those between the two ends, as PEM.
  std::vector<std::string> intermediates;
};

// Verifies the first certificate of `chain` against the authorities and revocations of `trust`. A
// server's must also name the host of `address`. The error names the cause, and has no ": ", at
// which gRPC's callers cut its messages.
StatusOr<CertificatePath> VerifyCertificate(const TlsMaterial& trust, std::string_view chain,
                                            TlsRole role, std::string_view address = {});

}  // namespace flotilla
