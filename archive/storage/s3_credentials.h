// Finds the source of S3 credentials in the environment and in the shared files of AWS.
#pragma once

#include <optional>
#include <string>

#include "archive/object_store.h"
#include "base/status.h"

namespace flotilla::storage {

// Keys, a command that prints them, or a web identity; the first that is set counts.
struct CredentialSource {
  std::string access_key_id;
  std::string secret_access_key;
  std::string session_token;
  std::string process;
  std::string token_file;
  std::string role_arn;
  std::string session_name;

  bool has_keys() const { return !access_key_id.empty() && !secret_access_key.empty(); }
  bool usable() const {
    return has_keys() || !process.empty() || (!token_file.empty() && !role_arn.empty());
  }
  archive::S3Credentials keys() const { return {access_key_id, secret_access_key, session_token}; }
  bool operator==(const CredentialSource&) const = default;
};

struct CredentialSettings {
  static CredentialSettings FromEnvironment();

  CredentialSource variables;
  std::string profile;
  std::string credentials_file;
  std::string config_file;
  // It never comes from a location, whose author must not receive the node's token.
  std::string sts_endpoint;

  bool operator==(const CredentialSettings&) const = default;
};

// Reads the files, and makes no request. Returns nullopt if there is no source.
StatusOr<std::optional<CredentialSource>> FindCredentialSource(const CredentialSettings& settings);

// The key id and the token become parts of HTTP headers.
Status CheckWellFormed(const archive::S3Credentials& credentials);

// DESTINATION_UNAVAILABLE, like all errors about credentials.
Status BadCredentials(std::string_view message);

}  // namespace flotilla::storage
