#include "server/config/config_options.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <filesystem>
#include <utility>

#include "base/address.h"
#include "base/text_input.h"
#include "server/config/assigners.h"
#include "server/config/option_topics.h"

namespace flotilla {
namespace {

using assigners::Assign;
using assigners::Choice;
using assigners::Keyword;
using assigners::Number;
using assigners::Size;
using assigners::SizeOrAuto;
using assigners::Switch;
using assigners::Text;
using assigners::Time;

Assign ListenAddress(std::string Config::* field) {
  return [field](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(config.*field, ParseListenAddress(text));
    return absl::OkStatus();
  };
}

Status AssignAdvertise(Config& config, const std::string& text) {
  if (TrimSpace(text).empty()) return absl::OkStatus();
  if (OmitsHost(text)) {
    return Error(
        Reason::kBadRequest,
        fmt::format(
            "`{}` has no host: write HOST:PORT, the address at which others reach this node",
            text));
  }
  ASSIGN_OR_RETURN(config.advertise, ParseAddress(text));
  return absl::OkStatus();
}

Status AssignJoin(Config& config, const std::string& text) {
  config.join.clear();
  std::vector<std::string> mistakes;
  for (const std::string& item : SplitAddressList(text)) {
    if (const StatusOr<std::string> address = ParseAddress(item); address.ok()) {
      config.join.push_back(*address);
    } else {
      mistakes.emplace_back(MessageOf(address.status()));
    }
  }
  if (mistakes.empty()) return absl::OkStatus();
  return Error(Reason::kBadRequest, fmt::format("{}", fmt::join(mistakes, "; ")));
}

Status AssignLabels(Config& config, const std::string& text) {
  config.labels.clear();
  for (const std::string& part : SplitCommaList(text)) {
    const std::size_t equals = part.find('=');
    if (equals == 0 || equals == std::string::npos || equals + 1 == part.size()) {
      return Error(Reason::kBadRequest,
                   fmt::format("`{}` is not a label: write NAME=VALUE, such as zone=a", part));
    }
    const std::string_view name = TrimSpace(std::string_view(part).substr(0, equals));
    if (!config.labels.emplace(name, TrimSpace(std::string_view(part).substr(equals + 1))).second) {
      return Error(Reason::kBadRequest, fmt::format("the label `{}` is given twice", name));
    }
  }
  return absl::OkStatus();
}

Status AssignLevel(Config& config, const std::string& text) {
  const std::string word = Keyword(text) == "warn" ? "warning" : Keyword(text);
  for (const char* level : {"trace", "debug", "info", "warning", "error", "critical", "off"}) {
    if (word == level) {
      config.log.level = word;
      return absl::OkStatus();
    }
  }
  return Error(
      Reason::kBadRequest,
      fmt::format(
          "`{}` is not a log level: use trace, debug, info, warning, error, critical or off",
          text));
}

Status AssignFormat(Config& config, const std::string& text) {
  const std::string word = Keyword(text);
  if (word != "text" && word != "json") {
    return Error(Reason::kBadRequest, fmt::format("`{}` is neither text nor json", text));
  }
  config.log.format = word == "json" ? LogFormat::kJson : LogFormat::kText;
  return absl::OkStatus();
}

// Looks without making it: the file, or what there is of the directories above it, must be
// writable.
Status CheckLogPath(const std::string& text) {
  if (text.empty()) return absl::OkStatus();
  std::error_code ignored;
  std::filesystem::path there = text;
  while (!there.empty() && !std::filesystem::exists(there, ignored)) there = there.parent_path();
  const bool found = there == text;
  if (there.empty()) there = ".";
  if (found != std::filesystem::is_directory(there, ignored) && access(there.c_str(), W_OK) == 0) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest,
               fmt::format("`{}` is not a file that uid {} can write: choose another path, or make "
                           "the file and its directory writable by that user",
                           text, geteuid()));
}

template <class... Members>
Assign LogPath(Members... path) {
  return [path...](Config& config, const std::string& text) {
    assigners::FieldOf(config, path...) = text;
    return CheckLogPath(text);
  };
}

Status AssignHttpListen(Config& config, const std::string& text) {
  config.http_listen.clear();
  return Keyword(text) == "off" ? Status() : ListenAddress(&Config::http_listen)(config, text);
}

std::vector<ConfigOption> NodeTopic() {
  return {
      {"data-dir", "PATH", "flotilla-data",
       "Directory for the node's write-ahead log (WAL) and data. It is created if it does not "
       "exist.",
       Text(&Config::data_dir)},
      {"listen", "HOST:PORT", "127.0.0.1:7101",
       "Address to listen on for gRPC, from clients and from other nodes.",
       ListenAddress(&Config::listen)},
      {"http-listen", "HOST:PORT", "127.0.0.1:7201",
       "Address to serve the web console, /healthz, /readyz and /metrics on, or off.",
       AssignHttpListen},
      {"advertise", "HOST:PORT", "",
       "Address at which clients and other nodes reach this node. Defaults to --listen, so set it "
       "if that covers all interfaces.",
       AssignAdvertise},
  };
}

std::vector<ConfigOption> ConsoleTopic() {
  return {
      {"console", "BOOL", "true",
       "Serve the web console at --http-listen. While authentication is off, it shows the names of "
       "keys to anyone who reaches that address.",
       Switch(&Config::diagnostics, &DiagnosticsConfig::console)},
      {"console-values", "BOOL", "false",
       "Show values in the console even while authentication is off.",
       Switch(&Config::diagnostics, &DiagnosticsConfig::console_values)},
  };
}

std::vector<ConfigOption> AccessTopic() {
  return {
      {"audit-log", "PATH", "",
       "Append logins, denials and administrative changes to this file, as JSON lines. SIGHUP "
       "reopens it. Without it, a node with TLS writes them to its log.",
       LogPath(&Config::access, &AccessConfig::audit_log)},
      {"backup-key-file", "PATH", "",
       "The key for S3 backups and restores that are run with `kvctl --key-file`. It is read at "
       "the start.",
       Text(&Config::access, &AccessConfig::backup_key_file)},
      {"token-lifetime", "DURATION", "1h",
       "How long the token of a login is valid; in the etcd API, after its last use. From 1s to "
       "30 days.",
       Time(&Config::access, &AccessConfig::token_lifetime)},
      {"auth-rules", "RULES", "strict",
       "strict, or etcd for etcd's weaker rules: authentication works without TLS, any client of "
       "the etcd API may manage users while it is off even where TLS is required, and their leases "
       "are open to users with rights on all their keys. Set it alike on all nodes.",
       Choice<bool>({{"strict", false}, {"etcd", true}}, "a set of rules: use strict or etcd",
                    &Config::access, &AccessConfig::etcd_rules)},
      {"bcrypt-cost", "N", "10",
       "The cost of new password hashes with --auth-rules etcd, from 4 to 15. Each step doubles "
       "the "
       "time.",
       Number(&Config::access, &AccessConfig::bcrypt_cost)},
      {"auth-default", "STATE", "off",
       "on turns authentication on, from the first start and for good, in a cluster whose users, "
       "roles and authentication have never been changed. Only the certificate of root is admitted "
       "until there are other users. Set it alike on all nodes.",
       Choice<bool>({{"off", false}, {"on", true}}, "a state: use on or off", &Config::access,
                    &AccessConfig::on_by_default)},
      {"auth-staleness", "DURATION", "1s",
       "With authentication on, refuse reads and writes if the users and roles on this node may be "
       "older than this. At least 500ms, or 0 for no bound.",
       Time(&Config::access, &AccessConfig::staleness)},
      {"user-requests-per-second", "N", "0",
       "Maximum request rate of a user on this node, unless `kvctl user limit` sets another. 0 "
       "means no limit.",
       Number(&Config::access, &AccessConfig::requests_per_second)},
      {"user-streams", "N", "1000",
       "Maximum number of open streams of a user on this node. 0 means no limit.",
       Number(&Config::access, &AccessConfig::streams)},
      {"user-transactions", "N", "10000",
       "Maximum number of open transactions of a user on this node. 0 means no limit.",
       Number(&Config::access, &AccessConfig::transactions)},
      {"unauthenticated-connections", "N", "1024",
       "With authentication on, the maximum number of connections that have not shown credentials. "
       "Beyond it, old ones are closed. 0 means no limit.",
       Number(&Config::access, &AccessConfig::unauthenticated_connections)},
  };
}

std::vector<ConfigOption> MembershipTopic() {
  return {
      {"join", "ADDRESS,...", "",
       "Addresses of nodes to bootstrap a cluster with, or of members of the cluster to join. The "
       "list may include this node.",
       AssignJoin},
      {"bootstrap-expect", "N", "0",
       "Bootstrap a new cluster once this many new nodes have found each other. 0 only joins an "
       "existing cluster. Ignored once the node is a member.",
       Number(&Config::bootstrap_expect)},
      {"promote-joined", "BOOL", "true",
       "After joining, become a voter once caught up. With false, the node joins as a learner.",
       Switch(&Config::promote_joined)},
      {"admit-unannounced", "BOOL", "true",
       "Let any new node join through this one. With false, `etcdctl member add` or `kvctl member "
       "add` must name it first. Set it alike on all nodes.",
       Switch(&Config::access, &AccessConfig::admit_unannounced)},
      {"fork-cluster", "NAME", "",
       "Turn this copy of a data directory into a node of a separate cluster. Give every copy the "
       "same name. This cannot be undone.",
       Text(&Config::fork_cluster)},
  };
}

std::vector<ConfigOption> PlacementTopic() {
  return {
      {"labels", "NAME=VALUE,...", "",
       "Labels of this node for the placement rules of keyspaces, such as zone=a.", AssignLabels},
      {"weight", "N", "100",
       "This node's share of the replicas, relative to other nodes: 20 to 1000, or 0 for none.",
       Number(&Config::weight)},
      {"balance", "BOOL", "true",
       "Move replicas and leaders, and split and merge shards, automatically. This and the next "
       "three options apply while the node leads the directory, so set them alike on all nodes.",
       Switch(&Config::placement, &PlacementConfig::balance)},
      {"replace-after", "DURATION", "5m",
       "Move the replicas and the vote of a node to other nodes once it has been down for this "
       "long. At least 10s.",
       Time(&Config::placement, &PlacementConfig::replace_after)},
      {"split-size", "SIZE", "1GiB", "Split a shard that is larger than this. At least 1MiB.",
       Size(&Config::placement, &PlacementConfig::split_size)},
      {"split-load", "N", "200000",
       "Split a shard that serves more requests per second than this. At least 100.",
       Number(&Config::placement, &PlacementConfig::split_load)},
  };
}

std::vector<ConfigOption> LoggingTopic() {
  return {
      {"log-level", "LEVEL", "info",
       "Lowest severity to log: trace, debug, info, warning, error, critical or off.", AssignLevel},
      {"log-format", "FORMAT", "text", "Format of log lines: text or json.", AssignFormat},
      {"log-file", "PATH", "",
       "Append the log to this file instead of standard error. SIGHUP reopens it.",
       LogPath(&Config::log, &LoggingConfig::file)},
  };
}

std::vector<ConfigOption> TimingTopic() {
  return {
      {"request-timeout", "DURATION", "10s",
       "Timeout for requests that have no deadline of their own.", Time(&Config::request_timeout)},
      {"election-timeout", "DURATION", "150ms",
       "A follower starts an election after one to two times this long without a leader. The "
       "measured round trip between the nodes is added to it. At least "
       "15ms, and at least twice --heartbeat-interval.",
       Time(&Config::election_timeout)},
      {"heartbeat-interval", "DURATION", "50ms",
       "Time between a leader's heartbeats. At least 1ms.", Time(&Config::heartbeat_interval)},
      {"quiesce-after", "DURATION", "3s",
       "Stop the heartbeats of a Raft group that has been idle for this long. 0 never stops them.",
       Time(&Config::quiesce_after)},
      {"direct-peers", "BOOL", "true",
       "Send messages to other nodes over a second connection to their gRPC port, with less "
       "overhead than gRPC. Where that fails, as through an HTTP/2 proxy, gRPC is used.",
       Switch(&Config::direct_peers)},
      {"leases", "BOOL", "false",
       "Serve linearizable reads under a leader lease, without a round trip to a quorum. Safe only "
       "if clock rates differ by less than 10%.",
       Switch(&Config::leases)},
      {"slow-disk-after", "DURATION", "1s",
       "If a WAL write takes longer than this, report the node as unhealthy and transfer "
       "leadership to faster nodes. If most nodes are slow together, they stay healthy ten times "
       "as long.",
       Time(&Config::slow_disk_after)},
      {"shutdown-grace", "DURATION", "3s",
       "Maximum time to transfer leadership and finish commits when stopping.",
       Time(&Config::shutdown_grace)},
  };
}

std::vector<ConfigOption> StorageTopic() {
  return {
      {"memory", "SIZE", "auto",
       "Memory for caches, requests, responses and watches together. At least 256MiB. auto is what "
       "the host or the control group allows.",
       SizeOrAuto(&Config::storage, &StorageConfig::memory)},
      {"block-cache", "SIZE", "0",
       "Size of the block and row cache that all replicas share. 0 uses 1/8 of memory, or up to "
       "1/4 on a small machine.",
       Size(&Config::storage, &StorageConfig::block_cache)},
      {"direct-reads", "BOOL", "false",
       "Read tables without the kernel's page cache. Then give --block-cache about two thirds of "
       "the memory.",
       Switch(&Config::storage, &StorageConfig::direct_reads)},
      {"write-buffer", "SIZE", "auto",
       "Maximum total size of the memtables of all replicas. auto or 0 is 64MiB for each thread "
       "and at least 256MiB, as far as memory allows.",
       SizeOrAuto(&Config::storage, &StorageConfig::write_buffer)},
      {"memtable", "SIZE", "32MiB",
       "Size of one memtable. The default is capped at 1/32 of memory.",
       Size(&Config::storage, &StorageConfig::memtable)},
      {"wal-segment", "SIZE", "64MiB",
       "Size of one WAL file: a multiple of 4KiB, from 1MiB to 1GiB.",
       Size(&Config::storage, &StorageConfig::wal_segment)},
      {"wal-cache", "SIZE", "64MiB",
       "Memory for the most recent WAL entries. The default is capped at 1/32 of memory.",
       Size(&Config::storage, &StorageConfig::wal_cache)},
      {"wal-max", "SIZE", "1GiB",
       "Soft limit on the size of the WAL. Above it, the groups with the oldest entries truncate "
       "their Raft logs.",
       Size(&Config::storage, &StorageConfig::wal_max)},
      {"compact-after", "SIZE", "128MiB",
       "Truncate a group's Raft log when it grows beyond this size.",
       Size(&Config::storage, &StorageConfig::compact_after)},
      {"compaction-rate", "SIZE", "auto",
       "Maximum total rate of flushes and compactions, in bytes per second. At least 1MiB, or 0 "
       "for no limit. auto is 64MiB for each thread and at least 256MiB.",
       SizeOrAuto(&Config::storage, &StorageConfig::compaction_rate)},
      {"snapshot-rate", "SIZE", "32MiB",
       "Maximum total rate of outgoing snapshots, in bytes per second. At least 1MiB.",
       Size(&Config::storage, &StorageConfig::snapshot_rate)},
  };
}

std::vector<ConfigOption> VacuumTopic() {
  return {
      {"vacuum", "BOOL", "true",
       "Remove old MVCC versions automatically. With false, only `kvctl vacuum run` and ordinary "
       "compactions remove them.",
       Switch(&Config::vacuum, &VacuumConfig::automatic)},
      {"vacuum-threshold", "N", "10000",
       "Vacuum a group when its collectable versions reach this number plus --vacuum-percent of "
       "its live versions.",
       Number(&Config::vacuum, &VacuumConfig::threshold)},
      {"vacuum-percent", "N", "20",
       "Percentage of a group's live versions that is added to --vacuum-threshold.",
       Number(&Config::vacuum, &VacuumConfig::percent)},
      {"vacuum-age", "DURATION", "1h",
       "Also vacuum a group that has collectable versions and was not vacuumed for this long. At "
       "least 1s.",
       Time(&Config::vacuum, &VacuumConfig::age)},
      {"vacuum-hold", "DURATION", "5m",
       "How long an open transaction can keep old versions beyond the retention of their keyspace. "
       "After that its reads fail.",
       Time(&Config::vacuum, &VacuumConfig::hold)},
  };
}

std::vector<ConfigOption> VerifyTopic() {
  return {
      {"verify-interval", "DURATION", "24h",
       "How often the replicas of each shard that this node leads are compared, as by `kvctl "
       "verify`. At least 1s, or 0 to turn the automatic check off.",
       Time(&Config::verify, &VerifyConfig::interval)},
      {"verify-rate", "SIZE", "8MiB",
       "Maximum bytes per second that a replica reads for an automatic check. At least 1MiB.",
       Size(&Config::verify, &VerifyConfig::rate)},
  };
}

std::vector<ConfigOption> LimitsTopic() {
  return {
      {"disk-reserve", "SIZE", "256MiB",
       "Disk space to keep free. Below it, the node transfers leadership, or refuses writes with "
       "DISK_FULL. 0 disables the reserve.",
       Size(&Config::storage, &StorageConfig::disk_reserve)},
      {"threads", "N", "0",
       "Number of worker threads. The threads for flushes, compactions and disk reads follow it. 0 "
       "uses one for each available CPU.",
       Number(&Config::threads)},
      {"requests-max", "N", "100000",
       "Maximum number of requests in flight. Further requests fail with OVERLOADED.",
       Number(&Config::requests_max)},
  };
}

}  // namespace

bool ConfigOption::IsList() const { return kind.ends_with("..."); }

std::vector<ConfigOption> ConfigOptions() {
  std::vector<ConfigOption> all;
  const auto add = [&all](const char* topic, std::vector<ConfigOption> options) {
    for (ConfigOption& option : options) all.emplace_back(std::move(option)).topic = topic;
  };
  add("Node", NodeTopic());
  add("Cluster membership", MembershipTopic());
  add("TLS", TlsTopic());
  add("Users and audit", AccessTopic());
  add("Web console", ConsoleTopic());
  add("etcd API", EtcdTopic());
  add("Placement and sharding", PlacementTopic());
  add("Logging", LoggingTopic());
  add("Raft and timeouts", TimingTopic());
  add("Storage", StorageTopic());
  add("Vacuum", VacuumTopic());
  add("Comparison of replicas", VerifyTopic());
  add("Resource limits", LimitsTopic());
  return all;
}

std::string ConfigOption::FileKey() const {
  std::string key = name;
  std::replace(key.begin(), key.end(), '-', '_');
  return key;
}

std::string ConfigOption::Variable() const {
  std::string upper = "FLOTILLA_" + FileKey();
  for (char& c : upper) c = static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  return upper;
}

}  // namespace flotilla
