// Config: kvd's options, from a TOML file, FLOTILLA_* variables and flags, in that rising order.
//
// One table (config_options.cc) says every option's name, kind, default and meaning; the flags, the
// variables, the file's keys, --help and --print-config follow from it. All mistakes are collected.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/logger.h"
#include "base/status.h"
#include "base/tls.h"
#include "server/net/tls_protocol.h"

namespace flotilla {

struct PlacementConfig {
  bool balance = true;
  Duration replace_after = std::chrono::minutes(5);
  std::uint64_t split_size = 1ull << 30;
  std::uint32_t split_load = 200'000;
};

struct StorageConfig {
  std::optional<std::uint64_t> memory;  // empty: auto
  std::uint64_t block_cache = 0;
  bool direct_reads = false;
  std::optional<std::uint64_t> write_buffer;  // empty: auto
  std::uint64_t memtable = 0;
  std::uint64_t wal_segment = 0;
  std::uint64_t wal_cache = 0;
  std::uint64_t wal_max = 0;
  std::uint64_t compact_after = 0;
  std::optional<std::uint64_t> compaction_rate;  // empty: auto
  std::uint64_t snapshot_rate = 0;
  std::uint64_t disk_reserve = 0;
};

struct VacuumConfig {
  bool automatic = true;
  std::uint32_t threshold = 0;
  std::uint32_t percent = 0;
  Duration age{};
  Duration hold{};
};

struct VerifyConfig {
  Duration interval{};
  std::uint64_t rate = 0;
};

// The steps from plaintext to TLS. Each works beside its neighbours.
enum class TlsMode : std::uint8_t {
  kAllow,    // It accepts both, and connects in plaintext.
  kPrefer,   // It accepts both, and connects with TLS.
  kRequire,  // It uses only TLS.
};

// How nodes connect to each other, and so whom --listen admits.
enum class PeerTls : std::uint8_t {
  kShared,  // With TLS. Clients use the same port, with their own authorities.
  kOnly,    // With TLS. The port admits only the certificates of nodes.
  kOff,     // In plaintext, which serves only nodes. Clients use TLS.
};

struct TlsConfig {
  std::string dir;
  std::string ca;
  std::string cert;
  std::string key;
  std::string crl;
  // These two are as for CertificateNames.
  std::string node_name;
  std::string client_names;
  TlsMode mode = TlsMode::kRequire;
  bool requires_certificate = false;
  bool certificates_name_users = true;
  TlsProtocol protocol;
  // An empty one is the same as for clients.
  std::string peer_ca;
  std::string peer_cert;
  std::string peer_key;
  std::string peer_crl;
  PeerTls peers = PeerTls::kShared;

  // Whether there are certificates for clients.
  bool enabled() const { return !(dir.empty() && ca.empty() && cert.empty() && key.empty()); }
  bool has_peer_files() const {
    return !(peer_ca.empty() && peer_cert.empty() && peer_key.empty() && peer_crl.empty());
  }
  // Whether --listen refuses plaintext, so that nobody can pose as a node.
  bool required() const {
    return (enabled() || has_peer_files()) && mode == TlsMode::kRequire && peers != PeerTls::kOff;
  }
};

struct AccessConfig {
  std::string audit_log;
  std::string backup_key_file;
  Duration token_lifetime{};
  Duration staleness{};
  std::uint32_t requests_per_second = 0;
  std::uint32_t streams = 0;
  std::uint32_t transactions = 0;
  std::uint32_t unauthenticated_connections = 0;
  bool admit_unannounced = true;
  // --auth-rules etcd.
  bool etcd_rules = false;
  bool on_by_default = false;
  std::uint32_t bcrypt_cost = 0;
};

struct DiagnosticsConfig {
  bool console = true;
  bool console_values = false;
  // All options as --print-config shows them. Monitors may read it, so no option may hold a secret.
  std::string printed;
  // For the log: unknown FLOTILLA_* variables, and values that are probably not what was meant.
  std::vector<std::string> warnings;
};

struct EtcdAddress {
  std::string address;
  // "http" or "https". Without one, the address follows the node's TLS options.
  std::string scheme = {};
};

struct EtcdConfig {
  // Empty if the node does not serve the etcd API.
  std::vector<EtcdAddress> listen;
  std::vector<EtcdAddress> advertise;
  std::vector<EtcdAddress> metrics_listen;
  std::string keyspace;
  std::string name;
  std::string version;
  bool json = true;
  std::string cors;
  std::string hosts;
  std::uint64_t request_max = 0;
  std::uint32_t txn_operations_max = 0;
  Duration retention{};
  Duration progress_interval{};
};

struct LoggingConfig {
  std::string level;
  LogFormat format = LogFormat::kText;
  std::string file;
};

struct Config {
  // --dev was given: the node is a one-node cluster, and prints how to use it.
  bool dev = false;
  std::string data_dir;
  // All addresses are normalized by base/address.h: "host:port" or "[v6]:port".
  std::string listen;
  std::string http_listen;  // empty: off
  std::string advertise;    // derived from `listen` when not given
  std::vector<std::string> join;
  std::uint32_t bootstrap_expect = 0;
  bool promote_joined = true;
  std::string fork_cluster;
  std::map<std::string, std::string> labels;
  std::uint32_t weight = 100;
  PlacementConfig placement;
  TlsConfig tls;
  AccessConfig access;
  EtcdConfig etcd;
  LoggingConfig log;

  Duration request_timeout{};
  Duration election_timeout{};
  Duration heartbeat_interval{};
  Duration quiesce_after{};
  Duration shutdown_grace{};
  Duration slow_disk_after{};
  bool leases = false;
  bool direct_peers = true;

  StorageConfig storage;
  VacuumConfig vacuum;
  VerifyConfig verify;
  std::uint32_t threads = 0;
  std::uint32_t requests_max = 0;
  DiagnosticsConfig diagnostics;
};

struct ConfigResult {
  enum class Action { kRun, kPrintConfig, kCheckConfig, kExit } action = Action::kRun;
  Config config;
  // Each names its file, line and column, or its variable or flag. Empty when all is well.
  std::vector<std::string> mistakes;
  // kPrintConfig: what holds and where it came from. kExit: help or version.
  std::string text;
};

struct OptionValue {
  std::string name;
  std::string text;
  // For messages.
  std::string source;
};

// Values from another command line than kvd's own.
struct OptionPresets {
  // The file and the variables override these.
  std::vector<OptionValue> defaults = {};
  // Only flags override these.
  std::vector<OptionValue> given = {};
};

// `environment`: the FLOTILLA_* variables, by name. Without --join, this reads the data directory
// to see whether the node is already a member.
ConfigResult LoadConfig(const std::vector<std::string>& arguments,
                        const std::map<std::string, std::string>& environment,
                        const std::string& version, const OptionPresets& presets = {});

}  // namespace flotilla
