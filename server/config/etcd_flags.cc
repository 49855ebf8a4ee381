#include "server/config/etcd_flags.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <charconv>
#include <utility>

#include "base/text_input.h"

namespace flotilla {
namespace {

struct EtcdFlagGroup {
  EtcdFlag::Kind kind;
  bool security;
  // Separated by commas. `~NAME` stands for both NAME and experimental-NAME.
  std::string_view names;
};

constexpr EtcdFlagGroup kEtcdFlagGroups[] = {
    {EtcdFlag::Kind::kBool, true,
     "auto-tls, client-cert-auth, enable-grpc-gateway, peer-auto-tls, peer-client-cert-auth, "
     "~peer-skip-client-san-verification"},
    {EtcdFlag::Kind::kNumber, true, "auth-token-ttl, bcrypt-cost"},
    {EtcdFlag::Kind::kText, true,
     "auth-token, cert-file, cipher-suites, client-cert-allowed-hostname, client-cert-file, "
     "client-crl-file, client-key-file, cors, discovery-cacert, discovery-cert, discovery-key, "
     "discovery-password, discovery-user, host-whitelist, key-file, peer-cert-allowed-cn, "
     "peer-cert-allowed-hostname, peer-cert-file, peer-client-cert-file, peer-client-key-file, "
     "peer-crl-file, peer-key-file, peer-trusted-ca-file, tls-max-version, tls-min-version, "
     "trusted-ca-file"},
    {EtcdFlag::Kind::kBool, false,
     "debug, discovery-insecure-skip-tls-verify, discovery-insecure-transport, "
     "~enable-distributed-tracing, enable-log-rotation, enable-pprof, enable-v2, "
     "experimental-compact-hash-check-enabled, experimental-enable-lease-checkpoint, "
     "experimental-enable-lease-checkpoint-persist, experimental-initial-corrupt-check, "
     "experimental-stop-grpc-service-on-defrag, experimental-txn-mode-write-with-shared-buffer, "
     "force-new-cluster, initial-election-tick-advance, ~memory-mlock, pre-vote, "
     "socket-reuse-address, socket-reuse-port, strict-reconfig-check, unsafe-no-fsync, version"},
    {EtcdFlag::Kind::kNumber, false,
     "backend-batch-limit, ~bootstrap-defrag-threshold-megabytes, ~compaction-batch-limit, "
     "~distributed-tracing-sampling-rate, election-timeout, heartbeat-interval, "
     "max-concurrent-streams, ~max-learners, max-request-bytes, max-snapshots, max-txn-ops, "
     "max-wals, proxy-dial-timeout, proxy-failure-wait, proxy-read-timeout, "
     "proxy-refresh-interval, proxy-write-timeout, quota-backend-bytes, "
     "self-signed-cert-validity, ~snapshot-catchup-entries, snapshot-count"},
    {EtcdFlag::Kind::kDuration, false,
     "backend-batch-interval, ~compact-hash-check-time, ~compaction-sleep-interval, "
     "~corrupt-check-time, discovery-dial-timeout, discovery-keepalive-time, "
     "discovery-keepalive-timeout, discovery-request-timeout, ~downgrade-check-time, "
     "grpc-keepalive-interval, grpc-keepalive-min-time, grpc-keepalive-timeout, "
     "raft-read-timeout, raft-write-timeout, ~warning-apply-duration, "
     "~warning-unary-request-duration, ~watch-progress-notify-interval"},
    {EtcdFlag::Kind::kText, false,
     "advertise-client-urls, auto-compaction-mode, auto-compaction-retention, "
     "~backend-bbolt-freelist-type, config-file, data-dir, discovery, discovery-endpoints, "
     "discovery-fallback, discovery-proxy, discovery-srv, discovery-srv-name, discovery-token, "
     "~distributed-tracing-address, ~distributed-tracing-instance-id, "
     "~distributed-tracing-service-name, experimental-enable-v2v3, feature-gates, "
     "initial-advertise-peer-urls, initial-cluster, initial-cluster-state, "
     "initial-cluster-token, listen-client-http-urls, listen-client-urls, listen-metrics-urls, "
     "listen-peer-urls, log-format, log-level, log-output, log-outputs, log-package-levels, "
     "log-rotation-config-json, logger, metrics, name, proxy, v2-deprecation, wal-dir"},
    // etcd accepts these flags of its first releases, and ignores them.
    {EtcdFlag::Kind::kBool, false,
     "cluster-active-size, cluster-remove-delay, cluster-sync-interval, config, force, "
     "max-result-buffer, max-retry-attempts, peer-election-timeout, peer-heartbeat-interval, "
     "retry-interval, snapshot, test.coverprofile, test.outputdir, v, vv"},
};

std::optional<std::string> NormalizeGoBool(std::string_view text) {
  for (const std::string_view word : {"1", "t", "T", "true", "True", "TRUE"}) {
    if (text == word) return "true";
  }
  for (const std::string_view word : {"0", "f", "F", "false", "False", "FALSE"}) {
    if (text == word) return "false";
  }
  return std::nullopt;
}

std::optional<std::string> NormalizeGoInteger(std::string_view text) {
  const bool negative = text.starts_with('-');
  if (negative || text.starts_with('+')) text.remove_prefix(1);
  std::string digits = ToLowerAscii(text);
  std::erase(digits, '_');
  int base = digits.starts_with('0') ? 8 : 10;
  for (const auto& [prefix, radix] : {std::pair("0x", 16), {"0o", 8}, {"0b", 2}}) {
    if (!digits.starts_with(prefix)) continue;
    digits.erase(0, 2);
    base = radix;
    break;
  }
  std::uint64_t number = 0;
  const char* const end = digits.data() + digits.size();
  const auto [stop, error] = std::from_chars(digits.data(), end, number, base);
  if (error != std::errc() || stop != end) return std::nullopt;
  return fmt::format("{}{}", negative ? "-" : "", number);
}

bool IsGoDuration(std::string_view text) {
  if (text.starts_with('-') || text.starts_with('+')) text.remove_prefix(1);
  if (text == "0") return true;
  constexpr std::string_view kDigits = "0123456789.";
  constexpr std::string_view kUnits[] = {"ns", "us", "\u00b5s", "\u03bcs", "ms", "s", "m", "h"};
  do {
    const std::size_t digits = text.find_first_not_of(kDigits);
    if (digits == 0 || digits == std::string_view::npos) return false;
    text.remove_prefix(digits);
    const std::string_view unit = text.substr(0, text.find_first_of(kDigits));
    if (std::ranges::find(kUnits, unit) == std::end(kUnits)) return false;
    text.remove_prefix(unit.size());
  } while (!text.empty());
  return true;
}

}  // namespace

std::string EtcdFlag::Variable() const {
  std::string variable = "ETCD_" + name;
  for (char& c : variable) {
    c = c == '-' ? '_' : static_cast<char>(std::toupper(static_cast<unsigned char>(c)));
  }
  return variable;
}

StatusOr<std::string> EtcdFlag::Normalize(std::string_view text) const {
  std::string_view expected;
  switch (kind) {
    case Kind::kBool:
      if (auto word = NormalizeGoBool(text)) return *std::move(word);
      expected = "true or false";
      break;
    case Kind::kNumber:
      if (auto number = NormalizeGoInteger(text)) return *std::move(number);
      expected = "a whole number";
      break;
    case Kind::kDuration:
      if (IsGoDuration(text)) return std::string(text);
      expected = "a duration such as 5s or 1h30m";
      break;
    case Kind::kText:
      return std::string(text);
  }
  return Error(Reason::kBadRequest, fmt::format("`{}` is not valid: write {}", text, expected));
}

const std::vector<EtcdFlag>& EtcdFlags() {
  static const std::vector<EtcdFlag> flags = [] {
    std::vector<EtcdFlag> all;
    for (const EtcdFlagGroup& group : kEtcdFlagGroups) {
      for (std::string name : SplitCommaList(group.names)) {
        if (name.starts_with('~')) {
          name.erase(0, 1);
          all.push_back({"experimental-" + name, group.kind, group.security});
        }
        all.push_back({name, group.kind, group.security});
      }
    }
    return all;
  }();
  return flags;
}

const EtcdFlag* FindEtcdFlag(std::string_view name) {
  const auto found = std::ranges::find(EtcdFlags(), name, &EtcdFlag::name);
  return found == EtcdFlags().end() ? nullptr : &*found;
}

void EtcdSettings::Set(const std::string& name, std::string text, std::string source) {
  values_[name] = {.text = std::move(text), .source = std::move(source)};
}

std::optional<std::string> EtcdSettings::Take(const std::string& name) {
  const auto found = values_.find(name);
  if (found == values_.end()) return std::nullopt;
  found->second.taken = true;
  if (found->second.text.empty()) return std::nullopt;
  return found->second.text;
}

std::vector<std::string> EtcdSettings::TakeList(const std::string& name) {
  return SplitCommaList(Take(name).value_or(""));
}

bool EtcdSettings::TakeIsOn(const std::string& name) {
  return Take(name).value_or("false") != "false";
}

std::string EtcdSettings::SourceOf(const std::string& name) const {
  const auto found = values_.find(name);
  return found == values_.end() ? "--" + name : found->second.source;
}

void EtcdSettings::Refuse(const std::string& name, std::string_view message) {
  mistakes_.push_back(fmt::format("{}: {}", SourceOf(name), message));
}

void EtcdSettings::Warn(const std::string& name, std::string_view message) {
  warnings_.push_back(fmt::format("{}: {}", SourceOf(name), message));
}

void EtcdSettings::ReportUntaken() {
  std::vector<std::string> ignored;
  for (const auto& [name, value] : values_) {
    if (value.taken || value.text.empty()) continue;
    if (const EtcdFlag* flag = FindEtcdFlag(name); flag == nullptr || flag->security) {
      Refuse(name, "Flotilla does not support this security setting: remove it");
    } else {
      ignored.push_back(value.source);
    }
  }
  if (ignored.empty()) return;
  warnings_.push_back(fmt::format("these settings of etcd have no meaning in Flotilla: {}",
                                  fmt::join(ignored, ", ")));
}

}  // namespace flotilla
