// The parts of the translation of etcd's command line. Only etcd_command*.cc include this.
#pragma once

#include <optional>
#include <string>

#include "server/config/config.h"
#include "server/config/etcd_flags.h"

namespace flotilla {

// etcd's settings, and the options of kvd that have been derived from them so far.
struct EtcdTranslation {
  EtcdSettings settings;
  OptionPresets presets = {};

  // Sets kvd's `option`. It is only a default, which FLOTILLA_* variables override, unless the
  // operator has given `flag`.
  void Set(const std::string& option, const std::string& text, const std::string& flag);
  void SetDefault(const std::string& option, const std::string& text);
  // Sets `option` to the value of `flag` followed by `unit`. Returns whether the flag has a value.
  bool Copy(const std::string& flag, const std::string& option, const std::string& unit = "");
};

// The kinds of listeners that the URLs ask for.
struct EtcdSchemes {
  bool clients_https = false;
  // One of the URLs that serve keys in plaintext, if there is any.
  std::optional<std::string> plaintext_client_url;
  bool peers_https = false;
};

// Translates all URLs and the initial cluster. `is_member` says whether the data directory already
// belongs to a cluster.
EtcdSchemes TranslateEtcdUrls(EtcdTranslation& translation, const std::string& name,
                              bool is_member);

// Translates the settings for TLS and authentication.
void TranslateEtcdSecurity(EtcdTranslation& translation, const EtcdSchemes& schemes);

}  // namespace flotilla
