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

// While the cluster works, one of such monitors runs.
bool IsMajorityOf(const std::set<NodeId>& monitors, const std::set<NodeId>& voters) {
  return 2 * monitors.size() > voters.size() && std::ranges::includes(voters, monitors);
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
  const std::set<NodeId> voters = world_.voters();
  std::set<NodeId> responding = voters;
  std::erase_if(responding, [this](NodeId node) { return IsSuspended(node); });
  return IsMajorityOf(responding, voters) ? responding : voters;
}

bool MonitorCalls::IsSuspended(NodeId monitor) const {
  const auto until = suspended_.find(monitor);
  return until != suspended_.end() && world_.client->Now() < until->second;
}

Task<Status> MonitorCalls::Ask(NodeId monitor, const Request* request, Response* response) {
  if (monitor == world_.client->self()) {
    *response = world_.serve(*request);
    co_return absl::OkStatus();
  }
  if (IsSuspended(monitor)) co_return Error(Reason::kUnreachable, "a lease monitor is silent");
  const auto call = [&](auto done) {
    world_.calls->Call(monitor, raft::PeerMethod::kLeaseTimers, Bytes(request->SerializeAsString()),
                       kMonitorTimeout, {}, std::move(done));
  };
  const StatusOr<Bytes> body = co_await AwaitResult<Bytes>(call);
  if (body.ok() && response->ParseFromString(std::string(body->view())) &&
      response->timers_size() == request->leases_size()) {
    co_return absl::OkStatus();
  }
  response->Clear();
  suspended_[monitor] = world_.client->Now() + kMonitorSuspension;
  co_return Error(Reason::kUnreachable, "a lease monitor gave no valid response");
}

Task<std::set<LeaseId>> MonitorCalls::Renew(std::set<NodeId> monitors, std::vector<Row> rows) {
  std::set<LeaseId> renewed;
  if (!IsMajorityOf(monitors, world_.voters())) co_return renewed;
  const Request request = TimersRequestOf(rows, /*renew=*/true);
  std::vector<Response> responses(monitors.size());
  std::vector<Task<Status>> calls;
  calls.reserve(monitors.size());
  for (const NodeId monitor : monitors)
    calls.push_back(Ask(monitor, &request, &responses[calls.size()]));
  const Status asked = co_await RunConcurrently(std::move(calls), monitors.size());
  if (!asked.ok() && !Planted(Plant::kRenewalSkipsMonitor)) co_return renewed;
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
                                                                   std::vector<Row> rows) {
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
