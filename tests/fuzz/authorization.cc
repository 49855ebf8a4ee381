// The Authorization header of HTTP requests and gRPC calls.

#include <optional>
#include <string>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "server/auth/http_access.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

std::string HeaderOf(const auth::Authorization& given) {
  if (given.token) return "Bearer " + *given.token;
  return "Basic " + absl::Base64Escape(given.user + ":" + given.password);
}

}  // namespace

void Fuzz(std::string_view input) {
  // Any bytes can be a password.
  const std::string password(input);
  const auto basic = auth::ParseAuthorization(HeaderOf({.user = "alice", .password = password}));
  CHECK(basic && !basic->token && basic->user == "alice" && basic->password == password);

  const std::optional<auth::Authorization> given = auth::ParseAuthorization(input);
  if (!given) return;
  CHECK(absl::StartsWithIgnoreCase(password, given->token ? "bearer " : "basic "));
  CHECK(!given->token || (given->user.empty() && given->password.empty()));
  const auto again = auth::ParseAuthorization(HeaderOf(*given));
  CHECK(again && again->token == given->token && again->user == given->user &&
        again->password == given->password);
}

std::vector<std::string> Seeds() {
  return {HeaderOf({.user = "alice", .password = "pass:word"}), "bEARER  alice:1:c2ln ",
          "Basic YWxpY2U=", "Digest x"};
}

}  // namespace flotilla::fuzz
