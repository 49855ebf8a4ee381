#include "base/certificates.h"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <openssl/err.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <ctime>
#include <limits>
#include <vector>

#include "base/openssl_handles.h"

namespace flotilla {
namespace {

constexpr std::size_t kPemFileBytesMax = 1 << 20;
// Refuses RSA keys below 2048 bits, and signatures with SHA-1.
constexpr int kOpenSslSecurityLevel = 2;

void FreeCertificateStack(STACK_OF(X509) * stack) { sk_X509_free(stack); }

Status BadTlsFile(const std::string& path, std::string_view what) {
  return Error(Reason::kBadRequest, fmt::format("{} {}", path, what));
}

std::tm CalendarTimeOf(const ASN1_TIME* time) {
  std::tm calendar{};
  ASN1_TIME_to_tm(time, &calendar);
  return calendar;
}

std::string DateOf(const ASN1_TIME* time) {
  return fmt::format("{:%Y-%m-%dT%H:%M:%SZ}", CalendarTimeOf(time));
}

std::int64_t ExpiryOf(const X509* certificate) {
  std::tm end = CalendarTimeOf(X509_get0_notAfter(certificate));
  return timegm(&end);
}

// The hash is that of the name's canonical form, which does not depend on its string types.
std::string RevocationIdOf(const X509_NAME* issuer, const ASN1_INTEGER* serial) {
  const unsigned char* const bytes = ASN1_STRING_get0_data(serial);
  return fmt::format("{:x} ", X509_NAME_hash_ex(issuer, nullptr, nullptr, nullptr)) +
         std::string(bytes, bytes + ASN1_STRING_length(serial));
}

// The operator has chosen the file, so neither its signatures nor its dates are checked.
StatusOr<std::set<std::string>> ReadRevocations(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, ReadPemFile(path));
  const std::vector<openssl::RevocationList> lists = openssl::ParseRevocationLists(text);
  if (lists.empty()) return BadTlsFile(path, "is not a revocation list in PEM or DER format");
  std::set<std::string> ids;
  for (const openssl::RevocationList& list : lists) {
    const STACK_OF(X509_REVOKED)* const entries = X509_CRL_get_REVOKED(list.get());
    for (int i = 0; i < sk_X509_REVOKED_num(entries); ++i) {
      ids.insert(RevocationIdOf(X509_CRL_get_issuer(list.get()),
                                X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(entries, i))));
    }
  }
  return ids;
}

std::string HostOfAddress(std::string_view address) {
  const std::string_view host = address.substr(0, address.rfind(':'));
  return std::string(host.starts_with('[') ? host.substr(1, host.find_first_of("%]") - 1) : host);
}

std::string CauseOfRefusal(const X509_STORE_CTX* context, const std::string& host) {
  const X509* const culprit = X509_STORE_CTX_get_current_cert(context);
  const char* const whose =
      X509_STORE_CTX_get_error_depth(context) > 0 ? "has an authority that " : "";
  switch (const int error = X509_STORE_CTX_get_error(context)) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
      return fmt::format("{}expired at {}", whose, DateOf(X509_get0_notAfter(culprit)));
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return fmt::format("{}is not valid before {}", whose, DateOf(X509_get0_notBefore(culprit)));
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return fmt::format("has the wrong name (it is not valid for {})", host);
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
      return "is from an unknown authority";
    default:
      return fmt::format("is not accepted ({})", X509_verify_cert_error_string(error));
  }
}

StatusOr<std::vector<openssl::Certificate>> ReadCertificateFile(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string pem, ReadPemFile(path));
  std::vector<openssl::Certificate> certificates = openssl::ParseCertificates(pem);
  if (certificates.empty()) return BadTlsFile(path, "is not a file of certificates in PEM format");
  return certificates;
}

std::string JoinedPem(const std::vector<openssl::Certificate>& certificates) {
  std::string pem;
  for (const openssl::Certificate& one : certificates) pem += openssl::ToPem(*one);
  return pem;
}

}  // namespace

StatusOr<std::string> ReadPemFile(const std::string& path) {
  const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(std::fopen(path.c_str(), "rbe"),
                                                             std::fclose);
  std::string text;
  for (char block[4096]; file && text.size() <= kPemFileBytesMax;) {
    const std::size_t size = std::fread(block, 1, sizeof block, file.get());
    text.append(block, size);
    if (size < sizeof block) break;
  }
  if (!file || std::ferror(file.get()) != 0) {
    return Error(Reason::kBadRequest,
                 fmt::format("cannot read {}: {}", path, std::strerror(errno)));
  }
  if (text.size() > kPemFileBytesMax) return BadTlsFile(path, "is larger than 1 MiB");
  return text;
}

