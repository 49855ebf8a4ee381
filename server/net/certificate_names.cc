#include "server/net/certificate_names.h"

#include <algorithm>

#include "absl/strings/match.h"
#include "base/openssl_handles.h"
#include "base/text_input.h"

namespace flotilla {
namespace {

constexpr std::string_view kHostPrefix = "host:";

bool HasHost(X509& certificate, const std::string& host) {
  if (host.starts_with("*.")) {
    return std::ranges::any_of(
        openssl::AlternativeNamesOf(certificate, GEN_DNS),
        [&](const std::string& name) { return absl::EndsWithIgnoreCase(name, host.substr(1)); });
  }
  // OpenSSL takes a leading dot for any subdomain.
  if (host.empty() || host.front() == '.') return false;
  return X509_check_ip_asc(&certificate, host.c_str(), 0) == 1 ||
         X509_check_host(&certificate, host.data(), host.size(),
                         X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS,
                         nullptr) == 1;
}

}  // namespace

CertificateNames::CertificateNames(std::string_view text) : items_(SplitCommaList(text)) {
  // A common name may have commas.
  if (items_.size() > 1) items_.emplace_back(text);
}

bool CertificateNames::Admits(X509& certificate) const {
  const std::string name = openssl::NameOf(certificate);
  return std::ranges::any_of(items_, [&](const std::string& item) {
    if (item == "*") return X509_check_purpose(&certificate, X509_PURPOSE_SSL_SERVER, 0) == 1;
    return item == name ||
           (item.starts_with(kHostPrefix) && HasHost(certificate, item.substr(kHostPrefix.size())));
  });
}

}  // namespace flotilla
