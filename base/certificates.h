// Reads and verifies X.509 certificates with OpenSSL. Any thread; dates are compared with the
// system's clock.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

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

  bool operator==(const TlsMaterial&) const = default;
};

// BAD_REQUEST names the file if it cannot be read or exceeds 1 MiB.
StatusOr<std::string> ReadPemFile(const std::string& path);
// The same, and if a file is malformed, the key does not fit, or the certificate has expired.
StatusOr<TlsMaterial> LoadTlsMaterial(const TlsFiles& files);

enum class TlsRole : std::uint8_t { kClient, kServer };

// Verifies the first certificate of `chain`. A server's must also name the host of `address`.
// Returns when the first certificate on the path to the authority expires, in Unix seconds. The
// error names the cause, and has no ": ", at which gRPC's callers cut its messages.
StatusOr<std::int64_t> VerifyCertificate(std::string_view authorities, std::string_view chain,
                                         TlsRole role, std::string_view address = {});

}  // namespace flotilla
