#include "shard/request/answers.h"

#include <absl/strings/numbers.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "kv/types/limits.h"

namespace flotilla {

Status GuardError(GuardFailure failure) {
  switch (failure) {
    case GuardFailure::kRegistrationStale:
      return Error(Reason::kConditionFailed, "the registration with the lease is stale");
    case GuardFailure::kLeaseFull:
      return Error(Reason::kBatchTooLarge,
                   "the lease has too many keys: use another lease, or finalize the upgrade, which "
                   "removes the limit");
    case GuardFailure::kLeaseNotFound:
      return Error(Reason::kLeaseNotFound,
                   "the lease has expired, was revoked, never existed, or belongs to another user: "
                   "grant a new one");
    case GuardFailure::kLockLost:
      break;
  }
  return Error(Reason::kLockLost,
               "the lock is no longer held with this fencing token, and nothing was written: "
               "acquire the lock again");
}

std::optional<GuardFailure> GuardFailureOf(const Status& status) {
  for (const GuardFailure failure : {GuardFailure::kRegistrationStale, GuardFailure::kLeaseFull,
                                     GuardFailure::kLeaseNotFound, GuardFailure::kLockLost}) {
    if (status == GuardError(failure)) return failure;
  }
  return std::nullopt;
}

Status Declined(const kv::WriteResult& result) {
  if (result.outcome == kv::WriteOutcome::kTooLarge) {
    return Error(Reason::kBatchTooLarge,
                 fmt::format("the write is too large (at most {} keys, and {} MiB if it spans "
                             "shards): split it, or delete smaller ranges",
                             kv::kBatchOpsMax, kv::kBatchBytesMax >> 20));
  }
  if (result.failed_op >= static_cast<std::uint32_t>(GuardFailure::kRegistrationStale)) {
    return GuardError(static_cast<GuardFailure>(result.failed_op));
  }
  const std::string found =
      result.actual_version ? fmt::format("the key has version {}", result.actual_version.value())
                            : std::string("the key does not exist");
  return Error(
      Reason::kConditionFailed,
      fmt::format("the condition of operation {} failed: {}; read the key again before retrying",
                  result.failed_op, found),
      {{std::string(kActualVersionMetadata), std::to_string(result.actual_version.value())},
       {"operation", std::to_string(result.failed_op)}});
}

GatewayAnswer WriteAnswer(const kv::WriteResult& result, const kv::Store& store, GroupId group,
                          NodeId node) {
  GatewayAnswer answer;
  answer.origin = {.group = group, .node = node, .timestamp = result.timestamp};
  switch (result.outcome) {
    case kv::WriteOutcome::kApplied:
    case kv::WriteOutcome::kRepeated:
      answer.result = result;
      break;
    case kv::WriteOutcome::kConditionFailed:
    case kv::WriteOutcome::kTooLarge:
      answer.status = Declined(result);
      break;
    case kv::WriteOutcome::kSessionExpired:
      answer.status =
          Error(Reason::kSessionExpired,
                "the result for this sequence number is no longer stored: read the keys to check "
                "the outcome, and continue with a new client id",
                {{std::string(kTimestampMetadata), std::to_string(result.timestamp.value())}});
      break;
    case kv::WriteOutcome::kWrongShard:
      answer.status = kv::WrongShard(group, store.range());
      break;
    case kv::WriteOutcome::kLocked:
      answer.status = kv::Preceded(*result.obstacle);
      break;
    case kv::WriteOutcome::kConflict:
      answer.status = kv::Conflict(*result.obstacle, result.actual_version);
      break;
    case kv::WriteOutcome::kTxnAborted:
      answer.status =
          Error(Reason::kTxnAborted,
                "the transaction was aborted (it expired, or was aborted on request): retry the "
                "transaction",
                {{std::string(kTimestampMetadata), std::to_string(result.timestamp.value())}});
      break;
    case kv::WriteOutcome::kTxnTooLate:
      answer.status = GivenUp(true, "the transaction expired");
      break;
    case kv::WriteOutcome::kTxnTooOld:
      answer.status = Error(Reason::kTimestampTooOld,
                            "the transaction is too old to commit and was rolled back: retry it, "
                            "and keep it shorter");
      break;
  }
  return answer;
}

namespace {

// Answers with more than this do not wait for others.
constexpr std::size_t kGatheredBytesMax = 1 << 20;
// Reads from memory share their threads with Raft. Beyond so many bytes they go on like those from
// disk.
constexpr std::size_t kInlineReadBytesMax = 2 << 20;

GatewayAnswer EvaluateRead(const GatewayRequest& request, kv::Store& store,
                           const EvaluationContext& context, bool memory_only) {
  const kv::MemoryOnlyReads scope(memory_only);
  GatewayAnswer answer;
  std::visit(
      [&]<class Call>(const Call& call) {
        if constexpr (StoreReadCall<Call>) {
          auto result = RequestTraits<Call>::Evaluate(call, store, context);
          if (result.ok()) {
            answer.result = *std::move(result);
          } else {
            answer.status = result.status();
          }
        } else {
          answer.status = Error(Reason::kInternal, "a write request reached the read path");
        }
      },
      request.call);
  return answer;
}

// Answers reads of one store, and keeps those that have to wait.
class ReadServer {
 public:
  ReadServer(kv::Store& store, const AnswerOrigin& origin, AnswerCollector& answers,
             const ReadRules& rules)
      : store_(store), origin_(origin), answers_(answers), rules_(rules) {}

