#include "server/auth/http_access.h"

#include <future>
#include <utility>

#include "absl/strings/escaping.h"
#include "base/text_input.h"

namespace flotilla::auth {

std::optional<Authorization> ParseAuthorization(std::string_view header) {
  const std::size_t space = header.find(' ');
  if (space == std::string_view::npos) return std::nullopt;
  const std::string scheme = ToLowerAscii(header.substr(0, space));
  const std::string value(TrimSpace(header.substr(space)));
  if (scheme == "bearer") return Authorization{.token = value};
  std::string pair;
  if (scheme != "basic" || !absl::Base64Unescape(value, &pair)) return std::nullopt;
  const std::size_t colon = pair.find(':');
  if (colon == std::string::npos) return std::nullopt;
  return Authorization{.user = pair.substr(0, colon), .password = pair.substr(colon + 1)};
}

Status AddHttpToken(Passwords& passwords, std::string_view header, std::string_view path,
                    Credentials& credentials) {
  std::optional<Authorization> given = ParseAuthorization(header);
  if (!header.empty()) credentials.token = given && given->token ? *given->token : "";
  if (given && !given->token && credentials.tls) {
    const auto promise = std::make_shared<std::promise<StatusOr<std::string>>>();
    passwords.Login(
        {given->user, given->password, credentials.address, path},
        [promise](StatusOr<std::string> token) { promise->set_value(std::move(token)); });
    ASSIGN_OR_RETURN(credentials.token, promise->get_future().get());
  }
  return absl::OkStatus();
}

Status AdmitHttp(AccessControl& control, Passwords& passwords, Credentials credentials,
                 std::string_view header, std::string_view path) {
  if (!control.known() || !control.enforced()) return absl::OkStatus();
  RETURN_IF_ERROR(AddHttpToken(passwords, header, path, credentials));
  const Permit permit = control.Identify(std::move(credentials), path)->permit();
  RETURN_IF_ERROR(permit.CountRequest());
  if (permit.rights().monitor()) return absl::OkStatus();
  return permit.Deny("read this page, which needs the role monitor");
}

}  // namespace flotilla::auth