StatusOr<TlsMaterial> LoadTlsMaterial(const TlsFiles& files) {
  if ((files.ca.empty() && !files.without_authority) || files.cert.empty() != files.key.empty()) {
    return Error(
        Reason::kBadRequest,
        "TLS needs the file of the certificate authority, and a certificate needs its key");
  }
  TlsMaterial material;
  if (!files.ca.empty()) {
    ASSIGN_OR_RETURN(const auto authorities, ReadCertificateFile(files.ca));
    material.authorities = JoinedPem(authorities);
  }
  if (!files.crl.empty()) {
    ASSIGN_OR_RETURN(material.revoked, ReadRevocations(files.crl));
  }
  if (files.cert.empty()) return material;
  ASSIGN_OR_RETURN(const auto chain, ReadCertificateFile(files.cert));
  ASSIGN_OR_RETURN(const std::string key_pem, ReadPemFile(files.key));
  const openssl::Key key = openssl::ParseKey(key_pem);
  if (!key) return BadTlsFile(files.key, "is not an unencrypted private key in PEM format");
  const X509* const own = chain.front().get();
  if (X509_check_private_key(own, key.get()) != 1) {
    ERR_clear_error();
    return BadTlsFile(files.key, "is not the key of " + files.cert);
  }
  if (X509_cmp_current_time(X509_get0_notAfter(own)) <= 0) {
    return BadTlsFile(files.cert, "expired at " + DateOf(X509_get0_notAfter(own)));
  }
  material.chain = JoinedPem(chain);
  material.key = openssl::ToPem(*key);
  material.common_name = openssl::CommonNameOf(*own);
  material.expiry = ExpiryOf(own);
  return material;
}

StatusOr<CertificatePath> VerifyCertificate(const TlsMaterial& trust, std::string_view chain,
                                            TlsRole role, std::string_view address) {
  const bool server = role == TlsRole::kServer;
  const auto refusal = [&](std::string_view cause) {
    ERR_clear_error();
    return Error(Reason::kBadRequest,
                 fmt::format("the {}'s TLS certificate {}", server ? "node" : "client", cause));
  };
  const std::vector<openssl::Certificate> sent = openssl::ParseCertificates(chain);
  if (sent.empty()) return refusal("is missing or malformed");
  const openssl::Handle<X509_STORE, X509_STORE_free> store(X509_STORE_new());
  for (const auto& one : openssl::ParseCertificates(trust.authorities)) {
    X509_STORE_add_cert(store.get(), one.get());
  }
  const openssl::Handle<STACK_OF(X509), FreeCertificateStack> untrusted(sk_X509_new_null());
  for (const openssl::Certificate& one : sent) sk_X509_push(untrusted.get(), one.get());
  const openssl::Handle<X509_STORE_CTX, X509_STORE_CTX_free> context(X509_STORE_CTX_new());
  if (X509_STORE_CTX_init(context.get(), store.get(), sent.front().get(), untrusted.get()) != 1 ||
      X509_STORE_CTX_set_default(context.get(), server ? "ssl_server" : "ssl_client") != 1) {
    return refusal("cannot be checked");
  }
  X509_VERIFY_PARAM* const rules = X509_STORE_CTX_get0_param(context.get());
  // An intermediate authority in the bundle is trusted without its root.
  X509_VERIFY_PARAM_set_flags(rules, X509_V_FLAG_PARTIAL_CHAIN);
  X509_VERIFY_PARAM_set_auth_level(rules, kOpenSslSecurityLevel);
  X509_VERIFY_PARAM_set_hostflags(
      rules, X509_CHECK_FLAG_NEVER_CHECK_SUBJECT | X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
  const std::string host = HostOfAddress(address);
  // OpenSSL takes an empty name for any host, and a leading dot for any subdomain.
  if (server && (host.empty() || host.front() == '.' ||
                 (X509_VERIFY_PARAM_set1_ip_asc(rules, host.c_str()) != 1 &&
                  X509_VERIFY_PARAM_set1_host(rules, host.data(), host.size()) != 1))) {
    return refusal("cannot be checked without a host name");
  }
  if (X509_verify_cert(context.get()) != 1) return refusal(CauseOfRefusal(context.get(), host));
  ERR_clear_error();
  const STACK_OF(X509)* const path = X509_STORE_CTX_get0_chain(context.get());
  CertificatePath found;
  found.expiry = std::numeric_limits<std::int64_t>::max();
  for (int i = 0; i < sk_X509_num(path); ++i) {
    const X509* const one = sk_X509_value(path, i);
    found.expiry = std::min(found.expiry, ExpiryOf(one));
    found.ids.push_back(RevocationIdOf(X509_get_issuer_name(one), X509_get0_serialNumber(one)));
    if (trust.revoked.contains(found.ids.back())) {
      return refusal(i == 0 ? "is revoked" : "has an authority that is revoked");
    }
    if (i > 0 && i + 1 < sk_X509_num(path)) found.intermediates.push_back(openssl::ToPem(*one));
  }
  return found;
}

}  // namespace flotilla