  Timestamp MomentOf(const GatewayRequest& request) const {
    const Timestamp as_of = AsOf(request);
    return as_of ? as_of : rules_.at;
  }

  // Gets of one keyspace and time, which need not be of one moment.
  struct Gets {
    kv::KeyspaceId keyspace;
    Timestamp as_of;
    std::vector<std::string_view> keys;
    std::vector<const Ticket*> tickets;
    std::size_t bytes_max = 0;  // that they have room for
  };
  void Answer(const Gets& gets) {
    std::optional<kv::Obstacle> obstacle;
    std::vector<std::size_t> missed;
    StatusOr<std::vector<kv::GetResult>> results = [&] {
      const kv::MemoryOnlyReads scope(memory_only());
      return store_.BatchGet(gets.keyspace, gets.keys,
                             {.as_of = gets.as_of,
                              .obstacle = &obstacle,
                              .one_moment = false,
                              .bytes_max = LimitNow(gets.bytes_max),
                              .not_in_memory = &missed});
    }();
    const Reason reason = ReasonOf(results.status());
    if (obstacle || TooOld(results.status()) || reason == Reason::kWrongShard ||
        reason == Reason::kBatchTooLarge) {
      // A key that is locked, or not the group's, or has a large value, is the matter of whoever
      // asked for it.
      for (const Ticket* ticket : gets.tickets) Answer(*ticket);
      return;
    }
    const AnswerOrigin origin = OriginNow(gets.as_of);
    std::vector<bool> deferred(gets.tickets.size());
    for (const std::size_t i : missed) {
      deferred[i] = true;
      rules_.not_in_memory->push_back(*gets.tickets[i]);
    }
    for (std::size_t i = 0; i < gets.tickets.size(); ++i) {
      if (deferred[i]) continue;
      GatewayAnswer answer;
      answer.origin = origin;
      if (results.ok()) {
        answer.result = std::move((*results)[i]);
      } else {
        answer.status = results.status();
      }
      Add(*gets.tickets[i], std::move(answer));
    }
  }

  void Answer(const Ticket& ticket) {
    const GatewayRequest& request = ticket.request();
    if (memory_only() && read_bytes_ > kInlineReadBytesMax)
      return rules_.not_in_memory->push_back(ticket);
    const std::size_t limit = LimitNow(request.answer_bytes_max);
    std::optional<kv::Obstacle> found;
    const Timestamp as_of = MomentOf(request);
    GatewayAnswer answer = EvaluateRead(
        request, store_,
        {.as_of = as_of, .conflict = Eventual(request) ? nullptr : &found, .bytes_max = limit},
        memory_only());
    const bool too_large = ReasonOf(answer.status) == Reason::kBatchTooLarge;
    if (too_large) read_bytes_ += limit;
    if (answer.status == kv::NotInMemory() ||
        (too_large && memory_only() && limit < request.answer_bytes_max)) {
      rules_.not_in_memory->push_back(ticket);
    } else if (found) {
      blocked_.push_back({.ticket = ticket, .obstacle = *std::move(found)});
    } else if (TooOld(answer.status)) {
      blocked_.push_back({.ticket = ticket, .obstacle = {}});
    } else {
      answer.origin = OriginNow(as_of);
      Add(ticket, std::move(answer));
    }
  }

  std::vector<Blocked> TakeBlocked() { return std::move(blocked_); }

