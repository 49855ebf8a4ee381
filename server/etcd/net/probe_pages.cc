#include "server/etcd/net/probe_pages.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <future>
#include <memory>

#include "base/clock.h"
#include "server/etcd/api/member_health.h"
#include "server/etcd/api/members.h"
#include "shard/directory/tenancy.h"

namespace flotilla::etcd {
namespace {

constexpr std::string_view kSerializableRead = "serializable_read";
constexpr std::string_view kLinearizableRead = "linearizable_read";
constexpr std::string_view kDataCorruption = "data_corruption";
constexpr std::array kReadinessChecks{kDataCorruption, kSerializableRead, kLinearizableRead,
                                      std::string_view("non_learner")};
constexpr Duration kLivenessTimeout = std::chrono::seconds(5);
constexpr char kJsonType[] = "application/json";

bool HasArgument(const ProbePages::Query& query, std::string_view name, std::string_view value) {
  return std::ranges::any_of(
      query, [&](const auto& one) { return one.first == name && one.second == value; });
}

}  // namespace

std::optional<HttpServer::Page> ProbePages::Serve(std::string_view path, const Query& query,
                                                  const std::string& tenant) {
  if (path == "/version") {
    const Settings& settings = world_.frontend->options().settings;
    return HttpServer::Page{
        .type = kJsonType,
        .body = fmt::format(R"({{"etcdserver":"{0}","etcdcluster":"{1}","storage":"{1}"}})",
                            settings.version, settings.cluster_version())};
  }
  if (path == "/health") return Health(query, tenant);
  if (path == "/metrics" && !tenant.empty())
    return HttpServer::Page{.type = kMetricsPageType, .body = metrics_.RenderForTenant(tenant)};
  if (path == "/metrics") {
    return MetricsPage::Serve(*world_.node, std::bind_front(&EtcdMetricsPage::Render, &metrics_));
  }
  for (const std::string_view root : {"/livez", "/readyz"}) {
    if (path.starts_with(root))
      return RunChecks(root == "/readyz", path.substr(root.size()), query, tenant);
  }
  return std::nullopt;
}

std::vector<pb::AlarmMember> ProbePages::Alarms(const std::string& tenant) const {
  return AlarmsOf(*world_.node, KeyspaceOf(tenant), !tenant.empty(), /*whole_cluster=*/false);
}

HttpServer::Page ProbePages::Health(const Query& query, const std::string& tenant) const {
  std::string reason;
  for (const pb::AlarmMember& alarm : Alarms(tenant)) {
    const std::string& name = pb::AlarmType_Name(alarm.alarm());
    if (reason.empty() && !HasArgument(query, "exclude", name)) reason = "ALARM " + name;
  }
  const bool serializable = HasArgument(query, "serializable", "true");
  if (reason.empty() && !serializable && !world_.node->HasLeader()) reason = "RAFT NO LEADER";
  if (reason.empty()) {
    Frontend& frontend = *world_.frontend;
    std::string failure = Check(serializable ? kSerializableRead : kLinearizableRead, tenant);
    if (failure.empty() && !serializable)
      failure = frontend.health().CheckCluster(*world_.node, KeyspaceOf(tenant));
    if (!failure.empty()) reason = "RANGE ERROR:" + failure;
  }
  return {.code = reason.empty() ? 200 : 503,
          .type = kJsonType,
          .body = fmt::format(R"({{"health":"{}","reason":"{}"}})", reason.empty(), reason)};
}

std::optional<HttpServer::Page> ProbePages::RunChecks(bool readiness, std::string_view path,
                                                      const Query& query,
                                                      const std::string& tenant) const {
  std::string report;
  bool failed = false;
  for (const std::string_view name : kReadinessChecks) {
    const bool chosen =
        path.empty() ? !HasArgument(query, "exclude", name) : path == fmt::format("/{}", name);
    if (!chosen || (!readiness && name != kSerializableRead)) continue;
    const std::string failure = Check(name, tenant);
    failed = failed || !failure.empty();
    report += failure.empty() ? fmt::format("[+]{} ok\n", name)
                              : fmt::format("[-]{} failed: {}\n", name, failure);
  }
  if (report.empty() && !path.empty()) return std::nullopt;
  if (failed) return HttpServer::Page{.code = 503, .body = report + "\n"};
  const bool verbose = std::ranges::contains(query, "verbose", &Query::value_type::first);
  return HttpServer::Page{.body = (verbose ? report : "") + "ok\n"};
}

// A full node stays ready, because it serves the deletions that make room.
std::string ProbePages::Check(std::string_view name, const std::string& tenant) const {
  Node& node = *world_.node;
  if (name == kLinearizableRead) {
    if (!world_.healthy()) return "the node cannot reach a quorum";
    if (!tenant.empty() && !HasTenantKeyspace(*node.DirectoryView(), tenant))
      return "the tenant has no keyspace";
    return world_.frontend->health().CheckCaughtUp(node);
  }
  if (name == kSerializableRead) {
    const auto ran = std::make_shared<std::promise<void>>();
    const std::future<void> done = ran->get_future();
    world_.frontend->Ping([ran] { ran->set_value(); });
    return done.wait_for(kLivenessTimeout) == std::future_status::ready
               ? ""
               : "the node serves no calls";
  }
  if (name == kDataCorruption) {
    const auto alarms = Alarms(tenant);
    return std::ranges::contains(alarms, pb::CORRUPT, &pb::AlarmMember::alarm)
               ? "alarm activated: CORRUPT"
               : "";
  }
  return IsLearner(*node.DirectoryView(), node.gateway().self()) ? "not supported for learner" : "";
}

}  // namespace flotilla::etcd
