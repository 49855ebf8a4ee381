#include "base/openssl_handles.h"

#include <openssl/err.h>

#include "base/check.h"

namespace flotilla::openssl {
namespace {

using Bio = Handle<BIO, BIO_free>;

Bio Reading(std::string_view text) {
  return Bio(BIO_new_mem_buf(text.empty() ? "" : text.data(), static_cast<int>(text.size())));
}

// Without it, OpenSSL would prompt on the terminal.
int NoPassword(char* /*buffer*/, int /*size*/, int /*writing*/, void* /*data*/) { return -1; }

template <class Write>
std::string Written(Write write) {
  const Bio out(BIO_new(BIO_s_mem()));
  CHECK_EQ(write(out.get()), 1);
  char* data = nullptr;
  const auto size = static_cast<std::size_t>(BIO_get_mem_data(out.get(), &data));
  return {data, size};
}

}  // namespace

std::vector<Certificate> ParseCertificates(std::string_view pem) {
  const Bio in = Reading(pem);
  std::vector<Certificate> certificates;
  while (X509* const read = PEM_read_bio_X509(in.get(), nullptr, NoPassword, nullptr)) {
    certificates.emplace_back(read);
  }
  if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) certificates.clear();
  ERR_clear_error();
  return certificates;
}

std::vector<RevocationList> ParseRevocationLists(std::string_view text) {
  const Bio in = Reading(text);
  std::vector<RevocationList> lists;
  while (X509_CRL* const read = PEM_read_bio_X509_CRL(in.get(), nullptr, NoPassword, nullptr)) {
    lists.emplace_back(read);
  }
  if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) {
    lists.clear();
  } else if (lists.empty()) {
    if (X509_CRL* const read = d2i_X509_CRL_bio(Reading(text).get(), nullptr)) {
      lists.emplace_back(read);
    }
  }
  ERR_clear_error();
  return lists;
}

Key ParseKey(std::string_view pem) {
  Key key(PEM_read_bio_PrivateKey(Reading(pem).get(), nullptr, NoPassword, nullptr));
  ERR_clear_error();
  return key;
}

std::string CommonNameOf(const X509& certificate) {
  const X509_NAME* const subject = X509_get_subject_name(&certificate);
  const int place = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
  unsigned char* text = nullptr;
  const int size = place < 0
                       ? -1
                       : ASN1_STRING_to_UTF8(
                             &text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, place)));
  std::string name = size < 0 ? "" : std::string(text, text + size);
  OPENSSL_free(text);
  return name;
}

std::vector<std::string> AlternativeNamesOf(const X509& certificate, int type) {
  const Handle<GENERAL_NAMES, GENERAL_NAMES_free> all(static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(&certificate, NID_subject_alt_name, nullptr, nullptr)));
  std::vector<std::string> names;
  for (int i = 0; i < sk_GENERAL_NAME_num(all.get()); ++i) {
    int found = 0;
    const void* const value = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(all.get(), i), &found);
    if (found != type) continue;
    const auto* const text = static_cast<const ASN1_STRING*>(value);
    const unsigned char* const bytes = ASN1_STRING_get0_data(text);
    names.emplace_back(bytes, bytes + ASN1_STRING_length(text));
  }
  return names;
}

std::string NameOf(const X509& certificate) {
  if (std::string name = CommonNameOf(certificate); !name.empty()) return name;
  for (const int type : {GEN_URI, GEN_DNS, GEN_EMAIL}) {
    std::vector<std::string> names = AlternativeNamesOf(certificate, type);
    if (!names.empty()) return std::move(names.front());
  }
  return "";
}

std::string ToPem(const X509& certificate) {
  return Written([&](BIO* out) { return PEM_write_bio_X509(out, &certificate); });
}

std::string ToPem(const EVP_PKEY& key) {
  return Written([&](BIO* out) {
    return PEM_write_bio_PrivateKey(out, &key, nullptr, nullptr, 0, nullptr, nullptr);
  });
}

}  // namespace flotilla::openssl
