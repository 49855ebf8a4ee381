// Translates etcd's URLs and its initial cluster.

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <string_view>
#include <tuple>
#include <vector>

#include "base/address.h"
#include "base/text_input.h"
#include "server/config/etcd_command_parts.h"
#include "server/net/listening_sockets.h"

namespace flotilla {
namespace {

constexpr char kEtcdListenPeers[] = "listen-peer-urls";
constexpr char kEtcdAdvertisePeers[] = "initial-advertise-peer-urls";
constexpr char kEtcdInitialCluster[] = "initial-cluster";
constexpr char kEtcdClusterState[] = "initial-cluster-state";

struct EtcdUrl {
  bool https = false;
  // Normalized by base/address.h.
  std::string address;

  std::string Text() const { return (https ? "https://" : "http://") + address; }
  // With its colon.
  std::string Port() const { return address.substr(address.rfind(':')); }
  bool IsWildcard() const { return IsWildcardAddress(address); }
  bool operator==(const EtcdUrl&) const = default;
};

using EtcdUrls = std::vector<EtcdUrl>;
using EtcdUrlsByMember = std::map<std::string, EtcdUrls>;

StatusOr<EtcdUrl> ParseEtcdUrl(std::string_view text) {
  const std::size_t separator = text.find("://");
  const std::string scheme = ToLowerAscii(text.substr(0, separator));
  if (separator == std::string_view::npos || (scheme != "http" && scheme != "https")) {
    return Error(Reason::kBadRequest,
                 fmt::format("`{}` {}: write http://HOST:PORT or https://HOST:PORT", text,
                             scheme.starts_with("unix") ? "is a Unix socket, which is not supported"
                                                        : "is not an HTTP URL"));
  }
  EtcdUrl url{.https = scheme == "https", .address = {}};
  ASSIGN_OR_RETURN(url.address, ParseListenAddress(text.substr(separator + 3)));
  return url;
}

// Returns `fallback` if the flag has no valid URL.
EtcdUrls TakeEtcdUrls(EtcdSettings& settings, const std::string& flag, EtcdUrls fallback = {}) {
  EtcdUrls urls;
  for (const std::string& item : settings.TakeList(flag)) {
    if (const StatusOr<EtcdUrl> url = ParseEtcdUrl(item); !url.ok()) {
      settings.Refuse(flag, MessageOf(url.status()));
    } else if (!std::ranges::contains(urls, *url)) {
      urls.push_back(*url);
    }
  }
  return urls.empty() ? fallback : urls;
}

std::string JoinEtcdUrls(const EtcdUrls& urls) {
  std::vector<std::string> texts;
  std::ranges::transform(urls, std::back_inserter(texts), &EtcdUrl::Text);
  return fmt::format("{}", fmt::join(texts, ","));
}

void TranslateEtcdClientUrls(EtcdTranslation& translation, EtcdSchemes& schemes) {
  EtcdSettings& settings = translation.settings;
  constexpr char kHttpOnly[] = "listen-client-http-urls";
  EtcdUrls listen = TakeEtcdUrls(settings, "listen-client-urls", {{false, "localhost:2379"}});
  EtcdUrls metrics = TakeEtcdUrls(settings, "listen-metrics-urls");
  const EtcdUrls http_only = TakeEtcdUrls(settings, kHttpOnly);
  // Without the gateway, etcd serves no keys at these URLs.
  const bool gateway = settings.Take("enable-grpc-gateway") != "false";
  std::ranges::copy(http_only, std::back_inserter(gateway ? listen : metrics));
  if (gateway && !http_only.empty()) {
    settings.Warn(kHttpOnly, "these URLs and the client URLs all serve both gRPC and HTTP");
  }
  translation.Set("etcd-listen", JoinEtcdUrls(listen), "listen-client-urls");
  if (!metrics.empty()) {
    translation.Set("etcd-metrics-listen", JoinEtcdUrls(metrics), "listen-metrics-urls");
  }

  constexpr char kAdvertise[] = "advertise-client-urls";
  EtcdUrls advertise = TakeEtcdUrls(settings, kAdvertise);
  if (std::erase_if(advertise, [](const EtcdUrl& url) { return url.IsWildcard(); }) > 0) {
    settings.Warn(kAdvertise,
                  "a URL that means all interfaces is not advertised: give the address at which "
                  "clients reach this member");
  }
  if (!advertise.empty()) translation.Set("etcd-advertise", JoinEtcdUrls(advertise), kAdvertise);

  schemes.clients_https =
      std::ranges::any_of(listen, &EtcdUrl::https) || std::ranges::any_of(metrics, &EtcdUrl::https);
  const auto plaintext = std::ranges::find(listen, false, &EtcdUrl::https);
  if (plaintext != listen.end()) schemes.plaintext_client_url = plaintext->Text();
}

// A member skips malformed entries, because for it the list only adds addresses to try.
EtcdUrlsByMember TakeEtcdInitialCluster(EtcdSettings& settings, bool is_member) {
  EtcdUrlsByMember members;
  for (const std::string& item : settings.TakeList(kEtcdInitialCluster)) {
    const std::size_t equals = item.find('=');
    const StatusOr<EtcdUrl> url =
        equals == std::string::npos
            ? Error(Reason::kBadRequest, fmt::format("`{}` has no name: write NAME=URL", item))
            : ParseEtcdUrl(item.substr(equals + 1));
    if (url.ok()) {
      members[item.substr(0, equals)].push_back(*url);
    } else if (!is_member) {
      settings.Refuse(kEtcdInitialCluster, MessageOf(url.status()));
    }
  }
  return members;
}

// A node has one port for peers. This returns the URL that best serves the advertised one.
EtcdUrl ChooseEtcdPeerListener(const EtcdUrls& listen, const EtcdUrl& advertised) {
  return *std::ranges::max_element(listen, {}, [&](const EtcdUrl& url) {
    return std::tuple(url.https == advertised.https, url == advertised,
                      url.Port() == advertised.Port(), url.IsWildcard(), !IsLoopback(url.address));
  });
}

void WarnOfUnusedEtcdPeerUrls(EtcdSettings& settings, const std::string& flag, EtcdUrls urls,
                              const EtcdUrl& used) {
  std::erase(urls, used);
  if (urls.empty()) return;
  settings.Warn(flag, fmt::format("a node has one address for peers: it uses {} and not {}",
                                  used.Text(), JoinEtcdUrls(urls)));
}

// The checks that keep a new node from starting a cluster other than the intended one.
void CheckEtcdInitialCluster(EtcdSettings& settings, const EtcdUrlsByMember& members,
                             const std::string& name, const EtcdUrl& own) {
  const auto refuse = [&](const std::string& text) { settings.Refuse(kEtcdInitialCluster, text); };
  const auto self = members.find(name);
  if (self == members.end()) {
    refuse(fmt::format("has no member `{0}`: add {0}={1}, or correct --name", name, own.Text()));
  } else if (!std::ranges::contains(self->second, own)) {
    refuse(fmt::format("gives `{}` the URL {}, but --{} is {}: make them equal", name,
                       JoinEtcdUrls(self->second), kEtcdAdvertisePeers, own.Text()));
  }
  std::map<std::string, std::string> owners;
  for (const auto& [member, urls] : members) {
    const EtcdUrl& url = urls.front();
    if (const auto [owner, added] = owners.emplace(url.address, member); !added) {
      refuse(fmt::format("`{}` and `{}` have the same address {}: give each member its own",
                         owner->second, member, url.address));
    } else if (member != name && url.https != own.https) {
      refuse(
          fmt::format("`{}` has the URL {}, and this member has {}: use one scheme for all peers",
                      member, url.Text(), own.Text()));
    }
  }
}

// Connecting to an address that means all interfaces reaches the local host.
std::string DialledEtcdAddress(const EtcdUrl& url) {
  return url.IsWildcard() ? "127.0.0.1" + url.Port() : url.address;
}

void TranslateEtcdBootstrap(EtcdTranslation& translation, const EtcdUrlsByMember& members,
                            const std::string& name, const EtcdUrl& own, bool is_member) {
  EtcdSettings& settings = translation.settings;
  std::vector<std::string> join;
  for (const auto& [member, urls] : members) {
    if (member != name) join.push_back(DialledEtcdAddress(urls.front()));
  }
  if (!join.empty()) {
    translation.Set("join", fmt::format("{}", fmt::join(join, ",")), kEtcdInitialCluster);
  }
  translation.SetDefault("admit-unannounced", "false");
  const std::string state = settings.Take(kEtcdClusterState).value_or("new");
  if (state != "new" && state != "existing") {
    return settings.Refuse(kEtcdClusterState,
                           fmt::format("`{}` is neither new nor existing", state));
  }
  if (is_member) return;
  if (!members.empty()) CheckEtcdInitialCluster(settings, members, name, own);
  if (state == "new") {
    return translation.Set("bootstrap-expect", std::to_string(join.size() + 1),
                           kEtcdInitialCluster);
  }
  translation.Set("bootstrap-expect", "0", kEtcdClusterState);
  if (join.empty()) {
    settings.Refuse(kEtcdClusterState,
                    "is existing, but the data directory holds no Flotilla member and "
                    "--initial-cluster names no other one: list the members of the cluster to "
                    "join, or correct --data-dir");
  }
}

// Returns whether peers use TLS.
bool TranslateEtcdPeerUrls(EtcdTranslation& translation, const std::string& name, bool is_member) {
  EtcdSettings& settings = translation.settings;
  const std::size_t mistakes_before = settings.mistakes().size();
  const EtcdUrls listen = TakeEtcdUrls(settings, kEtcdListenPeers, {{false, "localhost:2380"}});
  const EtcdUrlsByMember members = TakeEtcdInitialCluster(settings, is_member);
  const EtcdUrls listed = members.contains(name) ? members.at(name) : EtcdUrls();
  const EtcdUrls advertised = TakeEtcdUrls(settings, kEtcdAdvertisePeers, listed);
  if (settings.mistakes().size() > mistakes_before) {
    settings.Take(kEtcdClusterState);
    return listen.front().https;
  }

  // The other members connect to the first URL that the initial cluster has for this one.
  EtcdUrl own = advertised.empty() ? listen.front() : advertised.front();
  if (const auto first = std::ranges::find_first_of(listed, advertised); first != listed.end()) {
    own = *first;
  }
  const EtcdUrl listener = ChooseEtcdPeerListener(listen, own);
  if (listener.https != own.https) {
    settings.Refuse(kEtcdListenPeers, fmt::format("has no URL with the scheme of the advertised "
                                                  "{}: use one scheme for both",
                                                  own.Text()));
  }
  WarnOfUnusedEtcdPeerUrls(settings, kEtcdListenPeers, listen, listener);
  WarnOfUnusedEtcdPeerUrls(settings, kEtcdAdvertisePeers, advertised, own);

  // For `:PORT` without an advertised address, kvd advertises the host name.
  const bool guess = advertised.empty() && listener.IsWildcard();
  translation.Set("listen", guess ? listener.Port() : listener.address, kEtcdListenPeers);
  if (!advertised.empty()) {
    translation.Set("advertise", DialledEtcdAddress(own), kEtcdAdvertisePeers);
    if (own.IsWildcard()) {
      settings.Warn(kEtcdAdvertisePeers,
                    fmt::format("{} means all interfaces, so this member advertises {}, which "
                                "other machines cannot reach",
                                own.Text(), DialledEtcdAddress(own)));
    }
  }
  TranslateEtcdBootstrap(translation, members, name, own, is_member);
  return listener.https;
}

}  // namespace

EtcdSchemes TranslateEtcdUrls(EtcdTranslation& translation, const std::string& name,
                              bool is_member) {
  EtcdSchemes schemes;
  TranslateEtcdClientUrls(translation, schemes);
  schemes.peers_https = TranslateEtcdPeerUrls(translation, name, is_member);
  return schemes;
}

}  // namespace flotilla
