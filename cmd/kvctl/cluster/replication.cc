#include "cmd/kvctl/cluster/replication.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <vector>

#include "base/units.h"
#include "cmd/kvctl/cli/command.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

bool Asynchronous(const v1::Replication& replication) {
  return replication.mode() == v1::REPLICATION_MODE_ASYNC;
}

std::uint64_t Milliseconds(const google::protobuf::Duration& duration) {
  return static_cast<std::uint64_t>(duration.seconds()) * 1000 +
         static_cast<std::uint64_t>(duration.nanos()) / 1'000'000;
}

std::string TimeText(const google::protobuf::Duration& duration) {
  const std::uint64_t ms = Milliseconds(duration);
  return ms % 1000 == 0 ? fmt::format("{}s", ms / 1000) : fmt::format("{}ms", ms);
}

}  // namespace

void AddLagFlags(CLI::App& command, ReplicationFlags& flags, bool show_defaults) {
  AddOption(command, "--max-lag DURATION", flags.max_lag,
            "With async replication, how far followers may fall behind in time; 0 means no limit.")
      ->default_str(show_defaults ? "1s" : "");
  AddOption(command, "--max-lag-bytes SIZE", flags.max_lag_bytes,
            "The same limit in bytes of log; 0 means no limit.")
      ->default_str(show_defaults ? "64MiB" : "");
  AddOption(command, "--max-lag-entries N", flags.max_lag_entries,
            "The same limit in log entries; 0 means no limit.")
      ->default_str(show_defaults ? "0" : "");
  AddOption(command, "--at-max-lag ACTION", flags.at_max_lag,
            "What happens to writes at a lag limit: wait or refuse.")
      ->default_str(show_defaults ? "wait" : "")
      ->check(CLI::IsMember({"wait", "refuse"}));
}

Status FillReplication(const ReplicationFlags& flags, v1::Replication& out) {
  if (!flags.mode.empty()) {
    out.set_mode(flags.mode == "async" ? v1::REPLICATION_MODE_ASYNC : v1::REPLICATION_MODE_SYNC);
  }
  if (!flags.max_lag.empty()) {
    const StatusOr<Duration> lag = ParseDuration(flags.max_lag);
    if (!lag.ok()) return Annotate(lag.status(), "--max-lag");
    out.mutable_max_lag()->set_seconds(lag->count() / 1'000'000'000);
    out.mutable_max_lag()->set_nanos(static_cast<std::int32_t>(lag->count() % 1'000'000'000));
  }
  if (!flags.max_lag_bytes.empty()) {
    const StatusOr<std::uint64_t> bytes = ParseSize(flags.max_lag_bytes);
    if (!bytes.ok()) return Annotate(bytes.status(), "--max-lag-bytes");
    out.set_max_lag_bytes(*bytes);
  }
  if (!flags.max_lag_entries.empty()) {
    const StatusOr<std::uint64_t> entries = ParseUnsigned(flags.max_lag_entries);
    if (!entries.ok()) return Annotate(entries.status(), "--max-lag-entries");
    out.set_max_lag_entries(*entries);
  }
  if (!flags.at_max_lag.empty()) {
    out.set_at_max_lag(flags.at_max_lag == "refuse" ? v1::AT_MAX_LAG_REFUSE : v1::AT_MAX_LAG_WAIT);
  }
  return absl::OkStatus();
}

std::string ReplicationText(const v1::Replication& replication) {
  if (!Asynchronous(replication)) return "sync";
  std::vector<std::string> bounds;
  if (Milliseconds(replication.max_lag()) > 0) bounds.push_back(TimeText(replication.max_lag()));
  if (replication.max_lag_bytes() > 0) bounds.push_back(HumanBytes(replication.max_lag_bytes()));
  if (replication.max_lag_entries() > 0) {
    bounds.push_back(fmt::format("{} entries", replication.max_lag_entries()));
  }
  if (bounds.empty()) return "async, lag without bound";
  const bool refuse = replication.at_max_lag() == v1::AT_MAX_LAG_REFUSE;
  return fmt::format("async, lag up to {}; then writes {}", fmt::join(bounds, ", "),
                     refuse ? "are refused" : "wait");
}

std::string ReplicationJson(const v1::Replication& replication) {
  const bool refuse = replication.at_max_lag() == v1::AT_MAX_LAG_REFUSE;
  return JsonObject()
      .Text("mode", Asynchronous(replication) ? "async" : "sync")
      .Number64("max_lag_ms", Milliseconds(replication.max_lag()))
      .Number64("max_lag_bytes", replication.max_lag_bytes())
      .Number64("max_lag_entries", replication.max_lag_entries())
      .Text("at_max_lag", refuse ? "refuse" : "wait")
      .str();
}

std::string LagText(const v1::ReplicaLag& lag) {
  if (lag.entries() == 0) return "-";
  return fmt::format("{} entries, {}, {} ms", lag.entries(), HumanBytes(lag.bytes()),
                     Milliseconds(lag.time()));
}

void AddLag(const v1::ReplicaLag& lag, JsonObject& json) {
  json.Number64("lag_entries", lag.entries())
      .Number64("lag_bytes", lag.bytes())
      .Number64("lag_ms", Milliseconds(lag.time()));
}

}  // namespace flotilla::kvctl
