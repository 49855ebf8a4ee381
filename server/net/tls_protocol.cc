#include "server/net/tls_protocol.h"

#include <fmt/format.h>
#include <openssl/ssl.h>

#include <cstdlib>
#include <vector>

#include "base/text_input.h"

namespace flotilla {

Status TlsProtocol::SetCiphers(std::string_view names) {
  const std::vector<std::string> list = SplitCommaList(names);
  ciphers.clear();
  for (std::string name : list) {
    // Go has these shorter names too.
    if (name.ends_with("CHACHA20_POLY1305")) name += "_SHA256";
    const std::string_view known = OPENSSL_cipher_name(name.c_str());
    if (known == "(NONE)") {
      return Error(Reason::kBadRequest,
                   fmt::format("`{}` is not a cipher suite: write its IANA name, such as "
                               "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                               name));
    }
    if (!known.starts_with("TLS_"))
      ciphers += fmt::format("{}{}", ciphers.empty() ? "" : ":", known);
  }
  only_tls13 = only_tls13 || (!list.empty() && ciphers.empty());
  return absl::OkStatus();
}

void TlsProtocol::ExportToGrpc() const {
  if (!ciphers.empty()) setenv("GRPC_SSL_CIPHER_SUITES", ciphers.c_str(), /*replace=*/1);
}

}  // namespace flotilla
