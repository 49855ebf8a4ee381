// CertificateNames: which certificates an option such as --tls-node-name admits. Plain data.
//
// Its text is a list, separated by commas:
//
//   NAME         the certificate's name (openssl::NameOf())
//   host:HOST    a DNS name or an IP address among its alternative names
//   host:*.REST  a DNS name that ends with .REST
//   *            any certificate that may serve as a server's
#pragma once

#include <openssl/x509.h>

#include <string>
#include <string_view>
#include <vector>

namespace flotilla {

class CertificateNames {
 public:
  CertificateNames() = default;
  explicit CertificateNames(std::string_view text);

  bool empty() const { return items_.empty(); }
  bool Admits(X509& certificate) const;

 private:
  std::vector<std::string> items_;
};

}  // namespace flotilla
