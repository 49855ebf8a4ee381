#include "server/config/config.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <toml++/toml.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <climits>
#include <filesystem>
#include <fstream>
#include <initializer_list>
#include <optional>
#include <set>

#include "base/address.h"
#include "base/arguments.h"
#include "base/text_input.h"
#include "base/units.h"
#include "node/auth/bcrypt_costs.h"
#include "server/config/config_help.h"
#include "server/config/config_options.h"
#include "server/config/node_certificates.h"
#include "server/config/start_checks.h"

namespace flotilla {
namespace {

std::string Suggestion(const std::string& name, const std::vector<std::string>& known) {
  const auto best = std::min_element(known.begin(), known.end(), [&](const auto& a, const auto& b) {
    return EditDistance(name, a) < EditDistance(name, b);
  });
  if (best == known.end() || EditDistance(name, *best) > 3) return "";
  return fmt::format("; did you mean `{}`?", *best);
}

// As TOML writes it between quotes.
std::string Escaped(const std::string& text) {
  std::string out;
  for (const char c : text) {
    if (static_cast<unsigned char>(c) < 0x20 || c == 0x7f) {
      out += fmt::format("\\u{:04x}", static_cast<int>(c));
      continue;
    }
    if (c == '"' || c == '\\') out.push_back('\\');
    out.push_back(c);
  }
  return out;
}

// Advice for the syntax errors that people make most often in a TOML file; empty if none fits.
std::string_view SyntaxAdvice(std::string_view description, std::string_view line) {
  if (description.find("cannot redefine") != std::string_view::npos) {
    return "; it is set twice: delete one of the two lines";
  }
  if (line.find("\u00a0") != std::string_view::npos) return "; the line has a no-break space";
  line = TrimSpace(line);
  const std::size_t equals = line.find('=');
  if (line.starts_with('#') || line.starts_with('[')) return "";
  if (equals == std::string_view::npos) return "; write `name = value`, or `#` before a comment";
  const std::string_view value = TrimSpace(line.substr(equals + 1));
  if (value.starts_with('"') && value.find('\\') != std::string_view::npos) {
    return "; put a value that has backslashes in '...'";
  }
  if (value.starts_with('"') || value.starts_with('\'') || value.starts_with('[')) return "";
  return "; put the value in straight quotes, as in request_timeout = \"10s\"";
}

// Empty if the system has none.
std::string HostName() {
  char name[HOST_NAME_MAX + 1] = {};
  return gethostname(name, HOST_NAME_MAX) == 0 ? name : "";
}

struct Value {
  std::string text;
  std::string source;
};

class Loader {
 public:
  Loader() : options_(ConfigOptions()) {
    for (const ConfigOption& option : options_) values_[option.name] = {option.fallback, "default"};
  }

  const std::vector<ConfigOption>& options() const { return options_; }
  std::vector<std::string>& mistakes() { return mistakes_; }

  void ReadFile(const std::string& path) {
    file_unread_ = true;
    std::ifstream file(path, std::ios::binary);
    std::error_code ignored;
    if (!file || std::filesystem::is_directory(path, ignored)) {
      mistakes_.push_back(
          fmt::format("{}: cannot read the configuration file: check its permissions, and the path "
                      "in --config or FLOTILLA_CONFIG",
                      path));
      return;
    }
    LineReader reader(file);
    std::vector<std::string> lines;
    while (std::optional<std::string> line = reader.Next()) lines.push_back(*std::move(line));
    if (!reader.error().empty()) {
      mistakes_.push_back(fmt::format("{}:{}: {}", path, reader.line_number(), reader.error()));
      return;
    }
    toml::table table;
    try {
      table = toml::parse(fmt::format("{}\n", fmt::join(lines, "\n")));
    } catch (const toml::parse_error& error) {
      const toml::source_position at = error.source().begin;
      const bool in_file = at.line >= 1 && at.line <= lines.size();
      mistakes_.push_back(
          fmt::format("{}:{}:{}: {}{}", path, at.line, at.column, error.description(),
                      in_file ? SyntaxAdvice(error.description(), lines[at.line - 1]) : ""));
      return;
    }
    file_unread_ = false;
    std::vector<std::string> known;
    known.reserve(options_.size());
    for (const ConfigOption& option : options_) known.push_back(option.FileKey());
    for (const auto& [key, node] : table) {
      const std::string name(key.str());
      const std::string where =
          fmt::format("{}:{}:{}", path, key.source().begin.line, key.source().begin.column);
      const auto found = std::find(known.begin(), known.end(), name);
      if (found == known.end()) {
        mistakes_.push_back(
            fmt::format("{}: unknown option `{}`{}", where, name, Suggestion(name, known)));
        continue;
      }
      const std::optional<std::string> text = TextOf(node);
      if (!text) {
        mistakes_.push_back(fmt::format(
            "{}: `{}` takes a quoted string, a whole number, true or false", where, name));
        continue;
      }
      Set(options_[static_cast<std::size_t>(found - known.begin())].name, *text, where);
    }
  }

