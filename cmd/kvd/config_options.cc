#include "cmd/kvd/config_options.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <filesystem>

#include "base/address.h"
#include "base/text_input.h"
#include "base/units.h"

namespace flotilla {
namespace {

using Assign = std::function<Status(Config&, const std::string&)>;

std::string Keyword(const std::string& text) { return ToLowerAscii(TrimSpace(text)); }

Assign Text(std::string Config::* field) {
  return [field](Config& config, const std::string& text) {
    config.*field = text;
    return absl::OkStatus();
  };
}

Assign Size(std::uint64_t Config::* field) {
  return [field](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(config.*field, ParseSize(text));
    return absl::OkStatus();
  };
}

Assign Time(Duration Config::* field) {
  return [field](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(config.*field, ParseDuration(text));
    return absl::OkStatus();
  };
}

Assign Number(std::uint32_t Config::* field) {
  return [field](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(const std::uint64_t number, ParseUnsigned(text));
    if (number > UINT32_MAX) {
      return Error(
          Reason::kBadRequest,
          fmt::format("`{}` is too large: write a whole number up to {}", text, UINT32_MAX));
    }
    config.*field = static_cast<std::uint32_t>(number);
    return absl::OkStatus();
  };
}

Assign Switch(bool Config::* field) {
  return [field](Config& config, const std::string& text) -> Status {
    const std::string word = Keyword(text);
    const bool on = word == "true" || word == "yes" || word == "on" || word == "1";
    if (!on && word != "false" && word != "no" && word != "off" && word != "0") {
      return Error(Reason::kBadRequest, fmt::format("`{}` is neither true nor false", text));
    }
    config.*field = on;
    return absl::OkStatus();
  };
}

Assign ListenAddress(std::string Config::* field) {
  return [field](Config& config, const std::string& text) -> Status {
    ASSIGN_OR_RETURN(config.*field, ParseListenAddress(text));
    return absl::OkStatus();
  };
}

Status AssignAdvertise(Config& config, const std::string& text) {
  if (TrimSpace(text).empty()) return absl::OkStatus();
  if (OmitsHost(text)) {
    return Error(Reason::kBadRequest,
                 fmt::format("`{}` has no host: write HOST:PORT, as others reach this node", text));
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
                   fmt::format("`{}` is no label: write NAME=VALUE, such as zone=a", part));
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
      config.log_level = word;
      return absl::OkStatus();
    }
  }
  return Error(
      Reason::kBadRequest,
      fmt::format("`{}` is not a level: trace, debug, info, warning, error, critical, off", text));
}

Status AssignFormat(Config& config, const std::string& text) {
  const std::string word = Keyword(text);
  if (word != "text" && word != "json") {
    return Error(Reason::kBadRequest, fmt::format("`{}` is neither text nor json", text));
  }
  config.log_format = word == "json" ? LogFormat::kJson : LogFormat::kText;
  return absl::OkStatus();
}

// Looks without making it: the file, or what there is of the directories above it, must be
// writable.
Status AssignLogFile(Config& config, const std::string& text) {
  config.log_file = text;
  if (text.empty()) return absl::OkStatus();
  std::error_code ignored;
  std::filesystem::path there = text;
  while (!there.empty() && !std::filesystem::exists(there, ignored)) there = there.parent_path();
  const bool found = there == text;
  if (there.empty()) there = ".";
  if (found != std::filesystem::is_directory(there, ignored) && access(there.c_str(), W_OK) == 0) {
    return absl::OkStatus();
  }
  return Error(
      Reason::kBadRequest,
      fmt::format("`{}` is no file that uid {} can write: name another, or give it and its "
                  "directory to that user",
                  text, geteuid()));
}

}  // namespace

bool ConfigOption::IsList() const { return kind.ends_with("..."); }

