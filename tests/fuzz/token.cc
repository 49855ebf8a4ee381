// Tokens. Only the exact text that a node would issue is accepted, and only before its expiry.

#include <string>

#include "server/auth/secrets.h"
#include "tests/fuzz/fuzz.h"
#include "tests/node/auth/policies.h"

namespace flotilla::fuzz {
namespace {

constexpr std::chrono::microseconds kNow{1'800'000'000'000'000};

auth::Policy PolicyWithPasswords() {
  auth::Policy policy;
  policy.set_token_key("key");
  auth::PutUser(policy, "alice").mutable_password()->set_salt("salt");
  auth::PutUser(policy, "bob");
  return policy;
}

std::string TokenOf(std::string_view user, std::chrono::microseconds expiry) {
  const auth::Policy policy = PolicyWithPasswords();
  return auth::IssueToken(policy, *auth::FindUser(policy, user), expiry);
}

std::string ValidToken() { return TokenOf("alice", kNow + std::chrono::hours(1)); }

}  // namespace

void Fuzz(std::string_view input) {
  const auth::Policy policy = PolicyWithPasswords();
  const auto user = auth::VerifyToken(policy, input, kNow);
  // The fuzzer cannot compute a signature, so it knows only one valid token.
  CHECK(user.ok() == (input == ValidToken()));
  CHECK(user.ok() ? (*user)->name() == "alice"
                  : ReasonOf(user.status()) == Reason::kUnauthenticated);
}

std::vector<std::string> Seeds() {
  return {ValidToken(), TokenOf("alice", kNow), TokenOf("bob", 2 * kNow), TokenOf("root", 2 * kNow),
          "alice:-99999999999999999999:"};
}

}  // namespace flotilla::fuzz