  void ReadEnvironment(const std::map<std::string, std::string>& environment) {
    std::vector<std::string> known{"FLOTILLA_CONFIG"};
    for (const ConfigOption& option : options_) known.push_back(option.Variable());
    for (const auto& [name, text] : environment) {
      const auto found = std::find(known.begin(), known.end(), name);
      if (found == known.end()) {
        // Kubernetes sets some for each of its services: FLOTILLA_PORT for one called `flotilla`.
        warnings_.push_back(
            fmt::format("{}: unknown variable, ignored{}", name, Suggestion(name, known)));
      } else if (found != known.begin()) {
        Set(options_[static_cast<std::size_t>(found - known.begin()) - 1].name, text, name);
      }
    }
  }

  void Set(const std::string& name, const std::string& text, const std::string& source) {
    values_[name] = {text, source};
  }

  // --dev only changes defaults, so call this before the other sources are read.
  void UseDevDefaults() {
    dev_ = true;
    Set("data-dir", "flotilla-dev-data", "--dev");
    Set("bootstrap-expect", "1", "--dev");
    Set("log-level", "warning", "--dev");
  }

  // True if no option is set and the default data directory does not belong to a member.
  bool Unconfigured() const {
    const auto is_default = [](const auto& value) { return value.second.source == "default"; };
    return std::ranges::all_of(values_, is_default) && !HoldsMember(values_.at("data-dir").text);
  }

  void RejectArgument(std::string mistake) {
    argument_rejected_ = true;
    mistakes_.push_back(std::move(mistake));
  }

  Config Finish() {
    Config config;
    config.dev = dev_;
    config.diagnostics.warnings = warnings_;
    for (const ConfigOption& option : options_) {
      const Value& value = values_[option.name];
      if (const Status status = option.assign(config, value.text); !status.ok()) {
        mistaken_.insert(option.name);
        mistakes_.push_back(fmt::format("{}: {}", Where(option.name), MessageOf(status)));
      } else if (const auto warning = BareSizeWarning(value.text);
                 warning && option.kind == "SIZE") {
        config.diagnostics.warnings.push_back(fmt::format("{}: {}", Where(option.name), *warning));
      }
    }
    if (config.threads > 1024) {
      config.diagnostics.warnings.push_back(fmt::format(
          "{}: more threads than CPUs only cost memory: 0 uses one for each", Where("threads")));
    }
    if (config.advertise.empty()) DeriveAdvertise(config);
    // Without the file's values, complaints about missing ones would hide the real cause.
    if (file_unread_) return config;
    Check(config);
    CheckEtcd(config);
    CheckTls(config);
    CheckAccess(config);
    if (dev_) {
      CheckDev(config);
    } else {
      CheckBootstrap(config);
    }
    return config;
  }

  std::string Print() const {
    std::string out;
    for (const ConfigOption& option : options_) {
      const Value& value = values_.at(option.name);
      out += fmt::format("{:<20} {:<24} # {}\n", option.FileKey() + " =",
                         fmt::format("\"{}\"", Escaped(value.text)), value.source);
    }
    return out;
  }

