// Decides who may read the HTTP pages that are not public: users with the role `monitor`.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "server/auth/passwords.h"

namespace flotilla::auth {

struct Authorization {
  // Either a token, or the other two.
  std::optional<std::string> token = {};
  std::string user = {};
  std::string password = {};
};

// Parses the value of an Authorization header of the scheme Basic or Bearer.
std::optional<Authorization> ParseAuthorization(std::string_view header);

// Adds the token that `header` holds or, if it holds a password, logs in for one. The arguments are
// as for AdmitHttp().
Status AddHttpToken(Passwords& passwords, std::string_view header, std::string_view path,
                    Credentials& credentials);

// `header` is empty if the request has none. It blocks while a password is checked. `path` must be
// a literal.
Status AdmitHttp(AccessControl& control, Passwords& passwords, Credentials credentials,
                 std::string_view header, std::string_view path);

}  // namespace flotilla::auth
