#include "node/lease/monitor_calls.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/planted.h"
#include "base/task_status.h"

namespace flotilla {
namespace {

constexpr Duration kMonitorTimeout = std::chrono::milliseconds(200);
constexpr Duration kMonitorSuspension = std::chrono::seconds(2);

MonitorCalls::Request TimersRequestOf(const std::vector<MonitorCalls::Row>& rows, bool renew) {
  MonitorCalls::Request request;
  request.set_renew(renew);
  for (const MonitorCalls::Row& row : rows) {
    MonitorCalls::Request::Lease& lease = *request.add_leases();
    lease.set_id(row.id.value());
    lease.set_renewal(row.version.value());
  }
  return request;
}

}  // namespace

MonitorCalls::MonitorCalls(World world) : world_(std::move(world)) {
  world_.calls->Handle(raft::PeerMethod::kLeaseTimers, [this](NodeId, std::uint64_t,
                                                              const Bytes& body,
                                                              raft::PeerCalls::Reply reply) {
    Request request;
    if (!request.ParseFromString(std::string(body.view()))) return reply(Bytes());
    world_.strand->Post([this, request = std::move(request), reply = std::move(reply)]() mutable {
      reply(Bytes(world_.serve(request).SerializeAsString()));
    });
  });
}

std::set<NodeId> MonitorCalls::Monitors() const {
  if (world_.client->image()->cluster_version() < kMemoryRenewalsVersion) return {};
  return world_.voters();
}

Task<Status> MonitorCalls::Ask(NodeId monitor, const Request* request, Response* response) const {
  if (monitor == world_.client->self()) {
    *response = world_.serve(*request);
    co_return absl::OkStatus();
  }
  const auto call = [&](auto done) {
    world_.calls->Call(monitor, raft::PeerMethod::kLeaseTimers, Bytes(request->SerializeAsString()),
                       kMonitorTimeout, {}, std::move(done));
  };
  CO_ASSIGN_OR_RETURN(const Bytes body, co_await AwaitResult<Bytes>(call));
  if (response->ParseFromString(std::string(body.view())) &&
      response->timers_size() == request->leases_size()) {
    co_return absl::OkStatus();
  }
  response->Clear();
  co_return Error(Reason::kUnreachable, "a lease monitor sent a malformed response");
}

Task<std::set<LeaseId>> MonitorCalls::Renew(std::set<NodeId> monitors, std::vector<Row> rows) {
  std::set<LeaseId> renewed;
  if (monitors.empty() || rows.empty() || world_.client->Now() < suspended_until_)
    co_return renewed;
  const Request request = TimersRequestOf(rows, /*renew=*/true);
  std::vector<Response> responses(monitors.size());
  std::vector<Task<Status>> calls;
  calls.reserve(monitors.size());
  for (const NodeId monitor : monitors)
    calls.push_back(Ask(monitor, &request, &responses[calls.size()]));
  const Status asked = co_await RunConcurrently(std::move(calls), monitors.size());
  if (!asked.ok() && !Planted(Plant::kRenewalSkipsMonitor)) {
    suspended_until_ = world_.client->Now() + kMonitorSuspension;
    co_return renewed;
  }
  for (const Row& row : rows) renewed.insert(row.id);
  for (const Response& response : responses) {
    for (auto row = rows.begin(); const Response::Timer& timer : response.timers()) {
      if (!timer.renewable()) renewed.erase(row->id);
      ++row;
    }
  }
  co_return renewed;
}

Task<std::vector<std::optional<Duration>>> MonitorCalls::Remaining(std::set<NodeId> monitors,
                                                                   std::vector<Row> rows) const {
  std::vector<std::optional<Duration>> remaining(rows.size());
  const Request request = TimersRequestOf(rows, /*renew=*/false);
  std::vector<NodeId> order(monitors.begin(), monitors.end());
  std::ranges::partition(order, [this](NodeId node) { return node == world_.client->self(); });
  // A monitor that has restarted counts from its start, so another may end the lease sooner.
  for (const NodeId monitor : order) {
    Response response;
    const Status asked = co_await Ask(monitor, &request, &response);
    for (auto least = remaining.begin(); const Response::Timer& timer : response.timers()) {
      const Duration left = std::chrono::milliseconds(timer.remaining_ms());
      if (timer.has_remaining_ms()) *least = std::min(least->value_or(left), left);
      ++least;
    }
    if (asked.ok() && std::ranges::all_of(response.timers(), &Response::Timer::renewable)) break;
  }
  co_return remaining;
}

}  // namespace flotilla