 private:
  static std::optional<std::string> TextOf(const toml::node& node) {
    if (auto text = node.value_exact<std::string>()) return text;
    if (const auto number = node.value_exact<std::int64_t>()) return std::to_string(*number);
    if (const auto flag = node.value_exact<bool>()) return *flag ? "true" : "false";
    if (const toml::array* array = node.as_array()) {
      std::string joined;
      for (const toml::node& element : *array) {
        const auto text = element.value_exact<std::string>();
        if (!text) return std::nullopt;
        joined += (joined.empty() ? "" : ",") + *text;
      }
      return joined;
    }
    return std::nullopt;
  }

  // Names an option and the source of its value, for the start of a message.
  std::string Where(const std::string& name) const {
    const std::string& source = values_.at(name).source;
    if (source == "--" + name) return source;
    if (source == "default") return fmt::format("--{} (default)", name);
    return fmt::format("{}: {}", source, name);
  }

  // Reports at the place of the first of `names`; nothing when one of them is mistaken by itself.
  void Require(bool good, std::initializer_list<const char*> names, const std::string& message) {
    if (good) return;
    for (const char* name : names) {
      if (mistaken_.contains(name)) return;
    }
    mistakes_.push_back(fmt::format("{}: {}", Where(*names.begin()), message));
  }

  // A node that listens on `:port` and joins nobody advertises its host name. With peers, a wrong
  // guess would make it an unreachable member, so Check() asks for --advertise instead.
  void DeriveAdvertise(Config& config) {
    config.advertise = config.listen;
    const Value& listen = values_["listen"];
    if (dev_ && IsWildcardAddress(config.listen)) {
      // This suits a container whose port is published on the host.
      config.advertise = "127.0.0.1" + config.listen.substr(config.listen.rfind(':'));
      config.diagnostics.warnings.push_back(
          fmt::format("{}: `{}` accepts connections from other machines, without "
                      "authentication. This node advertises {}: set --advertise for remote clients",
                      Where("listen"), listen.text, config.advertise));
      return;
    }
    if (!OmitsHost(listen.text) || mistaken_.contains("listen") || !config.join.empty()) return;
    const StatusOr<std::string> address =
        ParseAddress(HostName() + config.listen.substr(config.listen.rfind(':')));
    if (!address.ok()) return;
    config.advertise = *address;
    config.diagnostics.warnings.push_back(
        fmt::format("{}: `{}` means all interfaces, and this node advertises {}: set "
                    "--advertise if clients and other nodes reach it by another name",
                    Where("listen"), listen.text, config.advertise));
  }

  void CheckAccess(const Config& config) {
    const AccessConfig& access = config.access;
    Require(access.token_lifetime >= std::chrono::seconds(1) &&
                access.token_lifetime <= std::chrono::days(30),
            {"token-lifetime"}, "must be between 1s and 30 days");
    Require(
        access.staleness == Duration::zero() || access.staleness >= std::chrono::milliseconds(500),
        {"auth-staleness"}, "must be 0 or at least 500ms");
    Require(access.audit_log.empty() || access.audit_log != config.log.file, {"audit-log"},
            "must differ from --log-file");
    Require(
        access.bcrypt_cost >= auth::kBcryptCostMin && access.bcrypt_cost <= auth::kBcryptCostMax,
        {"bcrypt-cost"},
        fmt::format("must be between {} and {}", auth::kBcryptCostMin, auth::kBcryptCostMax));
    Require(!access.on_by_default || (config.tls.required() && config.tls.certificates_name_users),
            {"auth-default"},
            "on would admit nobody: it needs required TLS, and certificates that name users");
  }