 private:
  bool memory_only() const { return rules_.not_in_memory != nullptr; }
  std::size_t LimitNow(std::size_t bytes) const {
    return std::min(bytes, memory_only() ? kInlineReadBytesMax : kv::kBatchBytesMax);
  }

  void Add(const Ticket& ticket, GatewayAnswer answer) {
    const std::size_t bytes = WeightOf(answer);
    read_bytes_ += bytes;
    gathered_bytes_ += bytes;
    answers_.Add(ticket, std::move(answer));
    if (gathered_bytes_ <= kGatheredBytesMax) return;
    gathered_bytes_ = 0;
    answers_.Flush();
  }

  // After the read: nothing that it has seen is newer.
  AnswerOrigin OriginNow(Timestamp as_of) const {
    AnswerOrigin origin = origin_;
    origin.timestamp = as_of ? as_of : store_.last_timestamp();
    return origin;
  }

  bool TooOld(const Status& status) const {
    return rules_.too_old_is_blocked && ReasonOf(status) == Reason::kTimestampTooOld;
  }

  kv::Store& store_;
  const AnswerOrigin& origin_;
  AnswerCollector& answers_;
  const ReadRules rules_;
  std::vector<Blocked> blocked_;
  std::size_t gathered_bytes_ = 0;
  std::size_t read_bytes_ = 0;
};

}  // namespace

std::vector<Blocked> ReadAnswers(kv::Store& store, const std::vector<Ticket>& tickets,
                                 const AnswerOrigin& origin, AnswerCollector& answers,
                                 const ReadRules& rules) {
  ReadServer server(store, origin, answers, rules);
  std::vector<ReadServer::Gets> looks;  // hardly ever more than one
  for (const Ticket& ticket : tickets) {
    if (ticket.batch->Answered(ticket.slot) || LockOf(ticket.request()) != nullptr ||
        ExecutionPathOf(ticket.request()) == ExecutionPath::kTxnRecord) {
      continue;
    }
    // An optimization for one kind: linearizable gets share a lookup.
    const auto* get = std::get_if<GetCall>(&ticket.request().call);
    if (get == nullptr || ConsistencyOf(ticket.request()) != kv::Consistency::kLinearizable) {
      server.Answer(ticket);
      continue;
    }
    const Timestamp as_of = server.MomentOf(ticket.request());
    auto gets = std::find_if(looks.begin(), looks.end(), [&](const ReadServer::Gets& one) {
      return one.keyspace == get->keyspace && one.as_of == as_of;
    });
    if (gets == looks.end()) {
      gets = looks.insert(gets,
                          {.keyspace = get->keyspace, .as_of = as_of, .keys = {}, .tickets = {}});
    }
    gets->bytes_max += ticket.request().answer_bytes_max;
    gets->keys.push_back(get->key);
    gets->tickets.push_back(&ticket);
  }
  for (const ReadServer::Gets& gets : looks) server.Answer(gets);
  return server.TakeBlocked();
}

Status StoppingError() {
  return Error(Reason::kNodeStopping, "the node is stopping: try another node");
}

Status LeftError() {
  return Error(Reason::kNodeStopping, "the node has left the cluster: try another node");
}

Status NotLeaderError(GroupId group, NodeId leader) {
  if (!leader) {
    return Error(Reason::kNotLeader,
                 fmt::format("this node is not the leader of group {}, and the leader is unknown: "
                             "try another node, or see `kvctl status`",
                             group.value()));
  }
  return Error(Reason::kNotLeader,
               fmt::format("this node is not the leader of group {}: the leader is node {}",
                           group.value(), leader.value()),
               {{std::string(kLeaderNodeMetadata), std::to_string(leader.value())}});
}

NodeId LeaderNamedBy(const Status& not_leader) {
  const ErrorMetadata metadata = MetadataOf(not_leader);
  const auto named = metadata.find(std::string(kLeaderNodeMetadata));
  std::uint64_t node = 0;
  if (named == metadata.end() || !absl::SimpleAtoi(named->second, &node)) return {};
  return NodeId(node);
}

Status GivenUp(bool in_flight_write, std::string_view why) {
  if (in_flight_write) {
    return Error(Reason::kOutcomeUnknown,
                 fmt::format("{}; the write may or may not have happened: retry it with the same "
                             "client id and sequence number, or read the key",
                             why));
  }
  return Error(Reason::kDeadlineExceeded,
               fmt::format("{}; the request had no effect: retry with a longer timeout", why));
}

}  // namespace flotilla
