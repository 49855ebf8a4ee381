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

std::string ToPem(const X509& certificate) {
  return Written([&](BIO* out) { return PEM_write_bio_X509(out, &certificate); });
}

std::string ToPem(const EVP_PKEY& key) {
  return Written([&](BIO* out) {
    return PEM_write_bio_PrivateKey(out, &key, nullptr, nullptr, 0, nullptr, nullptr);
  });
}

}  // namespace flotilla::openssl
