// Password hashes and tokens, made by OpenSSL. Any thread.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "base/status.h"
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

// HMAC-SHA-256.
std::string Sign(std::string_view key, std::string message);

// The token is "USER:EXPIRY:SIGNATURE". Times are wall clock readings.
std::string IssueToken(const Policy& policy, const internal::StoredUser& user,
                       std::chrono::microseconds expiry);
// Returns the token's user, which points into `policy`, or UNAUTHENTICATED.
StatusOr<const internal::StoredUser*> VerifyToken(const Policy& policy, std::string_view token,
                                                  std::chrono::microseconds now);

}  // namespace flotilla::auth
