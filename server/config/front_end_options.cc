#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "base/address.h"
#include "server/config/assigners.h"
#include "server/config/option_topics.h"
#include "shard/directory/edits.h"

namespace flotilla {
namespace {

assigners::Assign EtcdAddresses(std::vector<EtcdAddress> EtcdConfig::* field,
                                decltype(&ParseAddress) parse) {
  return [field, parse](Config& config, const std::string& text) -> Status {
    for (const std::string& item : SplitCommaList(text)) {
      const std::size_t end = item.find("://");
      EtcdAddress& added = (config.etcd.*field).emplace_back();
      if (end != std::string::npos) added.scheme = ToLowerAscii(item.substr(0, end));
      if (end != std::string::npos && added.scheme != "http" && added.scheme != "https") {
        return Error(
            Reason::kBadRequest,
            fmt::format("`{}` is not an address: write HOST:PORT, or a URL with http or https",
                        item));
      }
      ASSIGN_OR_RETURN(added.address,
                       parse(end == std::string::npos ? item : item.substr(end + 3)));
    }
    return absl::OkStatus();
  };
}

Status AssignEtcdKeyspace(Config& config, const std::string& text) {
  config.etcd.keyspace = TrimSpace(text);
  if (config.etcd.keyspace != "default") return CheckKeyspaceName(config.etcd.keyspace);
  return Error(Reason::kBadRequest, "the keyspace `default` has no revisions: name another");
}

Status AssignEtcdName(Config& config, const std::string& text) {
  config.etcd.name = TrimSpace(text);
  if (text.size() <= 256 && std::ranges::all_of(text, absl::ascii_isprint)) return absl::OkStatus();
  return Error(Reason::kBadRequest, "a name has at most 256 printable ASCII characters");
}

Status AssignEtcdVersion(Config& config, const std::string& text) {
  config.etcd.version = TrimSpace(text);
  const std::vector<std::string> parts = absl::StrSplit(config.etcd.version, '.');
  const auto is_number = [](const std::string& part) {
    return !part.empty() && part.size() < 10 && std::ranges::all_of(part, absl::ascii_isdigit);
  };
  if (config.etcd.version.empty() || (parts.size() == 3 && std::ranges::all_of(parts, is_number))) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest, fmt::format("`{}` is not a version such as 3.5.24", text));
}

}  // namespace

std::vector<ConfigOption> EtcdTopic() {
  using assigners::Text;
  using assigners::Time;
  return {
      {"etcd-listen", "ADDRESSES", "",
       "Also serve etcd's v3 API, as gRPC and as JSON, on these addresses, separated by commas. "
       "HOST:PORT follows the node's TLS options; http://HOST:PORT and https://HOST:PORT do not.",
       EtcdAddresses(&EtcdConfig::listen, ParseListenAddress)},
      {"etcd-advertise", "ADDRESSES", "",
       "This node's addresses in etcd's member list. Defaults to the first of --etcd-listen or, if "
       "that covers all interfaces, to its port on the host of --advertise.",
       EtcdAddresses(&EtcdConfig::advertise, ParseAddress)},
      {"etcd-metrics-listen", "ADDRESSES", "",
       "Also serve etcd's /metrics and health pages, and nothing else, on these addresses. They "
       "use plaintext unless they start with https://.",
       EtcdAddresses(&EtcdConfig::metrics_listen, ParseListenAddress)},
      {"etcd-keyspace", "NAME", "etcd",
       "The keyspace that the etcd API serves. It is created on first use. Give all nodes the same "
       "name.",
       AssignEtcdKeyspace},
      {"etcd-retention", "DURATION", "1h",
       "The retention that the keyspace gets if this node creates it.",
       Time(&Config::etcd, &EtcdConfig::retention)},
      {"etcd-name", "NAME", "", "This node's name in etcd's member list. Defaults to node-ID.",
       AssignEtcdName},
      {"etcd-version", "VERSION", "",
       "The version of etcd to report, in place of the one whose API this release serves.",
       AssignEtcdVersion},
      {"etcd-json", "BOOL", "true", "Serve the API as JSON too.",
       assigners::Switch(&Config::etcd, &EtcdConfig::json)},
      {"etcd-cors", "ORIGINS", "",
       "The origins of the web pages that may use the JSON API, separated by commas, or * for all.",
       Text(&Config::etcd, &EtcdConfig::cors)},
      {"etcd-hosts", "HOSTS", "",
       "Refuse HTTP requests in plaintext that name another host than these, separated by commas.",
       Text(&Config::etcd, &EtcdConfig::hosts)},
      {"etcd-request-max", "SIZE", "1536KiB", "Maximum size of a write, from 1KiB to 32MiB.",
       assigners::Size(&Config::etcd, &EtcdConfig::request_max)},
      {"etcd-txn-ops-max", "N", "128",
       "Maximum number of operations in a transaction, up to 100000.",
       assigners::Number(&Config::etcd, &EtcdConfig::txn_operations_max)},
      {"etcd-progress-interval", "DURATION", "5s",
       "Time between the progress notifications of an idle watch that asks for them. At least "
       "100ms.",
       Time(&Config::etcd, &EtcdConfig::progress_interval)},
  };
}

}  // namespace flotilla
