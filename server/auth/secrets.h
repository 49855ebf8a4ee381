// Password hashes and tokens, made by OpenSSL and libxcrypt. Any thread.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "node/auth/bcrypt_costs.h"
#include "node/auth/rights.h"

namespace flotilla::auth {

// 32 bytes from the system's secure random source.
std::string NewSecret();

// BAD_REQUEST unless it may become a user's password.
Status CheckNewPassword(std::string_view password);
// These two take about 0.1 s and 32 MiB.
StatusOr<internal::PasswordHash> HashPassword(std::string_view password);
// It takes as long if `stored` is empty, so that the time does not tell which users exist.
bool PasswordMatches(const internal::PasswordHash& stored, std::string_view password);

// Like HashPassword(), but with bcrypt, so that etcd can take the hash over. A password that bcrypt
// would cut off gets scrypt.
StatusOr<internal::PasswordHash> HashPasswordForEtcd(std::string_view password, unsigned cost);
// BAD_REQUEST unless `text` is a bcrypt hash with a cost within the bounds.
StatusOr<internal::PasswordHash> AdoptBcryptHash(const std::string& text);
// Nothing unless the hash is bcrypt's.
std::optional<std::string> BcryptHashOf(const internal::PasswordHash& stored);

// HMAC-SHA-256.
std::string Sign(std::string_view key, std::string message);

// The token is "USER:EXPIRY:SIGNATURE". Times are wall clock readings.
std::string IssueToken(const Policy& policy, const internal::StoredUser& user,
                       std::chrono::microseconds expiry);
// Returns the token's user, which points into `policy`, or UNAUTHENTICATED.
StatusOr<const internal::StoredUser*> VerifyToken(const Policy& policy, std::string_view token,
                                                  std::chrono::microseconds now);

}  // namespace flotilla::auth
