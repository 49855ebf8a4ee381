// Finds S3 credentials in the environment or in a shared credentials file. No message quotes a
// line of the file, because any line might hold a secret.
#include <fmt/format.h>

#include <cerrno>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "archive/storage/names.h"
#include "archive/storage/stores.h"
#include "base/text_input.h"

namespace flotilla::storage {
namespace {

using FoundCredentials = std::optional<archive::S3Credentials>;

Status BadCredentials(std::string_view message) {
  return Error(Reason::kDestinationUnavailable, message);
}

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

std::string* CredentialField(std::string_view key, archive::S3Credentials& credentials) {
  const std::string name = ToLowerAscii(TrimSpace(key));
  if (name == "aws_access_key_id") return &credentials.access_key_id;
  if (name == "aws_secret_access_key") return &credentials.secret_access_key;
  if (name == "aws_session_token") return &credentials.session_token;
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
    const std::string_view value = Unquoted(line.substr(separator + 1));
    if (!field->empty() && *field != value) return bad_line("the profile already has this setting");
    *field = value;
  }
  if (!reader.error().empty()) return BadCredentials(fmt::format("{}: {}", path, reader.error()));
  return found;
}

StatusOr<FoundCredentials> CredentialsFromFile() {
  std::string path = EnvironmentValue("AWS_SHARED_CREDENTIALS_FILE");
  if (path.empty()) path = "~/.aws/credentials";
  if (path.starts_with("~/")) {
    const std::string home = EnvironmentValue("HOME");
    if (home.empty()) return FoundCredentials();
    path.replace(0, 1, home);
  }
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
  const std::string chosen = EnvironmentValue("AWS_PROFILE");
  const std::string profile = chosen.empty() ? "default" : chosen;
  ASSIGN_OR_RETURN(FoundCredentials found, ReadProfile(file, path, profile));
  if (!found && !chosen.empty()) {
    return BadCredentials(
        fmt::format("{} has no profile [{}]; correct AWS_PROFILE", path, Printable(profile)));
  }
  if (found && (found->access_key_id.empty() || found->secret_access_key.empty())) {
    return BadCredentials(
        fmt::format("the profile [{}] in {} needs aws_access_key_id and aws_secret_access_key; "
                    "roles, single sign-on and credential processes are not supported",
                    Printable(profile), path));
  }
  return found;
}

}  // namespace

StatusOr<std::optional<archive::S3Credentials>> FindS3Credentials() {
  archive::S3Credentials credentials{.access_key_id = EnvironmentValue("AWS_ACCESS_KEY_ID"),
                                     .secret_access_key = EnvironmentValue("AWS_SECRET_ACCESS_KEY"),
                                     .session_token = EnvironmentValue("AWS_SESSION_TOKEN")};
  if (credentials.access_key_id.empty() != credentials.secret_access_key.empty()) {
    return BadCredentials(
        "only one of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY is set; set both or neither");
  }
  if (credentials.access_key_id.empty()) return CredentialsFromFile();
  return FoundCredentials(std::move(credentials));
}

}  // namespace flotilla::storage
