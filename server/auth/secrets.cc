#include "server/auth/secrets.h"

#include <crypt.h>
#include <fmt/format.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <openssl/rand.h>

#include <charconv>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/check.h"

namespace flotilla::auth {
namespace {

constexpr std::size_t kSecretBytes = 32;
constexpr std::size_t kPasswordBytesMin = 8;
constexpr std::size_t kPasswordBytesMax = 1024;
constexpr std::uint32_t kScryptLog2Cost = 15;
constexpr std::uint64_t kScryptBlockSize = 8;
// A hash from a backup could ask for any cost.
constexpr std::uint32_t kScryptLog2CostMax = 18;
constexpr std::uint64_t kScryptMemoryMax = 512 << 20;
constexpr std::size_t kBcryptPasswordBytesMax = 72;
// "$2b$10$", 22 characters of salt and 31 of hash.
constexpr std::size_t kBcryptTextBytes = 60;
constexpr char kBcryptPrefix[] = "$2b$";

unsigned char* OctetsOf(std::string& text) { return reinterpret_cast<unsigned char*>(text.data()); }

bool SecretsEqual(std::string_view a, std::string_view b) {
  return a.size() == b.size() && CRYPTO_memcmp(a.data(), b.data(), a.size()) == 0;
}

std::optional<std::string> Scrypt(std::string_view password, std::string salt,
                                  std::uint32_t log2_cost) {
  std::string hash(kSecretBytes, 0);
  if (log2_cost > kScryptLog2CostMax ||
      EVP_PBE_scrypt(password.data(), password.size(), OctetsOf(salt), salt.size(),
                     std::uint64_t{1} << log2_cost, kScryptBlockSize, 1, kScryptMemoryMax,
                     OctetsOf(hash), hash.size()) != 1) {
    return std::nullopt;
  }
  return hash;
}

// `setting` is a hash or its start. Go marks its hashes as `2a`, and computes them as `2b` does.
std::optional<std::string> Bcrypt(std::string_view password, const std::string& setting) {
  constexpr std::size_t kPrefixBytes = sizeof kBcryptPrefix - 1;
  const std::string phrase(password.substr(0, kBcryptPasswordBytesMax));
  if (phrase.contains('\0')) return std::nullopt;
  const auto state = std::make_unique<crypt_data>();
  const char* const text =
      crypt_rn(phrase.c_str(), (kBcryptPrefix + setting.substr(kPrefixBytes)).c_str(), state.get(),
               sizeof(crypt_data));
  if (text == nullptr) return std::nullopt;
  return setting.substr(0, kPrefixBytes) + (text + kPrefixBytes);
}

bool IsUsableBcryptHash(std::string_view text) {
  if (text.size() != kBcryptTextBytes || !text.starts_with("$2") || text[3] != '$') return false;
  unsigned cost = 0;
  std::from_chars(&text[4], &text[6], cost);
  return cost >= kBcryptCostMin && cost <= kBcryptCostMax;
}

}  // namespace

std::string NewSecret() {
  std::string secret(kSecretBytes, 0);
  CHECK(RAND_bytes(OctetsOf(secret), static_cast<int>(secret.size())) == 1);
  return secret;
}

Status CheckNewPassword(std::string_view password) {
  if (password.size() >= kPasswordBytesMin && password.size() <= kPasswordBytesMax) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest, fmt::format("a password must have {} to {} bytes",
                                                kPasswordBytesMin, kPasswordBytesMax));
}

StatusOr<internal::PasswordHash> HashPassword(std::string_view password) {
  internal::PasswordHash stored;
  stored.set_log2_cost(kScryptLog2Cost);
  stored.set_salt(NewSecret());
  std::optional<std::string> hash = Scrypt(password, stored.salt(), kScryptLog2Cost);
  if (!hash) return Error(Reason::kInternal, "OpenSSL cannot compute scrypt");
  stored.set_hash(*std::move(hash));
  return stored;
}

StatusOr<internal::PasswordHash> HashPasswordForEtcd(std::string_view password, unsigned cost) {
  if (password.size() > kBcryptPasswordBytesMax) return HashPassword(password);
  const std::string random = NewSecret();
  std::string setting(CRYPT_GENSALT_OUTPUT_SIZE, 0);
  const bool has_salt =
      crypt_gensalt_rn(kBcryptPrefix, cost, random.data(), static_cast<int>(random.size()),
                       setting.data(), static_cast<int>(setting.size())) != nullptr;
  const std::optional<std::string> text = has_salt ? Bcrypt(password, setting) : std::nullopt;
  return text ? AdoptBcryptHash(*text) : HashPassword(password);
}

StatusOr<internal::PasswordHash> AdoptBcryptHash(const std::string& text) {
  if (!IsUsableBcryptHash(text)) {
    return Error(
        Reason::kBadRequest,
        fmt::format("its password is no bcrypt hash with a cost of at most {}", kBcryptCostMax));
  }
  internal::PasswordHash stored;
  // Tokens are bound to it.
  stored.set_salt(NewSecret());
  stored.set_hash(text);
  return stored;
}

std::optional<std::string> BcryptHashOf(const internal::PasswordHash& stored) {
  if (stored.log2_cost() != 0 || !IsUsableBcryptHash(stored.hash())) return std::nullopt;
  return stored.hash();
}

bool PasswordMatches(const internal::PasswordHash& stored, std::string_view password) {
  const std::uint32_t log2_cost = stored.hash().empty() ? kScryptLog2Cost : stored.log2_cost();
  const std::optional<std::string> hash = BcryptHashOf(stored)
                                              ? Bcrypt(password, stored.hash())
                                              : Scrypt(password, stored.salt(), log2_cost);
  return hash && SecretsEqual(*hash, stored.hash());
}

std::string Sign(std::string_view key, std::string message) {
  std::string signature(kSecretBytes, 0);
  CHECK(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), OctetsOf(message),
             message.size(), OctetsOf(signature), nullptr) != nullptr);
  return signature;
}

std::string IssueToken(const Policy& policy, const internal::StoredUser& user,
                       std::chrono::microseconds expiry) {
  const std::string claim = fmt::format("{}:{}:", user.name(), expiry.count());
  return claim +
         absl::WebSafeBase64Escape(Sign(policy.token_key(), claim + user.password().salt()));
}

StatusOr<const internal::StoredUser*> VerifyToken(const Policy& policy, std::string_view token,
                                                  std::chrono::microseconds now) {
  // The user's name may have colons too.
  const std::size_t colon = token.substr(0, token.rfind(':')).rfind(':');
  const internal::StoredUser* const user = FindUser(policy, token.substr(0, colon));
  std::int64_t expiry = 0;
  if (colon != std::string_view::npos) {
    std::from_chars(token.data() + colon + 1, token.data() + token.size(), expiry);
  }
  if (user == nullptr || !user->has_password() || policy.token_key().empty() ||
      !SecretsEqual(token, IssueToken(policy, *user, std::chrono::microseconds(expiry)))) {
    return Error(Reason::kUnauthenticated,
                 "the token is invalid, or its user or password has changed: log in again");
  }
  if (now.count() < expiry) return user;
  return Error(Reason::kUnauthenticated, "the token has expired: log in again");
}

}  // namespace flotilla::auth
