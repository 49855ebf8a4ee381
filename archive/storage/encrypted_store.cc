#include "archive/storage/encrypted_store.h"

#include <absl/strings/ascii.h>
#include <absl/strings/escaping.h>
#include <fmt/format.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <openssl/sha.h>

#include <algorithm>
#include <fstream>
#include <sstream>
#include <utility>

#include "archive/storage/names.h"
#include "archive/storage/stores.h"
#include "base/check.h"
#include "base/text_input.h"

namespace flotilla::storage {
namespace {

using archive::kEncryptedMagic;

constexpr std::size_t kSecretBytes = 32;
constexpr std::size_t kKeyFileBytesMax = 1024;
constexpr std::size_t kKeyIdDigits = 16;
constexpr std::size_t kNonceStart = kEncryptedMagic.size() + kKeyIdDigits;
constexpr std::size_t kNonceBytes = 12;
constexpr std::size_t kSealHeadBytes = kNonceStart + kNonceBytes;
constexpr std::size_t kTagBytes = 16;
constexpr std::string_view kKeyIdParameter = "&encryption=";

const unsigned char* Octets(const char* data) {
  return reinterpret_cast<const unsigned char*>(data);
}
unsigned char* Octets(char* data) { return reinterpret_cast<unsigned char*>(data); }

// Encrypts or decrypts the part of `object` between its head and its tag, in place. The tag also
// covers the head and the name.
bool RunCipher(const BackupKey& key, const std::string& name, bool encrypt, std::string& object) {
  const std::unique_ptr<EVP_CIPHER_CTX, decltype(&EVP_CIPHER_CTX_free)> owner(EVP_CIPHER_CTX_new(),
                                                                              EVP_CIPHER_CTX_free);
  EVP_CIPHER_CTX* const context = owner.get();
  const std::string associated = object.substr(0, kSealHeadBytes) + name;
  unsigned char* const body = Octets(&object[kSealHeadBytes]);
  unsigned char* const tag = Octets(&object[object.size() - kTagBytes]);
  int length = 0;
  return EVP_CipherInit_ex(context, EVP_aes_256_gcm(), nullptr, Octets(key.secret.data()),
                           Octets(&object[kNonceStart]), encrypt ? 1 : 0) == 1 &&
         EVP_CipherUpdate(context, nullptr, &length, Octets(associated.data()),
                          static_cast<int>(associated.size())) == 1 &&
         EVP_CipherUpdate(context, body, &length, body, static_cast<int>(tag - body)) == 1 &&
         (encrypt || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, kTagBytes, tag) == 1) &&
         EVP_CipherFinal_ex(context, tag, &length) == 1 &&
         (!encrypt || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, kTagBytes, tag) == 1);
}

StatusOr<Bytes> Decrypt(const BackupKey& key, const std::string& name, std::string object) {
  const bool sealed = object.starts_with(kEncryptedMagic);
  const bool whole = sealed && object.size() >= kSealHeadBytes + kTagBytes;
  if (whole && RunCipher(key, name, /*encrypt=*/false, object)) {
    object.resize(object.size() - kTagBytes);
    return Bytes(std::move(object.erase(0, kSealHeadBytes)));
  }
  // Every command first reads the marker, which is the only object outside a folder.
  const bool is_marker = !name.contains('/');
  if (is_marker && !sealed) {
    return Error(Reason::kBadRequest,
                 "the location is not encrypted: leave out --key-file, or choose a new location");
  }
  if (is_marker && whole && object.substr(kEncryptedMagic.size(), kKeyIdDigits) != key.id) {
    return Error(Reason::kBadRequest, "the location is encrypted with another key");
  }
  return Error(Reason::kBackupDamaged,
               fmt::format("the backup's file {} is corrupt or was changed", name));
}

class EncryptedStore final : public archive::ObjectStore {
 public:
  using Listing = StatusOr<std::vector<archive::ObjectInfo>>;

  EncryptedStore(std::shared_ptr<archive::ObjectStore> store, BackupKey key)
      : store_(std::move(store)), key_(std::move(key)) {}

