#include "client/internal/transport/connection_pool.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace flotilla::client {
namespace {

using ConnectionState = PooledConnection::State;

// The stall timeout is this many times longer if there is no other node to turn to.
constexpr int kLastNodeTimeoutFactor = 8;
// A connection that has timed out during a send is checked again after this long.
constexpr Duration kRecheckDelay = std::chrono::milliseconds(4);

}  // namespace

ConnectionPool::ConnectionPool(const ClientOptions* options, Connector* connector, Alarm* alarm,
                               ListenerSource listener)
    : options_(options),
      connector_(connector),
      alarm_(alarm),
      listener_(std::move(listener)),
      stall_timeout_(options->stall_timeout) {
  CHECK_GT(options_->max_pool_size, 0u);
}

std::size_t ConnectionPool::InFlightTo(const std::string& address) const {
  const auto found = by_address_.find(address);
  if (found == by_address_.end()) return 0;
  std::size_t requests = 0;
  for (const auto& connection : found->second) requests += connection->in_flight;
  return requests;
}

bool ConnectionPool::EnsureConnection(const std::string& address, MonoTime now) {
  const Connections& connections = by_address_[address];
  if (connections.empty()) Open(address, now);
  return std::ranges::any_of(connections,
                             [](const auto& one) { return one->state == ConnectionState::kUp; });
}

std::shared_ptr<PooledConnection> ConnectionPool::Acquire(const std::string& address,
                                                          std::size_t backlog, MonoTime now) {
  const Connections& connections = by_address_[address];
  if (connections.empty()) {
    Open(address, now);
    return nullptr;
  }
  // One connection carries large batches more cheaply than two carry small ones. Another one is
  // used or opened only when a full batch is waiting.
  if (backlog < options_->batch_requests_max) {
    return connections.front()->ReadyToSend() ? connections.front() : nullptr;
  }
  bool connecting = false;
  for (const auto& connection : connections) {
    if (connection->ReadyToSend()) return connection;
    connecting |= connection->state == ConnectionState::kConnecting;
  }
  if (!connecting && connections.size() < options_->max_pool_size) Open(address, now);
  return nullptr;
}

void ConnectionPool::Open(const std::string& address, MonoTime now) {
  auto connection = std::make_shared<PooledConnection>(listener_(), address, now);
  by_address_[address].push_back(connection);
  alarm_->RingBy(now + options_->connection_timeout, now);
  connection->stream = connector_->Connect(address, connection);
}

void ConnectionPool::BeginBatch(PooledConnection& connection, std::size_t requests,
                                std::size_t bytes, MonoTime now) {
  connection.in_flight_bytes += bytes;
  connection.pace.Sent(now, requests);
  if (!connection.AwaitsResponse()) {
    connection.last_heard = now;  // Silence counts from here.
    alarm_->RingBy(now + stall_timeout_.With(connection.in_flight_bytes, now), now);
  }
  connection.in_flight += requests;
  in_flight_ += requests;
  connection.BeginSend();
}

ConnectionPool::Connections ConnectionPool::BeginProbes() {
  Connections ready;
  for (auto& connection : std::exchange(to_probe_, {})) {
    if (!connection->ReadyToSend()) continue;
    connection->BeginSend();
    ready.push_back(std::move(connection));
  }
  return ready;
}

void ConnectionPool::EndRequest(PooledConnection& connection, std::size_t bytes) {
  --connection.in_flight;
  connection.in_flight_bytes -= bytes;
  --in_flight_;
}

void ConnectionPool::OnConnected(PooledConnection& connection, MonoTime now) {
  connection.state = ConnectionState::kUp;
  stall_timeout_.Connected(connection.address, now - connection.last_heard);
  connection.last_heard = now;
  if (by_address_[connection.address].size() > options_->min_idle) {
    alarm_->RingBy(now + options_->idle_timeout, now);
  }
  // A node that is being probed because there was no other may now have an alternative.
  const auto probed = [](const auto& entry) {
    return std::ranges::any_of(entry.second, [](const auto& one) { return one->probing; });
  };
  if (std::ranges::any_of(by_address_, probed)) alarm_->RingBy(now, now);
}

