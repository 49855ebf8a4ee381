#include "client/internal/dispatch/dispatcher.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/backoff.h"
#include "client/errors.h"
#include "client/internal/policy/retry.h"
#include "client/internal/wire/wire.h"

namespace flotilla::client {
namespace {

// After a broken connection, a call with more failed attempts than this backs off.
constexpr std::uint32_t kImmediateRetriesMax = 2;

// Servers accept messages of 96 MiB, and close the connection at a larger one.
constexpr std::size_t kCallBytesMax = 95 << 20;

// Returns zero if the error has no such metadata.
Timestamp TimestampIn(const Status& error, std::string_view key) {
  const ErrorMetadata metadata = MetadataOf(error);
  const auto found = metadata.find(std::string(key));
  std::uint64_t value = 0;
  if (found != metadata.end()) {
    const std::string& text = found->second;
    std::from_chars(text.data(), text.data() + text.size(), value);
  }
  return Timestamp(value);
}

std::uint64_t DrawClientId(Random& random) {
  std::uint64_t id = 0;
  while (id == 0) id = random.Next();
  return id;
}

void RefuseCall(Call& call, Reason reason, const std::string& message) {
  call.outcome = Error(reason, message);
  RunCallback(call);
}

Status CallExpiryError(const Call& call, const Routes& routes, bool wait_for_ready) {
  if (call.connection != nullptr && ReasonOf(call.last_error) != Reason::kNoQuorum) {
    return Error(Reason::kDeadlineExceeded,
                 fmt::format("{} did not respond before the deadline", call.connection->address));
  }
  if (!call.last_error.ok()) {
    // The cause of the failed attempts says more than the deadline does.
    return Error(ReasonOf(call.last_error),
                 fmt::format("{} (gave up at the deadline, after {} attempts)",
                             MessageOf(call.last_error), call.attempts),
                 MetadataOf(call.last_error));
  }
  if (!wait_for_ready && routes.AnyOnlySilent()) return routes.Unreachable();
  return Error(Reason::kDeadlineExceeded,
               fmt::format("the deadline passed before the request was sent ({})",
                           MessageOf(routes.Unreachable())));
}

}  // namespace

Dispatcher::Dispatcher(const ClientOptions& options, const ClientWorld& world)
    : options_(options),
      clock_(world.clock),
      alarm_(world.executor->NewStrand("client"), [this] { return weak_from_this(); }),
      random_(world.seed),
      routes_(options.endpoints, random_.Fork()),
      replica_choice_(random_.Fork()),
      topology_(world.connector, options.connection_timeout, &routes_,
                [this] { return weak_from_this(); }),
      calls_(
          options.write_window_max, [random = &random_] { return DrawClientId(*random); }, &queue_),
      pool_(&options_, world.connector, &alarm_, [this] { return weak_from_this(); }),
      window_(options.outstanding_max) {
  CHECK_GT(options_.outstanding_max, 0u);
  CHECK_GT(options_.batch_requests_max, 0u);
}

void Dispatcher::Submit(std::unique_ptr<Call> call, Duration timeout, Admission admission) {
  if (call->bytes > kCallBytesMax) {
    const bool one = call->request.has_put() || call->request.has_compare_and_set();
    RefuseCall(
        *call, one ? Reason::kValueTooLarge : Reason::kBatchTooLarge,
        fmt::format("the request has {} bytes; the limit is {}", call->bytes, kCallBytesMax));
    return;
  }
  const MonoTime now = clock_->Now();
  call->deadline = now + (timeout > Duration::zero() ? timeout : options_.timeout);
  bool stopping = false;
  {
    const MutexLock lock(mutex_);
    stopping = stopping_;
    const bool admitted =
        admission == Admission::kAlways || calls_.size() < options_.outstanding_max;
    if (admitted && !stopping) {
      calls_.Add(std::move(call));
      alarm_.RingBy(calls_.NextDeadline(), now);
      Drive();
      return;
    }
  }
  if (stopping) {
    RefuseCall(*call, Reason::kCancelled, "the client is shutting down");
  } else {
    RefuseCall(*call, Reason::kOverloaded,
               fmt::format("{} calls are outstanding, which is this client's limit: "
                           "wait for responses, or raise outstanding_max",
                           options_.outstanding_max));
  }
}

void Dispatcher::Shutdown() {
  const MutexLock lock(mutex_);
  if (stopping_) {  // Another thread is shutting down, or has done so.
    while (!shut_down_) idle_.Wait(mutex_);
    return;
  }
  stopping_ = true;
  while (busy_ > 0) idle_.Wait(mutex_);
  const Status cancelled = Error(Reason::kCancelled, "the client was shut down");
  for (Call* call : calls_.All()) {
    if (call->connection != nullptr) call->perhaps = call->is_write;
    FailCall(call, cancelled);
  }
  pool_.CloseAll();
  topology_.Stop();
  const Calls failed = std::exchange(failed_, {});
  mutex_.Unlock();
  for (const auto& call : failed) RunCallback(*call);
  mutex_.Lock();
  shut_down_ = true;
  idle_.NotifyAll();
}

std::string Dispatcher::LeaderOf(std::string_view keyspace, std::string_view key) {
  const MutexLock lock(mutex_);
  const GroupId group = topology_.shard_map().Locate(keyspace, key);
  return group ? routes_.AddressOfLeader(group) : std::string();
}

void Dispatcher::HeardOfLeader(const std::string& address, GroupId group, NodeId leader) {
  const MutexLock lock(mutex_);
  if (!stopping_) topology_.OnLeaderHint(address, group, leader, clock_->Now());
}

void Dispatcher::OnAlarm(MonoTime set_for) {
  const MutexLock lock(mutex_);
  if (stopping_ || !alarm_.Acknowledge(set_for)) return;
  const MonoTime now = clock_->Now();
  ExpireCalls(now);
  ExpireConnections(now);
  alarm_.RingBy(calls_.RetryDue(now), now);
  Drive();
}

void Dispatcher::OnConnected(PooledConnection& connection, Timestamp newest) {
  const MutexLock lock(mutex_);
  calls_.ObserveTimestamp(newest);
  if (stopping_ || connection.state != PooledConnection::State::kConnecting) return;
  pool_.OnConnected(connection, clock_->Now());
  routes_.Worked(connection.address);
  Drive();
}

void Dispatcher::OnSent(PooledConnection& connection) {
  const MutexLock lock(mutex_);
  connection.sending = false;
  Drive();
}

void Dispatcher::OnResponses(PooledConnection& connection, v1::PipelineResponse& responses) {
  Calls succeeded;
  succeeded.reserve(static_cast<std::size_t>(responses.responses_size()));
  const MutexLock lock(mutex_);
  if (stopping_) return;
  const MonoTime now = clock_->Now();
  pool_.OnHeard(connection, now);
  if (responses.responses().empty()) return;  // It responds to a probe.
  MatchResponses(connection, responses, now, succeeded);
  ++corked_;
  ++busy_;
  mutex_.Unlock();
  for (const auto& call : succeeded) RunCallback(*call);
  succeeded.clear();
  mutex_.Lock();
  --corked_;
  Drive();
  if (--busy_ == 0) idle_.NotifyAll();
}

void Dispatcher::OnClosed(PooledConnection& connection, const Status& status) {
  const MutexLock lock(mutex_);
  // Another thread may be about to use the stream, or be reading the calls' requests.
  while (connection.senders > 0) send_done_.Wait(mutex_);
  connection.stream.reset();
  if (stopping_ || connection.state == PooledConnection::State::kDown) return;
  FailConnection(connection, status);
  if (IsAccessRefusal(status)) {
    for (Call* call : calls_.All()) {
      if (call->connection == nullptr) FailCall(call, status);
    }
  }
  Drive();
}

void Dispatcher::OnDirectory(const v1::WatchDirectoryResponse& change) {
  const MutexLock lock(mutex_);
  if (stopping_) return;
  topology_.OnDirectory(change);
  queue_.Unroute();
  Drive();
}

void Dispatcher::OnDirectoryClosed(const Status& status) {
  const MutexLock lock(mutex_);
  topology_.OnDirectoryClosed(status);
}

void Dispatcher::OnMembers(const StatusOr<std::vector<MemberAddress>>& members) {
  const MutexLock lock(mutex_);
  if (!stopping_) topology_.OnMembers(members);
}

void Dispatcher::MatchResponses(PooledConnection& connection, v1::PipelineResponse& responses,
                                MonoTime now, Calls& succeeded) {
  const std::size_t in_flight_before = pool_.in_flight();
  const std::size_t bytes_before = connection.in_flight_bytes;
  std::size_t overloaded = 0;
  Duration slowest{0};
  std::uint64_t newest = 0;
  // Consecutive responses of one group say the same about its leader.
  NodeId last_leader;
  GroupId last_group;
  for (v1::Response& response : *responses.mutable_responses()) {
    Call* call = calls_.Find(response.id());
    // The call may have ended, or have been sent elsewhere.
    if (call == nullptr || call->connection != &connection) continue;
    slowest = std::max(slowest, now - call->sent);
    connection.pace.Answered(call->sent);
    if (response.has_error()) {
      const Status error = FromWire(response.error());
      if (ReasonOf(error) == Reason::kOverloaded) ++overloaded;
      FailAttempt(call, error, now);
      continue;
    }
    if (!Fits(*call, response)) {
      const std::string message =
          fmt::format("{} sent a response that does not match the request", connection.address);
      FailAttempt(call, Error(Reason::kInternal, message), now);
      continue;
    }
    const v1::ResponseHeader& header = *HeaderOf(response);
    newest = std::max(newest, header.timestamp());
    const GroupId group(header.group_id());
    const NodeId leader(header.leader_id() != 0 ? header.leader_id() : header.node_id());
    if (call->any_replica) {
      replica_choice_.Answered(connection.address, now - call->sent,
                               std::chrono::seconds(header.staleness().seconds()));
      topology_.OnLeaderHint(connection.address, group, NodeId(header.leader_id()), now);
    } else if (leader != last_leader || group != last_group) {
      last_leader = leader;
      last_group = group;
      topology_.OnServedByLeader(connection.address, group, leader, now);
    }
    call->response = &response;
    Detach(call);
    succeeded.push_back(calls_.Remove(call));
  }
  session_->Saw(Timestamp(newest));
  pool_.RecordLatency(connection, slowest, bytes_before - connection.in_flight_bytes);
  window_.Answered(in_flight_before, overloaded, succeeded.size());
}

void Dispatcher::ExpireCalls(MonoTime now) {
  bool check_again = false;
  for (Call* call : calls_.Expired(now)) {
    if (PooledConnection* const connection = call->connection) {
      if (connection->senders > 0) {
        check_again = true;  // Another thread may be reading the call's request.
        continue;
      }
      if (call->is_write) call->perhaps = true;
      if (connection->last_heard <= call->sent) connection->calls_timed_out = true;
    }
    FailCall(call, CallExpiryError(*call, routes_, options_.wait_for_ready));
  }
  if (check_again) alarm_.RingBy(now + Deadlines::kBucket, now);
  const MonoTime next = calls_.NextDeadline();
  if (next > now) alarm_.RingBy(next, now);
}

void Dispatcher::ExpireConnections(MonoTime now) {
  const ConnectionPool::Timeouts timeouts =
      pool_.CheckTimeouts(now, [&](const std::string& address) {
        mutex_.AssertHeld();
        return routes_.AnyBut(address, now);
      });
  for (const auto& [connection, error] : timeouts.expired) {
    connection->stream->Close();
    if (error.ok()) {
      pool_.Remove(*connection);
      continue;
    }
    FailConnection(*connection, error);
    routes_.WasOnlySilent(connection->address);
  }
  if (timeouts.needs_alternative) Redial(now, /*untried=*/true);
}

void Dispatcher::FailConnection(PooledConnection& connection, const Status& status) {
  const MonoTime now = clock_->Now();
  routes_.Failed(connection.address, status, now);
  if (connection.in_flight > 0) {
    for (Call* call : calls_.All()) {
      if (call->connection != &connection) continue;
      Detach(call);
      call->perhaps = call->perhaps || call->is_write;
      // A lost quorum is the cause of a dead or silent connection, and says more.
      if (ReasonOf(call->last_error) != Reason::kNoQuorum) call->last_error = status;
      ++call->attempts;
      Retry(call, /*immediately=*/call->attempts <= kImmediateRetriesMax, now);
    }
  }
  pool_.Remove(connection);
}

void Dispatcher::FailAttempt(Call* call, const Status& error, MonoTime now) {
  const std::string& address = call->connection->address;
  Detach(call);
  const Reason reason = ReasonOf(error);
  if (reason == Reason::kSessionExpired) {
    // The next session must begin after what the server has forgotten.
    calls_.ObserveTimestamp(TimestampIn(error, kTimestampMetadata));
    if (calls_.Renumber(call)) {
      calls_.RetryNow(call);
      return;
    }
  }
  const Judgement judgement = JudgeFailure(error, call->is_write, call->redirects);
  call->perhaps = call->perhaps || judgement.perhaps;
  ++call->attempts;
  if (reason == Reason::kNotLeader) {
    const ErrorMetadata metadata = MetadataOf(error);
    const auto leader = metadata.find(std::string(kLeaderAddressMetadata));
    routes_.ForgetLeader(
        topology_.shard_map().Locate(options_.keyspace, RoutingKey(call->request)));
    routes_.LeaderIs(leader == metadata.end() ? std::string() : leader->second);
    ++call->redirects;
  } else if (reason == Reason::kNodeStopping || reason == Reason::kNotReady) {
    routes_.Declined(address, error, now);
  }
  if (reason == Reason::kConditionFailed) session_->Saw(TimestampIn(error, kActualVersionMetadata));
  // After this refusal, a retry can still learn the outcome of an earlier attempt.
  const bool can_learn_outcome = reason == Reason::kLagBoundReached && call->perhaps;
  // The last attempt may have had too little time to be told of the lost quorum again.
  const bool keeps_cause =
      reason == Reason::kDeadlineExceeded && ReasonOf(call->last_error) == Reason::kNoQuorum;
  if (judgement.next == NextStep::kFinish && !can_learn_outcome) {
    FailCall(call, keeps_cause ? call->last_error : error);
    return;
  }
  if (!keeps_cause) call->last_error = error;
  Retry(call, /*immediately=*/judgement.next == NextStep::kRetryAtOnce, now);
}

void Dispatcher::Retry(Call* call, bool immediately, MonoTime now) {
  if (immediately) {
    calls_.RetryNow(call);
    return;
  }
  const MonoTime at =
      now + BackoffPause(call->attempts, options_.backoff_min, options_.backoff_max, random_);
  calls_.RetryAt(call, at);
  alarm_.RingBy(at, now);
}

void Dispatcher::Detach(Call* call) {
  if (call->connection == nullptr) return;
  pool_.EndRequest(*std::exchange(call->connection, nullptr), call->bytes);
}

void Dispatcher::FailCall(Call* call, const Status& error) {
  call->outcome = FinalError(error, call->perhaps);
  Detach(call);
  failed_.push_back(calls_.Remove(call));
}

}  // namespace flotilla::client