  void CheckEtcd(const Config& config) {
    const EtcdConfig& etcd = config.etcd;
    std::set<std::string> used{config.listen, config.http_listen};
    for (const auto& [name, addresses] : {std::pair("etcd-listen", &etcd.listen),
                                          std::pair("etcd-metrics-listen", &etcd.metrics_listen)}) {
      for (const EtcdAddress& one : *addresses) {
        Require(used.insert(one.address).second, {name},
                fmt::format("`{}` is already used by --listen or --http-listen, or is given twice: "
                            "choose another port",
                            one.address));
        Require(one.scheme != "https" || config.tls.enabled(), {name},
                "https needs certificates: set --tls-dir to their directory");
      }
    }
    for (const char* const name : {"etcd-advertise", "etcd-metrics-listen"}) {
      Require(TrimSpace(values_[name].text).empty() || !etcd.listen.empty(), {name, "etcd-listen"},
              "has no effect without --etcd-listen");
    }
    Require(std::ranges::none_of(etcd.advertise, IsWildcardAddress, &EtcdAddress::address),
            {"etcd-advertise"},
            "means all interfaces: give the address at which clients reach this node");
    Require(etcd.request_max >= (1 << 10) && etcd.request_max <= (32 << 20), {"etcd-request-max"},
            "must be between 1KiB and 32MiB");
    Require(etcd.txn_operations_max <= 100'000, {"etcd-txn-ops-max"}, "must be at most 100000");
    Require(etcd.progress_interval >= std::chrono::milliseconds(100), {"etcd-progress-interval"},
            "must be at least 100ms");
  }

  void CheckTls(const Config& config) {
    Require(!config.tls.node_name.empty(), {"tls-node-name"}, "must not be empty");
    // Any of these options implies TLS, so the node must not fall back to plaintext.
    const TlsConfig& tls = config.tls;
    const bool enabled = tls.enabled() || (tls.has_peer_files() && tls.peers == PeerTls::kOnly);
    for (const ConfigOption& option : options_) {
      const Value& value = values_[option.name];
      // These only restrict what TLS admits.
      const bool restricts = option.name == "tls-node-name" || option.name == "tls-client-users" ||
                             option.name == "tls-min-version" || option.name == "tls-ciphers";
      if (!option.name.starts_with("tls-") || restricts) continue;
      const bool asks = value.text != option.fallback ||
                        (value.source == "--" + option.name && option.name != "tls-client-auth");
      Require(enabled || !asks, {option.name.c_str()},
              "no certificates are given: set --tls-dir to their directory");
    }
    Require(tls.mode == TlsMode::kRequire ||
                (!tls.requires_certificate && tls.peers == PeerTls::kShared),
            {"tls-mode", "tls-client-auth", "tls-peers"},
            "admits plaintext, so it conflicts with --tls-client-auth require and --tls-peers");
    Require(tls.peers != PeerTls::kOff || !tls.has_peer_files(), {"tls-peers"},
            "off conflicts with certificates for peers: remove one of the two");
    // The check needs a valid address.
    if (!mistakes_.empty()) return;
    const Status opened = OpenNodeCertificates(config).status();
    if (!opened.ok()) mistakes_.emplace_back(MessageOf(opened));
  }

  // What fits each by itself may not fit together.
  void Check(const Config& config) {
    using std::chrono::milliseconds;
    Require(!config.data_dir.empty(), {"data-dir"}, "is empty: give the path of a directory");
    const bool has_own_data = access((config.data_dir + "/IDENTITY").c_str(), F_OK) == 0;
    Require(
        !HoldsEtcdData(config.data_dir), {"data-dir"},
        fmt::format("`{}` holds the data of etcd, which Flotilla does not open, and nothing was "
                    "changed: {}",
                    config.data_dir,
                    has_own_data
                        ? "it also holds Flotilla's, so etcd was probably started on it by "
                          "mistake; move only `member` away"
                        : "move it away, start the node with an empty directory, and run `kvctl "
                          "import --from-etcd-snapshot` on a snapshot or on its member/snap/db"));
    Require(
        config.listen != config.http_listen || config.listen.empty(), {"http-listen", "listen"},
        fmt::format("`{}` is already used by --listen: choose another port", config.http_listen));
    const char* const dialled =
        TrimSpace(values_["advertise"].text).empty() ? "listen" : "advertise";
    Require(!IsWildcardAddress(config.advertise), {dialled},
            fmt::format("`{}` means all interfaces, so others cannot connect to it: set "
                        "--advertise to the address at which they reach this node",
                        config.advertise));
    Require(config.heartbeat_interval >= milliseconds(1), {"heartbeat-interval"},
            "must be at least 1ms");
    Require(config.election_timeout >= 2 * config.heartbeat_interval,
            {"election-timeout", "heartbeat-interval"},
            "must be at least twice the heartbeat interval");
    Require(config.election_timeout >= milliseconds(15), {"election-timeout"},
            "must be at least 15ms");
    Require(config.request_timeout > Duration(0), {"request-timeout"}, "must be above 0");
    Require(config.storage.wal_segment >= (1 << 20) && config.storage.wal_segment <= (1 << 30) &&
                config.storage.wal_segment % (4 << 10) == 0,
            {"wal-segment"}, "must be a multiple of 4KiB, from 1MiB to 1GiB");
    Require(config.storage.memory.value_or(UINT64_MAX) >= (256 << 20), {"memory"},
            "must be at least 256MiB");
    Require(config.storage.memtable > 0, {"memtable"},
            "must be above 0: leave it out for the default");
    Require(config.weight == 0 || (config.weight >= 20 && config.weight <= 1000), {"weight"},
            "must be 0, or 20 to 1000");
    Require(config.placement.replace_after >= std::chrono::seconds(10), {"replace-after"},
            "must be at least 10s, because a node is considered dead after this time");
    Require(config.placement.split_size >= (1 << 20), {"split-size"}, "must be at least 1MiB");
    Require(config.storage.compaction_rate.value_or(0) == 0 ||
                config.storage.compaction_rate >= (1 << 20),
            {"compaction-rate"}, "must be 0, or at least 1MiB");
    Require(config.storage.snapshot_rate >= (1 << 20), {"snapshot-rate"}, "must be at least 1MiB");
    Require(config.placement.split_load >= 100, {"split-load"}, "must be at least 100");
    Require(config.vacuum.threshold > 0, {"vacuum-threshold"}, "must be above 0");
    Require(config.vacuum.age >= std::chrono::seconds(1), {"vacuum-age"}, "must be at least 1s");
    Require(
        config.verify.interval == Duration(0) || config.verify.interval >= std::chrono::seconds(1),
        {"verify-interval"}, "must be 0, or at least 1s");
    Require(config.verify.rate >= (1 << 20), {"verify-rate"}, "must be at least 1MiB");
    Require(config.requests_max > 0, {"requests-max"}, "must be above 0");
  }

  void CheckDev(const Config& config) {
    const std::string conflict =
        "conflicts with --dev, which runs a one-node cluster: remove one of the two";
    Require(config.join.empty(), {"join"}, conflict);
    Require(config.bootstrap_expect == 1, {"bootstrap-expect"}, conflict);
    Require(config.fork_cluster.empty(), {"fork-cluster"}, conflict);
  }

  // For a node that is not a member yet and has no --join.
  void CheckNewNodeWithoutPeers(const Config& config) {
    Require(
        config.bootstrap_expect <= 1, {"bootstrap-expect", "join"},
        fmt::format("a cluster of {} needs the addresses of the other nodes: list them in --join",
                    config.bootstrap_expect));
    // A rejected argument may be a misspelled --join, --bootstrap-expect or --data-dir.
    const bool explained =
        argument_rejected_ || mistaken_.contains("join") || mistaken_.contains("bootstrap-expect");
    if (config.bootstrap_expect > 0 || explained) return;
    mistakes_.push_back(
        fmt::format("no cluster is configured, and the data directory `{}` is new or cannot be "
                    "read: set --join to join a cluster, or --bootstrap-expect to bootstrap one; "
                    "--dev starts a one-node cluster for development",
                    config.data_dir));
  }

  void CheckBootstrap(Config& config) {
    if (config.join.empty() && !HoldsMember(config.data_dir)) CheckNewNodeWithoutPeers(config);
    // The packaged configuration file sets 1, which is easy to overlook when adding peers.
    const auto is_peer = [&](const std::string& address) { return address != config.advertise; };
    if (config.bootstrap_expect == 1 && std::ranges::any_of(config.join, is_peer)) {
      config.diagnostics.warnings.push_back(fmt::format(
          "{}: with 1, a new node starts a cluster of its own if no member in "
          "--join responds. Set it to the number of initial nodes, or to 0 to only join",
          Where("bootstrap-expect")));
    }
  }

  std::vector<ConfigOption> options_;
  std::map<std::string, Value> values_;
  std::vector<std::string> warnings_;
  std::vector<std::string> mistakes_;
  bool dev_ = false;
  bool argument_rejected_ = false;
  bool file_unread_ = false;        // --config names a file that cannot be read or parsed
  std::set<std::string> mistaken_;  // options whose own value is bad
};

// CLI11 leaves what it does not know; a value that follows an unknown flag is the flag's.
void ReportUnknown(const std::vector<std::string>& arguments, Loader& loader) {
  std::vector<std::string> known{"--config", "--print-config", "--check-config",
                                 "--help",   "--dev",          "--version"};
  for (const ConfigOption& option : loader.options()) known.push_back("--" + option.name);
  bool after_flag = false;
  for (const std::string& argument : arguments) {
    if (argument.starts_with("-")) {
      const std::string name = argument.substr(0, argument.find('='));
      loader.RejectArgument(
          fmt::format("{}: unknown flag{}; see `kvd --help`", name, Suggestion(name, known)));
    } else if (!after_flag) {
      loader.RejectArgument(fmt::format("`{}`: unexpected argument; see `kvd --help`", argument));
    }
    after_flag = argument.starts_with("-") && argument.find('=') == std::string::npos;
  }
}

}  // namespace

ConfigResult LoadConfig(const std::vector<std::string>& arguments,
                        const std::map<std::string, std::string>& environment,
                        const std::string& version, const OptionPresets& presets) {
  ConfigResult result;
  Loader loader;
  CLI::App app;
  app.name("kvd");
  DescribeKvd(app);
  app.set_version_flag("--version", version);
  app.allow_extras();
  std::string file;
  if (const auto found = environment.find("FLOTILLA_CONFIG"); found != environment.end()) {
    file = found->second;
  }
  bool print = false;
  bool check = false;
  bool dev = false;
  app.add_flag("--dev", dev,
               "Start a one-node cluster for development. It keeps its data in ./flotilla-dev-data "
               "across restarts, and logs only warnings and errors. Other options, such as "
               "--data-dir and --listen, still apply.");
  app.add_option("--config", file,
                 "Read options from this TOML file. Defaults to the variable FLOTILLA_CONFIG.")
      ->type_name("PATH");
  app.add_flag("--print-config", print,
               "Print the value and the source of every option, as TOML, and exit.");
  app.add_flag("--check-config", check,
               "Report all errors and warnings in the configuration, and exit.");
  std::map<std::string, std::vector<std::string>> flags;
  for (const ConfigOption& option : loader.options()) {
    app.add_option("--" + option.name, flags[option.name], option.help)
        ->group(option.topic)
        ->default_str(option.fallback)
        ->type_name(option.kind)
        ->expected(1)
        ->allow_extra_args(false)
        ->take_all();
  }
  try {
    app.parse(ForParser(arguments));
  } catch (const CLI::CallForHelp&) {
    result.action = ConfigResult::Action::kExit;
    result.text = app.help();
    return result;
  } catch (const CLI::CallForVersion&) {
    result.action = ConfigResult::Action::kExit;
    result.text = version + "\n";
    return result;
  } catch (const CLI::ParseError& error) {
    result.mistakes.push_back(fmt::format("{}; see `kvd --help`", error.what()));
    return result;
  }
  ReportUnknown(app.remaining(), loader);
  if (dev) loader.UseDevDefaults();
  for (const OptionValue& one : presets.defaults) loader.Set(one.name, one.text, one.source);
  if (!file.empty()) loader.ReadFile(file);
  loader.ReadEnvironment(environment);
  for (const OptionValue& one : presets.given) loader.Set(one.name, one.text, one.source);
  if (arguments.empty() && file.empty() && loader.Unconfigured()) {
    result.mistakes.emplace_back(kGettingStarted);
    return result;
  }
  for (const auto& [name, given] : flags) {
    if (given.empty()) continue;
    const auto option = std::find_if(loader.options().begin(), loader.options().end(),
                                     [&](const ConfigOption& one) { return one.name == name; });
    loader.Set(name, option->IsList() ? fmt::format("{}", fmt::join(given, ",")) : given.back(),
               "--" + name);
  }
  result.config = loader.Finish();
  result.mistakes = loader.mistakes();
  result.config.diagnostics.printed = loader.Print();
  if (print) {
    result.action = ConfigResult::Action::kPrintConfig;
    result.text = loader.Print();
  } else if (check) {
    result.action = ConfigResult::Action::kCheckConfig;
  }
  return result;
}

}  // namespace flotilla
