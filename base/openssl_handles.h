// Owning pointers to OpenSSL's objects, and their PEM form.
#pragma once

#include <openssl/bio.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <memory>
#include <string>
#include <string_view>
#include <vector>

namespace flotilla::openssl {

template <auto Free>
struct Deleter {
  void operator()(auto* object) const { Free(object); }
};
template <class T, auto Free>
using Handle = std::unique_ptr<T, Deleter<Free>>;

using Certificate = Handle<X509, X509_free>;
using RevocationList = Handle<X509_CRL, X509_CRL_free>;
using Key = Handle<EVP_PKEY, EVP_PKEY_free>;

// Empty if `pem` has no certificate, or a malformed one.
std::vector<Certificate> ParseCertificates(std::string_view pem);
// Takes PEM, or one list as DER. Empty if there is none, or a malformed one.
std::vector<RevocationList> ParseRevocationLists(std::string_view text);
// Null if `pem` has no key, or an encrypted one.
Key ParseKey(std::string_view pem);

// As UTF-8. Empty if the subject has none.
std::string CommonNameOf(const X509& certificate);
// Its subject alternative names of one type: GEN_DNS, GEN_URI or GEN_EMAIL.
std::vector<std::string> AlternativeNamesOf(const X509& certificate, int type);
// The common name, or else the first URI, DNS name or email address. Empty if it has none.
std::string NameOf(const X509& certificate);

std::string ToPem(const X509& certificate);
std::string ToPem(const EVP_PKEY& key);

}  // namespace flotilla::openssl
