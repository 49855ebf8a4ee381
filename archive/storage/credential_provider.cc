#include "archive/storage/credential_provider.h"

#include <absl/strings/str_replace.h>
#include <fmt/format.h>

#include <algorithm>
#include <fstream>
#include <nlohmann/json.hpp>
#include <pugixml.hpp>
#include <utility>

#include "archive/storage/credential_process.h"
#include "archive/storage/names.h"
#include "archive/storage/stores.h"
#include "base/text_input.h"
#include "base/timestamp.h"
#include "base/units.h"

namespace flotilla::storage {
namespace {

constexpr Duration kRenewalLead = std::chrono::minutes(5);
constexpr Duration kRenewalPause = std::chrono::seconds(1);
constexpr std::chrono::milliseconds kCredentialLifetimeMax = std::chrono::days(1);
constexpr int kStsAttempts = 4;
constexpr Duration kStsRetryStep = std::chrono::milliseconds(300);
constexpr std::size_t kIdentityTokenBytesMax = 64 << 10;

struct IssuedCredentials {
  archive::S3Credentials keys;
  // In the format of RFC 3339; empty if they do not expire.
  std::string expiration;
};

// Both sources use these names.
template <class Field>
IssuedCredentials IssuedFrom(Field field) {
  return {{field("AccessKeyId"), field("SecretAccessKey"), field("SessionToken")},
          field("Expiration")};
}

StatusOr<IssuedCredentials> AskProcess(const std::string& command, const HttpSession& session) {
  ASSIGN_OR_RETURN(const std::string output, RunCredentialProcess(command, session.cancelled));
  const auto json = nlohmann::json::parse(output, nullptr, /*allow_exceptions=*/false);
  if (!json.contains("Version") || json["Version"] != 1) {
    return BadCredentials("credential_process must print a JSON object with \"Version\": 1");
  }
  return IssuedFrom([&](const char* name) {
    return json.contains(name) && json[name].is_string() ? json[name].get<std::string>() : "";
  });
}

StatusOr<IssuedCredentials> AssumeRole(const CredentialSource& source, const std::string& endpoint,
                                       const std::shared_ptr<const HttpSession>& session) {
  std::string contents(kIdentityTokenBytesMax, '\0');
  std::ifstream file(source.token_file, std::ios::binary);
  contents.resize(file.read(contents.data(), std::ssize(contents)).gcount());
  const std::string token(TrimSpace(contents));
  if (token.empty() || !file.eof()) {
    return BadCredentials(
        fmt::format("the web identity token file {} is unreadable, empty or too large",
                    Printable(source.token_file)));
  }
  std::string form = fmt::format(
      "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn={}&RoleSessionName={}&"
      "WebIdentityToken={}",
      PercentEncode(source.role_arn),
      PercentEncode(source.session_name.empty() ? "flotilla" : source.session_name),
      PercentEncode(token));
  const HttpRequest request{HttpMethod::kPost, endpoint, Bytes(std::move(form))};
  HttpResponse response;
  for (int attempt = 0; attempt < kStsAttempts; ++attempt) {
    response = HttpClient::SendAndWait(session, request, attempt * kStsRetryStep);
    if (response.result == CURLE_OK && response.status < 500 && response.status != 429) break;
  }
  pugi::xml_document document;
  document.load_buffer(response.body.data(), response.body.size());
  const pugi::xml_node root = document.document_element();
  const pugi::xml_node issued = root.child("AssumeRoleWithWebIdentityResult").child("Credentials");
  if (response.result == CURLE_OK && response.status == 200 && !issued.empty()) {
    return IssuedFrom(
        [&](const char* name) { return std::string(TrimSpace(issued.child_value(name))); });
  }
  const pugi::xml_node error = root.child("Error");
  const std::string cause =
      response.result != CURLE_OK
          ? response.error
          : fmt::format("HTTP {} {} {}", response.status, error.child_value("Code"),
                        error.child_value("Message"));
  return BadCredentials(fmt::format(
      "cannot assume the role {} at {}: {}", Printable(source.role_arn), Printable(endpoint),
      Printable(absl::StrReplaceAll(cause, {{token, "[redacted]"}}))));
}

StatusOr<IssuedCredentials> ObtainCredentials(const CredentialSource& source,
                                              const CredentialSettings& settings,
                                              const std::shared_ptr<const HttpSession>& session) {
  if (source.has_keys()) return IssuedCredentials{source.keys(), ""};
  if (!source.process.empty()) return AskProcess(source.process, *session);
  return AssumeRole(source, settings.sts_endpoint, session);
}

}  // namespace

Status CredentialProvider::Renew(const std::shared_ptr<const HttpSession>& session) {
  ASSIGN_OR_RETURN(const auto source, FindCredentialSource(settings_));
  if (!source) return BadCredentials("the S3 credentials have been removed from their file");
  const MonoTime now = RealClock().Now();
  if (cached_ && cached_->source == *source && now < cached_->renew_at) return absl::OkStatus();
  ASSIGN_OR_RETURN(const IssuedCredentials issued, ObtainCredentials(*source, settings_, session));
  RETURN_IF_ERROR(CheckWellFormed(issued.keys));
  cached_ = {.source = *source, .credentials = issued.keys};
  // Otherwise they are renewed when the server refuses them.
  if (const StatusOr<Timestamp> expiry = ParseTimestamp(issued.expiration); expiry.ok()) {
    using std::chrono::milliseconds;
    const milliseconds left =
        milliseconds(MillisecondsOf(*expiry)) - milliseconds(MillisecondsOf(RealClock().WallNow()));
    const Duration lifetime =
        std::max<Duration>(std::min(left, kCredentialLifetimeMax), kRenewalPause);
    cached_->expires_at = now + lifetime;
    cached_->renew_at = cached_->expires_at - std::min(lifetime / 2, kRenewalLead);
  }
  return absl::OkStatus();
}

StatusOr<archive::S3Credentials> CredentialProvider::Get(
    const CredentialSettings& settings, const std::shared_ptr<const HttpSession>& session,
    const archive::S3Credentials& refused) {
  const bool is_refused = cached_ && cached_->credentials.access_key_id == refused.access_key_id &&
                          cached_->credentials.session_token == refused.session_token;
  if (std::exchange(settings_, settings) != settings || is_refused) {
    cached_.reset();
    failure_ = {};
  }
  if (failure_.ok() || RealClock().Now() >= retry_at_) {
    failure_ = Renew(session);
    retry_at_ = RealClock().Now() + (session->cancelled ? Duration(0) : kRenewalPause);
  }
  // A file may be half written, or the issuer down for a while.
  if (cached_ && (failure_.ok() || RealClock().Now() < cached_->expires_at))
    return cached_->credentials;
  return failure_;
}

StatusOr<std::optional<archive::S3Credentials>> FindS3Credentials() {
  const auto settings = CredentialSettings::FromEnvironment();
  ASSIGN_OR_RETURN(const auto source, FindCredentialSource(settings));
  if (!source) return std::nullopt;
  const auto session = std::make_shared<HttpSession>();
  session->ca_bundle = EnvironmentValue("AWS_CA_BUNDLE");
  ASSIGN_OR_RETURN(IssuedCredentials issued, ObtainCredentials(*source, settings, session));
  RETURN_IF_ERROR(CheckWellFormed(issued.keys));
  return std::move(issued.keys);
}

}  // namespace flotilla::storage
