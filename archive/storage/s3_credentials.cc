// No message quotes a line of a file, because any line might hold a secret.
#include "archive/storage/s3_credentials.h"

#include <absl/strings/ascii.h>
#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "archive/storage/names.h"
#include "archive/storage/s3_url.h"
#include "base/text_input.h"

namespace flotilla::storage {
namespace {

using FoundCredentials = std::optional<CredentialSource>;

// A comment begins with '#' or ';', at the start of the line or after white space.
std::string_view WithoutComment(std::string_view line) {
  for (std::size_t i = 0; i < line.size(); ++i) {
    const bool starts_word = i == 0 || line[i - 1] == ' ' || line[i - 1] == '\t';
    if (starts_word && (line[i] == '#' || line[i] == ';')) return TrimSpace(line.substr(0, i));
  }
  return line;
}

std::string_view Unquoted(std::string_view text) {
  text = TrimSpace(text);
  const bool quoted =
      text.size() >= 2 && text.front() == text.back() && (text[0] == '"' || text[0] == '\'');
  return quoted ? text.substr(1, text.size() - 2) : text;
}

std::string* CredentialField(std::string_view key, CredentialSource& credentials) {
  const std::string name = ToLowerAscii(TrimSpace(key));
  if (name == "aws_access_key_id") return &credentials.access_key_id;
  if (name == "aws_secret_access_key") return &credentials.secret_access_key;
  if (name == "aws_session_token") return &credentials.session_token;
  if (name == "credential_process") return &credentials.process;
  if (name == "web_identity_token_file") return &credentials.token_file;
  if (name == "role_arn") return &credentials.role_arn;
  if (name == "role_session_name") return &credentials.session_name;
  return nullptr;
}

// Returns nullopt if the file has no section for `profile`.
StatusOr<FoundCredentials> ReadProfile(std::istream& file, const std::string& path,
                                       std::string_view profile) {
  LineReader reader(file);
  const auto bad_line = [&](std::string_view problem) {
    return BadCredentials(fmt::format("{}:{}: {}", path, reader.line_number(), problem));
  };
  FoundCredentials found;
  std::optional<std::string> section;
  while (const std::optional<std::string> text = reader.Next()) {
    std::string_view line = *text;
    if (line.starts_with("\xEF\xBB\xBF")) line.remove_prefix(3);
    line = WithoutComment(TrimSpace(line));
    if (line.empty()) continue;
    if (line.starts_with('[')) {
      if (!line.ends_with(']')) return bad_line("expected [PROFILE]");
      std::string_view name = TrimSpace(line.substr(1, line.size() - 2));
      if (name.starts_with("profile ")) name.remove_prefix(8);
      section = Unquoted(name);
      if (section == profile && !found) found.emplace();
      continue;
    }
    if (!section) return bad_line("expected a profile such as [default] before this line");
    if (section != profile) continue;
    const std::size_t separator = line.find_first_of("=:");
    if (separator == std::string_view::npos) return bad_line("expected NAME = VALUE");
    std::string* field = CredentialField(line.substr(0, separator), *found);
    if (field == nullptr) continue;
    std::string_view value = Unquoted(line.substr(separator + 1));
    // The shell interprets the quotes and comments of a command.
    if (field == &found->process)
      value = TrimSpace(std::string_view(*text).substr(text->find_first_of("=:") + 1));
    if (!field->empty() && *field != value) return bad_line("the profile already has this setting");
    *field = value;
  }
  if (!reader.error().empty()) return BadCredentials(fmt::format("{}: {}", path, reader.error()));
  return found;
}

std::string FirstVariableOf(std::initializer_list<const char*> names,
                            const std::string& otherwise) {
  std::string value;
  return FillFromEnvironment(value, names).empty() ? otherwise : value;
}

std::string WithHome(std::string path) {
  if (!path.starts_with("~/")) return path;
  const std::string home = EnvironmentValue("HOME");
  return home.empty() ? "" : path.replace(0, 1, home);
}

StatusOr<FoundCredentials> ReadProfileFile(const std::string& path, std::string_view profile) {
  std::error_code ignored;
  if (std::filesystem::is_directory(path, ignored)) {
    return BadCredentials(fmt::format("the credentials file {} is a directory", path));
  }
  std::ifstream file(path, std::ios::binary);
  if (!file) {
    const int error = errno;
    if (error == ENOENT || error == ENOTDIR) return FoundCredentials();
    return BadCredentials(fmt::format("cannot read the credentials file {}: {}", path,
                                      std::generic_category().message(error)));
  }
  return ReadProfile(file, path, profile);
}

}  // namespace

Status BadCredentials(std::string_view message) {
  return Error(Reason::kDestinationUnavailable, message);
}

CredentialSettings CredentialSettings::FromEnvironment() {
  std::string region;
  FillRegion(region);
  const std::string sts = AwsEndpoint("sts", region);
  return {.variables = {.access_key_id = EnvironmentValue("AWS_ACCESS_KEY_ID"),
                        .secret_access_key = EnvironmentValue("AWS_SECRET_ACCESS_KEY"),
                        .session_token = EnvironmentValue("AWS_SESSION_TOKEN"),
                        .process = "",
                        .token_file = EnvironmentValue("AWS_WEB_IDENTITY_TOKEN_FILE"),
                        .role_arn = EnvironmentValue("AWS_ROLE_ARN"),
                        .session_name = EnvironmentValue("AWS_ROLE_SESSION_NAME")},
          .profile = EnvironmentValue("AWS_PROFILE"),
          .credentials_file =
              WithHome(FirstVariableOf({"AWS_SHARED_CREDENTIALS_FILE"}, "~/.aws/credentials")),
          .config_file = WithHome(FirstVariableOf({"AWS_CONFIG_FILE"}, "~/.aws/config")),
          .sts_endpoint = FirstVariableOf({"AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"}, sts)};
}

StatusOr<std::optional<CredentialSource>> FindCredentialSource(const CredentialSettings& settings) {
  const CredentialSource& variables = settings.variables;
  if (variables.access_key_id.empty() != variables.secret_access_key.empty()) {
    return BadCredentials(
        "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both or neither");
  }
  if (variables.has_keys()) return variables;
  const std::string profile = settings.profile.empty() ? "default" : settings.profile;
  ASSIGN_OR_RETURN(FoundCredentials shared, ReadProfileFile(settings.credentials_file, profile));
  if (shared && shared->usable()) return shared;
  if (variables.usable()) return variables;
  ASSIGN_OR_RETURN(FoundCredentials configured, ReadProfileFile(settings.config_file, profile));
  if (configured && configured->usable()) return configured;
  if (!variables.token_file.empty()) {
    return BadCredentials("AWS_WEB_IDENTITY_TOKEN_FILE is set without AWS_ROLE_ARN");
  }
  if (shared) {
    return BadCredentials(
        fmt::format("the profile [{}] in {} needs aws_access_key_id and aws_secret_access_key, "
                    "credential_process, or web_identity_token_file and role_arn",
                    Printable(profile), settings.credentials_file));
  }
  std::error_code ignored;
  if (!configured && !settings.profile.empty() &&
      std::filesystem::exists(settings.credentials_file, ignored)) {
    return BadCredentials(fmt::format("{} has no profile [{}]; correct AWS_PROFILE",
                                      settings.credentials_file, Printable(profile)));
  }
  return FoundCredentials();
}

Status CheckWellFormed(const archive::S3Credentials& credentials) {
  if (!credentials.access_key_id.empty() && !credentials.secret_access_key.empty() &&
      std::ranges::all_of(credentials.access_key_id, absl::ascii_isgraph) &&
      std::ranges::all_of(credentials.session_token, absl::ascii_isgraph) &&
      std::ranges::none_of(credentials.secret_access_key, absl::ascii_iscntrl)) {
    return absl::OkStatus();
  }
  return BadCredentials(
      "the S3 credentials are incomplete or contain an invalid character; check them for spaces "
      "and line breaks");
}

}  // namespace flotilla::storage