std::vector<ConfigOption> ConfigOptions() {
  return {
      {"data-dir", "PATH", "flotilla-data", "where the node keeps everything",
       Text(&Config::data_dir)},
      {"listen", "HOST:PORT", "127.0.0.1:7101", "gRPC, for clients and peers",
       ListenAddress(&Config::listen)},
      {"http-listen", "HOST:PORT", "127.0.0.1:7201", "HTTP: /healthz, /readyz, /metrics",
       ListenAddress(&Config::http_listen)},
      {"advertise", "HOST:PORT", "", "what others dial; --listen when not given", AssignAdvertise},
      {"join", "ADDRESS,...", "", "nodes to ask when the data directory is new", AssignJoin},
      {"bootstrap-expect", "N", "0",
       "found a cluster once N new nodes have met; 0: only join an existing one",
       Number(&Config::bootstrap_expect)},
      {"promote-joined", "BOOL", "true", "become a voter once caught up after joining",
       Switch(&Config::promote_joined)},
      {"fork-cluster", "NAME", "",
       "Turn this copy of a data directory into a node of a separate cluster. Give every copy the "
       "same name.",
       Text(&Config::fork_cluster)},
      {"labels", "NAME=VALUE,...", "", "what keyspaces place replicas by, such as zone=a",
       AssignLabels},
      {"weight", "N", "100", "this node's share of the replicas, relative to others; 0: none",
       Number(&Config::weight)},
      {"balance", "BOOL", "true",
       "as the directory's leader: place replicas and leaders, split and merge shards",
       Switch(&Config::balance)},
      {"replace-after", "DURATION", "5m",
       "a node away for so long loses its replicas and its vote to others",
       Time(&Config::replace_after)},
      {"split-size", "SIZE", "1GiB", "a shard that is larger is split", Size(&Config::split_size)},
      {"split-load", "N", "200000", "a shard with more requests a second is split",
       Number(&Config::split_load)},
      {"log-level", "LEVEL", "info", "trace, debug, info, warning, error, critical, off",
       AssignLevel},
      {"log-format", "FORMAT", "text", "text or json", AssignFormat},
      {"log-file", "PATH", "", "standard error when not given; SIGHUP opens it anew",
       AssignLogFile},
      {"request-timeout", "DURATION", "10s", "of requests that carry no deadline",
       Time(&Config::request_timeout)},
      {"election-timeout", "DURATION", "150ms",
       "a follower campaigns after one to two of these without a leader",
       Time(&Config::election_timeout)},
      {"heartbeat-interval", "DURATION", "50ms", "of a leader", Time(&Config::heartbeat_interval)},
      {"quiesce-after", "DURATION", "3s", "an idle group falls silent after this; 0: never",
       Time(&Config::quiesce_after)},
      {"leases", "BOOL", "false",
       "linearizable reads under a leader lease; assumes clocks that drift by under 10 %",
       Switch(&Config::leases)},
      {"slow-disk-after", "DURATION", "1s",
       "a log write that takes longer makes the node give its leaderships away",
       Time(&Config::slow_disk_after)},
      {"shutdown-grace", "DURATION", "3s",
       "Time to hand leaderships over and finish commits when stopping.",
       Time(&Config::shutdown_grace)},
      {"block-cache", "SIZE", "0",
       "cache of blocks and rows, over all groups; 0: an eighth of memory",
       Size(&Config::block_cache)},
      {"write-buffer", "SIZE", "256MiB", "memtables, over all groups", Size(&Config::write_buffer)},
      {"memtable", "SIZE", "32MiB", "one memtable", Size(&Config::memtable)},
      {"wal-segment", "SIZE", "64MiB", "one file of the log", Size(&Config::wal_segment)},
      {"wal-cache", "SIZE", "64MiB", "newest log entries kept in memory", Size(&Config::wal_cache)},
      {"wal-max", "SIZE", "1GiB", "log of all groups past which they are made to let go of it",
       Size(&Config::wal_max)},
      {"compact-after", "SIZE", "128MiB", "log of a group after which its prefix is let go",
       Size(&Config::compact_after)},
      {"compaction-rate", "SIZE", "256MiB",
       "a second, of all flushes and compactions together; 0: no bound",
       Size(&Config::compaction_rate)},
      {"snapshot-rate", "SIZE", "32MiB", "a second, of all snapshots that the node sends together",
       Size(&Config::snapshot_rate)},
      {"vacuum", "BOOL", "true",
       "drop old versions by itself, where there are enough; without it by `kvctl vacuum run`",
       Switch(&Config::vacuum)},
      {"vacuum-threshold", "N", "10000",
       "a group is vacuumed when so many versions may go, and the share of the next",
       Number(&Config::vacuum_threshold)},
      {"vacuum-percent", "N", "20", "of its live versions", Number(&Config::vacuum_percent)},
      {"vacuum-age", "DURATION", "1h", "or when anything may go and nothing has for so long",
       Time(&Config::vacuum_age)},
      {"vacuum-hold", "DURATION", "5m",
       "a transaction keeps the versions that it reads for so long beyond their retention",
       Time(&Config::vacuum_hold)},
      {"disk-reserve", "SIZE", "256MiB",
       "while the disk has less space free, other nodes lead, or writes are refused; 0: no reserve",
       Size(&Config::disk_reserve)},
      {"threads", "N", "0", "of the executor; 0: one per core", Number(&Config::threads)},
      {"requests-max", "N", "100000", "open requests; beyond it OVERLOADED",
       Number(&Config::requests_max)},
  };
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