  void Put(std::string name, Bytes data, UniqueFunction<void(Status)> done) override {
    std::string object;
    object.reserve(kSealHeadBytes + data.size() + kTagBytes);
    object.append(kEncryptedMagic).append(key_.id).append(kNonceBytes, '\0');
    object.append(data.view()).append(kTagBytes, '\0');
    if (RAND_bytes(Octets(&object[kNonceStart]), kNonceBytes) != 1 ||
        !RunCipher(key_, name, /*encrypt=*/true, object)) {
      return done(Error(Reason::kInternal, "OpenSSL could not encrypt a file of the backup"));
    }
    store_->Put(std::move(name), Bytes(std::move(object)), std::move(done));
  }
  void Get(std::string name, UniqueFunction<void(StatusOr<Bytes>)> done) override {
    store_->Get(name,
                [key = key_, name, done = std::move(done)](const StatusOr<Bytes>& object) mutable {
                  done(object.ok() ? Decrypt(key, name, std::string(object->view())) : object);
                });
  }
  void List(std::string folder, std::size_t limit, UniqueFunction<void(Listing)> done) override {
    store_->List(std::move(folder), limit, [done = std::move(done)](Listing objects) mutable {
      if (!objects.ok()) return done(objects.status());
      for (archive::ObjectInfo& object : *objects)
        object.bytes -= std::min(object.bytes, kSealHeadBytes + kTagBytes);
      done(std::move(objects));
    });
  }
  void Delete(std::string name, UniqueFunction<void(Status)> done) override {
    store_->Delete(std::move(name), std::move(done));
  }
  void Cancel() override { store_->Cancel(); }

 private:
  const std::shared_ptr<archive::ObjectStore> store_;
  const BackupKey key_;
};

// Empty if the text is neither hexadecimal nor base64.
std::string DecodeSecret(const std::string& contents) {
  std::istringstream stream(contents);
  LineReader reader(stream);
  std::string text;
  while (const std::optional<std::string> line = reader.Next()) text += TrimSpace(*line);
  if (std::ranges::all_of(text, absl::ascii_isxdigit))
    return text.size() % 2 == 0 ? absl::HexStringToBytes(text) : "";
  std::string secret;
  return absl::Base64Unescape(text, &secret) ? secret : "";
}

}  // namespace

StatusOr<BackupKey> ReadBackupKey(const std::string& path) {
  std::string secret(kKeyFileBytesMax, '\0');
  std::ifstream file(path, std::ios::binary);
  if (!file) return Error(Reason::kBadRequest, "cannot open the key file " + Printable(path));
  secret.resize(file.read(secret.data(), std::ssize(secret)).gcount());
  if (secret.size() != kSecretBytes) secret = DecodeSecret(secret);
  if (secret.size() != kSecretBytes || !file.eof()) {
    return Error(
        Reason::kBadRequest,
        fmt::format(
            "the key file {} must hold 32 random bytes: make one with `openssl rand -hex 32`",
            Printable(path)));
  }
  const std::string labelled = "flotilla backup key id" + secret;
  std::string digest(SHA256_DIGEST_LENGTH, '\0');
  CHECK(SHA256(Octets(labelled.data()), labelled.size(), Octets(digest.data())) != nullptr);
  return BackupKey{std::move(secret), absl::BytesToHexString(digest).substr(0, kKeyIdDigits)};
}

std::shared_ptr<archive::ObjectStore> Encrypted(std::shared_ptr<archive::ObjectStore> store,
                                                BackupKey key) {
  return std::make_shared<EncryptedStore>(std::move(store), std::move(key));
}

std::string WithKeyId(const std::string& url, const BackupKey& key) {
  return fmt::format("{}{}{}", url, kKeyIdParameter, key.id);
}

StatusOr<std::shared_ptr<archive::ObjectStore>> OpenKeyedS3Store(
    archive::S3Location location, const std::optional<BackupKey>& key, Executor* executor) {
  const std::size_t parameter = location.url.find(kKeyIdParameter, location.url.find('?'));
  if (parameter == std::string::npos) return OpenS3Store(location, executor);
  if (!key || location.url.substr(parameter + kKeyIdParameter.size()) != key->id) {
    return Error(
        Reason::kBadRequest,
        "the node lacks this key: for S3, start every kvd with the same file as --backup-key-file");
  }
  location.url.resize(parameter);
  ASSIGN_OR_RETURN(auto store, OpenS3Store(location, executor));
  return Encrypted(std::move(store), *key);
}

}  // namespace flotilla::storage
