#include "server/announcer.h"

#include <fmt/format.h>

#include <chrono>
#include <cstdio>
#include <filesystem>
#include <system_error>
#include <utility>

#include "server/console/assets.h"

namespace flotilla {
namespace {

constexpr Duration kQuorumWaitMax = std::chrono::seconds(3);
constexpr Duration kStartingPollPeriod = std::chrono::milliseconds(20);
constexpr Duration kRunningPollPeriod = std::chrono::seconds(1);
// Where kvctl connects unless it is told otherwise.
constexpr char kDefaultEndpoint[] = "127.0.0.1:7101";

std::string DevBanner(const Config& config) {
  std::error_code error;
  const std::filesystem::path data = std::filesystem::absolute(config.data_dir, error);
  std::string kvctl =
      config.advertise == kDefaultEndpoint ? "kvctl" : "kvctl --endpoints " + config.advertise;
  if (!config.tls.ca.empty()) {
    kvctl += " --tls-ca " + config.tls.ca;
  } else if (config.tls.enabled()) {
    kvctl += " --tls-dir " + config.tls.dir;
  }
  const char* const scheme = config.tls.enabled() ? "https" : "http";
  std::string more;
  for (const EtcdAddress& one : config.etcd.listen)
    more += fmt::format("  etcd     {}\n", one.address);
  if (config.diagnostics.console && !config.http_listen.empty() && !console::Assets().empty())
    more += fmt::format("  Console  {}://{}/\n", scheme, config.http_listen);
  return fmt::format(
      "Flotilla is ready: a one-node cluster for development.\n"
      "\n"
      "  gRPC     {0}\n"
      "{5}"
      "  Metrics  {4}://{1}/metrics\n"
      "  Data     {2}\n"
      "\n"
      "Try it in another terminal:\n"
      "\n"
      "  {3} put greeting hello\n"
      "  {3} get greeting\n"
      "\n"
      "Ctrl-C stops the node. The data is kept; delete its directory to start over.\n",
      config.listen, config.http_listen, error ? config.data_dir : data.string(), kvctl, scheme,
      more);
}

std::string PhaseText(Server::Phase phase, const std::string& address) {
  switch (phase) {
    case Server::Phase::kBootstrapping:
      return "Waiting for the other nodes, to bootstrap or join a cluster";
    case Server::Phase::kJoining:
      return "Waiting to join a cluster";
    case Server::Phase::kNoLeader:
      return "Waiting for a leader; a majority of the voters must be running";
    case Server::Phase::kServing:
      return "Serving on " + address;
    case Server::Phase::kSlowDisk:
      return "Not serving: the disk is slow or does not respond";
    case Server::Phase::kRemoved:
      return "Not serving: this node was removed from the cluster";
  }
  return "";
}

}  // namespace

Announcer::Announcer(const Config& config, std::string notify_socket)
    : notifier_(std::move(notify_socket)),
      address_(config.advertise),
      banner_(config.dev ? DevBanner(config) : "") {}

void Announcer::Recovering() {
  // A failure is reported by a later notification, once the log is open.
  notifier_.Send("STATUS=Opening the data directory and replaying the write-ahead log")
      .IgnoreError();
}

std::optional<Duration> Announcer::Poll(Server::Phase phase) {
  const bool serving = phase == Server::Phase::kServing;
  if (serving && !banner_.empty()) {
    std::fputs(std::exchange(banner_, "").c_str(), stdout);
    std::fflush(stdout);
  }
  const MonoTime now = RealClock().Now();
  if (!listening_since_) listening_since_ = now;
  const bool ready = serving || now - *listening_since_ >= kQuorumWaitMax;
  const bool send_ready = ready && !ready_sent_;
  // A notification that fails is sent again by the next call.
  if ((send_ready || phase != reported_) &&
      Notify(
          fmt::format("{}STATUS={}", send_ready ? "READY=1\n" : "", PhaseText(phase, address_)))) {
    reported_ = phase;
    ready_sent_ |= send_ready;
  }
  if (!banner_.empty()) return kStartingPollPeriod;
  if (!notifier_.enabled()) return std::nullopt;
  return ready || ready_sent_ ? kRunningPollPeriod : kStartingPollPeriod;
}

void Announcer::Stopping(Duration limit) {
  // With the extension, a long --shutdown-grace needs no matching TimeoutStopSec= in the unit.
  Notify(
      fmt::format("STOPPING=1\nSTATUS=Transferring leadership and flushing\n"
                  "EXTEND_TIMEOUT_USEC={}",
                  std::chrono::duration_cast<std::chrono::microseconds>(limit).count()));
}

bool Announcer::Notify(const std::string& lines) {
  const Status sent = notifier_.Send(lines);
  if (!sent.ok() && !std::exchange(failure_logged_, true)) {
    // A running server turns what is written to stderr into a warning in its log.
    std::fprintf(stderr, "%s\n", std::string(MessageOf(sent)).c_str());
  }
  return sent.ok();
}

}  // namespace flotilla
