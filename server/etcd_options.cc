#include "server/etcd_options.h"

#include <fmt/format.h>

#include "base/address.h"
#include "base/text_input.h"
#include "server/net/listening_sockets.h"

namespace flotilla {
namespace {

using EtcdTls = etcd::Endpoint::Tls;

EtcdTls TlsOfEtcdAddress(const EtcdAddress& address, const TlsConfig& tls) {
  if (address.scheme == "http" || !tls.enabled()) return EtcdTls::kNever;
  const bool required = address.scheme == "https" || tls.mode == TlsMode::kRequire;
  return required ? EtcdTls::kRequired : EtcdTls::kOptional;
}

}  // namespace

std::vector<std::string> EtcdClientUrls(const Config& config) {
  const EtcdAddress& first = config.etcd.listen.front();
  std::vector<EtcdAddress> addresses = config.etcd.advertise;
  if (addresses.empty()) addresses.push_back(first);
  const bool tls = config.tls.enabled() && config.tls.mode != TlsMode::kAllow;
  std::vector<std::string> urls;
  for (auto& [address, scheme] : addresses) {
    if (IsWildcardAddress(address)) {
      address.replace(0, address.rfind(':'), config.advertise, 0, config.advertise.rfind(':'));
    }
    if (scheme.empty()) scheme = !first.scheme.empty() ? first.scheme : tls ? "https" : "http";
    urls.push_back(fmt::format("{}://{}", scheme, address));
  }
  return urls;
}

etcd::Endpoint::Options ToEtcdOptions(const Config& config, spdlog::logger& logger) {
  const EtcdConfig& given = config.etcd;
  etcd::Endpoint::Options options;
  for (const EtcdAddress& one : given.listen) {
    const EtcdTls tls = TlsOfEtcdAddress(one, config.tls);
    options.addresses.push_back({one.address, tls});
    if (tls == EtcdTls::kRequired) continue;
    if (config.tls.requires_certificate) {
      logger.warn("{} serves the etcd API in plaintext, so its clients need no certificate",
                  one.address);
    } else if (!IsLoopback(one.address)) {
      logger.warn("{} serves the etcd API to other machines in plaintext{}; see --tls-dir",
                  one.address, config.access.etcd_rules ? "" : " and without authentication");
    }
  }
  for (const EtcdAddress& one : given.metrics_listen) {
    options.addresses.push_back({one.address,
                                 one.scheme == "https" ? EtcdTls::kRequired : EtcdTls::kNever,
                                 /*probes_only=*/true});
  }
  options.gateway = {.serves_api = given.json,
                     .origins = SplitCommaList(given.cors),
                     .hosts = SplitCommaList(given.hosts)};
  options.frontend.keyspace = given.keyspace;
  options.frontend.timeout = config.request_timeout;
  options.frontend.calls_max = config.requests_max;
  etcd::Settings& settings = options.frontend.settings;
  if (!given.version.empty()) settings.version = given.version;
  settings.limits = {.write_bytes = given.request_max,
                     .txn_operations = static_cast<int>(given.txn_operations_max)};
  settings.retention = given.retention;
  settings.progress_interval = given.progress_interval;
  settings.scratch_directory = config.data_dir;
  settings.node_names =
      config.tls.enabled() || config.tls.has_peer_files() ? config.tls.node_name : "";
  const bool peers_use_tls = config.tls.required() || config.tls.mode == TlsMode::kPrefer;
  settings.member = {.name = given.name,
                     .address = config.advertise,
                     .peer_url = (peers_use_tls ? "https://" : "http://") + config.advertise,
                     .client_urls = EtcdClientUrls(config)};
  return options;
}

}  // namespace flotilla