void ConnectionPool::OnHeard(PooledConnection& connection, MonoTime now) {
  connection.last_heard = now;
  connection.calls_timed_out = false;
  // During the probe, the alarm was set for the longer timeout.
  if (std::exchange(connection.probing, false)) {
    alarm_->RingBy(now + stall_timeout_.With(connection.in_flight_bytes, now), now);
  }
}

void ConnectionPool::RecordLatency(PooledConnection& connection, Duration slowest,
                                   std::size_t bytes) {
  stall_timeout_.Answered(slowest, bytes);
  connection.pace.Learn(slowest);
}

ConnectionPool::Timeouts ConnectionPool::CheckTimeouts(
    MonoTime now, absl::FunctionRef<bool(const std::string&)> has_alternative) {
  Timeouts timeouts;
  const PooledConnection* stalled = nullptr;
  for (const auto& [address, connections] : by_address_) {
    std::size_t spare = connections.size() - std::min(connections.size(), options_->min_idle);
    // Newest first, because the oldest connection is the one in use.
    for (auto it = connections.rbegin(); it != connections.rend(); ++it) {
      const std::shared_ptr<PooledConnection>& connection = *it;
      MonoTime due;
      Status error;
      if (connection->state == ConnectionState::kConnecting) {
        due = connection->last_heard + options_->connection_timeout;
        error =
            Error(Reason::kUnreachable, fmt::format("no connection to {} within {:g} s", address,
                                                    InSeconds(options_->connection_timeout)));
      } else if (connection->AwaitsResponse()) {
        Duration timeout = stall_timeout_.With(connection->in_flight_bytes, now);
        if (!has_alternative(address)) {
          timeout = ProbeLastNode(connection, timeout, now);
          timeouts.needs_alternative |= connection->probing;
        }
        due = connection->last_heard + timeout;
        error = Error(Reason::kUnreachable,
                      fmt::format("{} has not responded for {:g} s", address, InSeconds(timeout)));
      } else if (spare > 0) {
        --spare;
        due = connection->last_heard + options_->idle_timeout;
      } else {
        continue;
      }
      if (due <= now && connection->senders == 0) {
        if (connection->AwaitsResponse()) stalled = connection.get();
        timeouts.expired.push_back({.connection = connection, .error = std::move(error)});
      } else {
        alarm_->RingBy(std::max(due, now + kRecheckDelay), now);
      }
    }
  }
  if (stalled != nullptr) stall_timeout_.RanOut(stalled->address, stalled->in_flight_bytes, now);
  return timeouts;
}

// Leaving the only node gains little, so a probe first tells whether it is slow or gone.
Duration ConnectionPool::ProbeLastNode(const std::shared_ptr<PooledConnection>& connection,
                                       Duration timeout, MonoTime now) {
  if (!connection->probing) {
    if (now < connection->last_heard + timeout) return timeout;
    connection->probing = true;
    to_probe_.push_back(connection);
  }
  alarm_->RingBy(now + timeout, now);  // Another node may be connected by then.
  return timeout * kLastNodeTimeoutFactor;
}

void ConnectionPool::Remove(PooledConnection& connection) {
  if (connection.state == ConnectionState::kConnecting) {
    stall_timeout_.Unreachable(connection.address);
  }
  connection.state = ConnectionState::kDown;
  const auto entry = by_address_.find(connection.address);
  CHECK(entry != by_address_.end());
  std::erase_if(entry->second, [&](const auto& other) { return other.get() == &connection; });
  if (entry->second.empty()) by_address_.erase(entry);
}

void ConnectionPool::CloseAll() {
  for (const auto& [address, connections] : by_address_) {
    for (const auto& connection : connections) {
      connection->state = ConnectionState::kDown;
      // A connection and its stream hold each other until the stream has closed, which may never
      // happen if the executor stops next. A stream that has closed during shutdown is null.
      if (const auto stream = std::exchange(connection->stream, nullptr)) stream->Close();
    }
  }
  by_address_.clear();
}

}  // namespace flotilla::client
