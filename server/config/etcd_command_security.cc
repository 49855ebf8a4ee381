// Translates etcd's settings for TLS and authentication.
//
// A security flag that this file does not take is refused by EtcdSettings::ReportUntaken().

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <cstdint>
#include <initializer_list>
#include <string_view>
#include <utility>
#include <vector>

#include "base/units.h"
#include "node/auth/bcrypt_costs.h"
#include "server/config/etcd_command_parts.h"
#include "server/config/etcd_flags_reader.h"

namespace flotilla {
namespace {

using EtcdFlagNames = std::initializer_list<const char*>;

// For a kind of listener that has no https URL. etcd starts with these flags and admits everyone.
void ReportEtcdTlsWithoutHttps(EtcdSettings& settings, std::string_view urls,
                               EtcdFlagNames restrictions, EtcdFlagNames others) {
  for (const char* flag : restrictions) {
    if (!settings.TakeIsOn(flag)) continue;
    settings.Refuse(flag, fmt::format("cannot be enforced, because {} has no https URL: use https, "
                                      "or remove this setting",
                                      urls));
  }
  for (const char* flag : others) {
    if (!settings.TakeIsOn(flag)) continue;
    settings.Warn(flag, fmt::format("is not used: {} has no https URL, so connections are not "
                                    "encrypted",
                                    urls));
  }
}

void RequireEtcdFile(EtcdTranslation& translation, const std::string& flag,
                     const std::string& option) {
  if (translation.Copy(flag, option)) return;
  translation.settings.Refuse(flag, "is missing, and the https URLs need it: give the file's path");
}

// Returns whether either flag restricts the names.
bool TranslateEtcdAllowedNames(EtcdTranslation& translation, const std::string& names_flag,
                               const std::string& hosts_flag, const std::string& option) {
  EtcdSettings& settings = translation.settings;
  std::vector<std::string> items = settings.TakeList(names_flag);
  const std::vector<std::string> hosts = settings.TakeList(hosts_flag);
  if (!items.empty() && !hosts.empty()) {
    settings.Refuse(hosts_flag, "excludes a list of common names: remove one of the two");
  }
  const std::string& flag = items.empty() ? hosts_flag : names_flag;
  items.append_range(hosts);
  for (std::string& item : items) {
    // etcd compares these literally, and kvd would read them as patterns that admit more.
    if (item.starts_with('*') || item.starts_with("host:")) {
      settings.Refuse(flag, fmt::format("`{}` is a pattern: list the exact names", item));
    }
    if (!hosts.empty()) item.insert(0, "host:");
  }
  if (!items.empty()) translation.Set(option, fmt::format("{}", fmt::join(items, ",")), flag);
  return !items.empty();
}

void TranslateEtcdClientTls(EtcdTranslation& translation, const EtcdSchemes& schemes) {
  EtcdSettings& settings = translation.settings;
  constexpr char kHosts[] = "client-cert-allowed-hostname";
  const EtcdFlagNames checks = {"client-cert-auth", "client-crl-file", kEtcdClientAllowedCn,
                                kHosts};
  for (const char* flag : {"client-cert-file", "client-key-file"}) {
    if (!settings.Take(flag)) continue;
    settings.Warn(flag, "is not used: the node makes no connection to its own client port");
  }
  if (!schemes.clients_https) {
    ReportEtcdTlsWithoutHttps(settings, "--listen-client-urls", checks, {"cert-file", "key-file"});
    ReportEtcdTlsWithoutHttps(settings, "--listen-client-urls", {"trusted-ca-file"}, {});
    return;
  }
  RequireEtcdFile(translation, "cert-file", "tls-cert");
  RequireEtcdFile(translation, "key-file", "tls-key");
  if (!translation.Copy("trusted-ca-file", "tls-ca")) {
    for (const char* flag : checks) {
      if (!settings.TakeIsOn(flag)) continue;
      settings.Refuse(flag,
                      "needs the authority of the clients' certificates: set "
                      "--trusted-ca-file");
    }
    return;
  }
  // An authority alone makes etcd require certificates.
  translation.Set("tls-client-auth", "require", "trusted-ca-file");
  translation.Set("tls-client-users", settings.Take("client-cert-auth").value_or("false"),
                  "client-cert-auth");
  translation.Copy("client-crl-file", "tls-crl");
  TranslateEtcdAllowedNames(translation, kEtcdClientAllowedCn, kHosts, "tls-client-names");
  if (schemes.plaintext_client_url) {
    settings.Warn("trusted-ca-file",
                  fmt::format("does not apply to {}, which admits clients without a certificate",
                              *schemes.plaintext_client_url));
  }
}

void TranslateEtcdPeerTls(EtcdTranslation& translation, const EtcdSchemes& schemes) {
  EtcdSettings& settings = translation.settings;
  constexpr char kNames[] = "peer-cert-allowed-cn";
  constexpr char kHosts[] = "peer-cert-allowed-hostname";
  for (const char* flag :
       {"peer-skip-client-san-verification", "experimental-peer-skip-client-san-verification"}) {
    if (settings.Take(flag) != "false" || !schemes.peers_https) continue;
    settings.Refuse(flag,
                    "Flotilla does not compare a peer's certificate with its source address: "
                    "remove this setting, and restrict peers with --peer-cert-allowed-hostname");
  }
  if (!schemes.peers_https) {
    ReportEtcdTlsWithoutHttps(
        settings, "--listen-peer-urls",
        {"peer-client-cert-auth", "peer-trusted-ca-file", "peer-crl-file", kNames, kHosts},
        {"peer-cert-file", "peer-key-file", "peer-client-cert-file", "peer-client-key-file"});
    if (schemes.clients_https) translation.Set("tls-peers", "off", "listen-peer-urls");
    return;
  }
  translation.Set("tls-peers", "only", "listen-peer-urls");
  RequireEtcdFile(translation, "peer-cert-file", "tls-peer-cert");
  RequireEtcdFile(translation, "peer-key-file", "tls-peer-key");
  RequireEtcdFile(translation, "peer-trusted-ca-file", "tls-peer-ca");
  translation.Copy("peer-crl-file", "tls-peer-crl");
  // Peers always show certificates, as they do to an etcd that has an authority for them.
  settings.Take("peer-client-cert-auth");
  if (!TranslateEtcdAllowedNames(translation, kNames, kHosts, "tls-node-name")) {
    translation.SetDefault("tls-node-name", "*");
  }
  for (const auto& [flag, only] : {std::pair("peer-client-cert-file", "peer-cert-file"),
                                   std::pair("peer-client-key-file", "peer-key-file")}) {
    const std::optional<std::string> path = settings.Take(flag);
    if (!path || path == settings.Take(only)) continue;
    settings.Refuse(flag,
                    "a node has one certificate for peers: remove this setting, and make "
                    "--peer-cert-file valid for both servers and clients");
  }
}

void TranslateEtcdTlsProtocol(EtcdTranslation& translation, const EtcdSchemes& schemes) {
  EtcdSettings& settings = translation.settings;
  for (const char* flag : {"auto-tls", "peer-auto-tls"}) {
    if (!settings.TakeIsOn(flag)) continue;
    settings.Refuse(flag,
                    "self-signed certificates authenticate nobody, and are not supported: give "
                    "certificate files, for example from `kvctl cert create`");
  }
  if (!schemes.clients_https && !schemes.peers_https) {
    return ReportEtcdTlsWithoutHttps(settings, "this member", {},
                                     {"tls-min-version", "tls-max-version", "cipher-suites"});
  }
  translation.Copy("cipher-suites", "tls-ciphers");
  if (const auto least = settings.Take("tls-min-version"); least == "TLS1.2" || least == "TLS1.3") {
    translation.Set("tls-min-version", least->substr(3), "tls-min-version");
  } else if (least) {
    settings.Refuse("tls-min-version", fmt::format("`{}` is neither TLS1.2 nor TLS1.3", *least));
  }
  if (settings.Take("tls-max-version").value_or("TLS1.3") != "TLS1.3") {
    settings.Refuse("tls-max-version", "TLS 1.3 cannot be turned off: remove this setting");
  }
}

void TranslateEtcdAuthentication(EtcdTranslation& translation) {
  EtcdSettings& settings = translation.settings;
  translation.SetDefault("auth-rules", "etcd");
  translation.SetDefault("auth-staleness", "0");
  translation.SetDefault("user-streams", "0");
  translation.SetDefault("token-lifetime", "5m");
  if (settings.Take("auth-token-ttl") != "0") {
    translation.Copy("auth-token-ttl", "token-lifetime", "s");
  }
  // An empty value turns etcd's tokens off.
  if (settings.values().contains("auth-token") && settings.Take("auth-token") != "simple") {
    settings.Refuse("auth-token",
                    "only simple is supported. Flotilla signs its tokens with the cluster's own "
                    "key, and every member accepts them: remove this setting");
  }
  const std::optional<std::string> given = settings.Take("bcrypt-cost");
  if (!given) return;
  const std::uint64_t cost = ParseUnsigned(*given).value_or(UINT64_MAX);
  if (cost > auth::kBcryptCostMax) {
    settings.Refuse("bcrypt-cost", fmt::format("a login would take too long: use at most {}",
                                               auth::kBcryptCostMax));
  } else if (cost < auth::kBcryptCostMin) {
    settings.Warn("bcrypt-cost", "it is too low, so the default applies, as in etcd");
  } else {
    translation.Copy("bcrypt-cost", "bcrypt-cost");
  }
}

}  // namespace

void TranslateEtcdSecurity(EtcdTranslation& translation, const EtcdSchemes& schemes) {
  TranslateEtcdTlsProtocol(translation, schemes);
  TranslateEtcdClientTls(translation, schemes);
  TranslateEtcdPeerTls(translation, schemes);
  TranslateEtcdAuthentication(translation);
  translation.Copy("enable-grpc-gateway", "etcd-json");
  translation.Copy("cors", "etcd-cors");
  translation.Copy("host-whitelist", "etcd-hosts");
}

}  // namespace flotilla
