#include "cmd/kvctl/certificates/issuing.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <openssl/bn.h>
#include <openssl/err.h>

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

// For machines whose clocks are behind.
constexpr long kBackdatedSeconds = 3600;
constexpr int kSerialBits = 127;
constexpr std::size_t kHostNameBytesMax = 253;

using Extensions = std::vector<std::pair<int, std::string>>;

bool IsDnsLabel(std::string_view label) {
  return !label.empty() && std::ranges::all_of(label, [](char c) {
    return absl::ascii_isalnum(static_cast<unsigned char>(c)) || c == '-' || c == '_';
  });
}

// In the syntax of OpenSSL's configuration, which a valid host cannot break out of.
StatusOr<std::string> AlternativeName(std::string host) {
  if (host.starts_with('[') && host.ends_with(']')) host = host.substr(1, host.size() - 2);
  in6_addr ignored{};
  if (inet_pton(AF_INET, host.c_str(), &ignored) == 1 ||
      inet_pton(AF_INET6, host.c_str(), &ignored) == 1) {
    return "IP:" + host;
  }
  const std::vector<std::string> labels =
      absl::StrSplit(host.starts_with("*.") ? host.substr(2) : host, '.');
  const bool numeric = host.find_first_not_of("0123456789.") == std::string::npos;
  if (numeric || host.size() > kHostNameBytesMax || !std::ranges::all_of(labels, IsDnsLabel)) {
    return Error(Reason::kBadRequest,
                 fmt::format("--hosts: `{}` is neither a host name nor an IP address{}",
                             Escape(host), host.contains(':') ? "; leave out the port" : ""));
  }
  return "DNS:" + host;
}

// Without an `authority`, the certificate signs itself.
StatusOr<KeyPair> Issue(const KeyPair* authority, const std::string& common_name,
                        Extensions extensions, Duration lifetime) {
  KeyPair made{openssl::Certificate(X509_new()),
               openssl::Key(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"))};
  X509* const certificate = made.certificate.get();
  const KeyPair& signer = authority != nullptr ? *authority : made;
  const openssl::Handle<BIGNUM, BN_free> serial(BN_new());
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(lifetime).count();
  bool ok = certificate != nullptr && made.key && serial &&
            X509_set_version(certificate, X509_VERSION_3) == 1 &&
            BN_rand(serial.get(), kSerialBits, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
            BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(certificate)) != nullptr &&
            X509_gmtime_adj(X509_getm_notBefore(certificate), -kBackdatedSeconds) != nullptr &&
            X509_gmtime_adj(X509_getm_notAfter(certificate), seconds) != nullptr &&
            X509_set_pubkey(certificate, made.key.get()) == 1 &&
            X509_NAME_add_entry_by_NID(
                X509_get_subject_name(certificate), NID_commonName, MBSTRING_UTF8,
                reinterpret_cast<const unsigned char*>(common_name.c_str()), -1, -1, 0) == 1 &&
            X509_set_issuer_name(certificate, X509_get_subject_name(signer.certificate.get())) == 1;
  // The identifiers tell two authorities of the same name apart, while one replaces the other.
  extensions.emplace_back(NID_subject_key_identifier, "hash");
  if (authority != nullptr) extensions.emplace_back(NID_authority_key_identifier, "keyid");
  X509V3_CTX context{};
  X509V3_set_ctx(&context, signer.certificate.get(), certificate, nullptr, nullptr, 0);
  for (const auto& [nid, value] : extensions) {
    if (!ok) break;
    const openssl::Handle<X509_EXTENSION, X509_EXTENSION_free> extension(
        X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str()));
    ok = extension && X509_add_ext(certificate, extension.get(), -1) == 1;
  }
  // The default digest is SHA-256, or none for a kind of key that needs none.
  if (ok && X509_sign(certificate, signer.key.get(), nullptr) > 0) return made;
  const char* const cause = ERR_reason_error_string(ERR_get_error());
  return Error(Reason::kInternal,
               fmt::format("OpenSSL cannot make the certificate: {}", cause ? cause : "no reason"));
}

}  // namespace

StatusOr<KeyPair> IssueAuthority(Duration lifetime) {
  return Issue(nullptr, "Flotilla CA",
               {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
                {NID_key_usage, "critical,keyCertSign,cRLSign"}},
               lifetime);
}

StatusOr<KeyPair> IssueCertificate(const KeyPair& authority, const std::string& common_name,
                                   const std::vector<std::string>& hosts, Duration lifetime) {
  Extensions extensions{
      {NID_basic_constraints, "critical,CA:FALSE"},
      {NID_key_usage, "critical,digitalSignature"},
      {NID_ext_key_usage, hosts.empty() ? "clientAuth" : "serverAuth,clientAuth"}};
  std::vector<std::string> names;
  for (const std::string& host : hosts) {
    ASSIGN_OR_RETURN(names.emplace_back(), AlternativeName(host));
  }
  if (!names.empty()) {
    extensions.emplace_back(NID_subject_alt_name, fmt::format("{}", fmt::join(names, ",")));
  }
  return Issue(&authority, common_name, std::move(extensions), lifetime);
}

}  // namespace flotilla::kvctl
