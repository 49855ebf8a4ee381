#include "shard/request/answers.h"

#include <absl/strings/numbers.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "kv/types/limits.h"

namespace flotilla {

Status Declined(const kv::WriteResult& result) {
  if (result.outcome == kv::WriteOutcome::kTooLarge) {
    return Error(Reason::kBatchTooLarge,
                 fmt::format("the write is too large (at most {} keys, and {} MiB if it spans "
                             "shards): split it, or delete smaller ranges",
                             kv::kBatchOpsMax, kv::kBatchBytesMax >> 20));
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
    StatusOr<std::vector<kv::GetResult>> results =
        store_.BatchGet(gets.keyspace, gets.keys,
                        {.as_of = gets.as_of,
                         .obstacle = &obstacle,
                         .one_moment = false,
                         .bytes_max = std::min(gets.bytes_max, kv::kBatchBytesMax)});
    const Reason reason = ReasonOf(results.status());
    if (obstacle || TooOld(results.status()) || reason == Reason::kWrongShard ||
        reason == Reason::kBatchTooLarge) {
      // A key that is locked, or not the group's, or has a large value, is the matter of whoever
      // asked for it.
      for (const Ticket* ticket : gets.tickets) Answer(*ticket);
      return;
    }
    const AnswerOrigin origin = OriginNow(gets.as_of);
    for (std::size_t i = 0; i < gets.tickets.size(); ++i) {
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
    std::optional<kv::Obstacle> found;
    const kv::Store::InTheWay obstacle = Eventual(request) ? nullptr : &found;
    const Timestamp as_of = MomentOf(request);
    GatewayAnswer answer;
    const auto take = [&](auto result) {
      if (result.ok()) {
        answer.result = *std::move(result);
      } else {
        answer.status = result.status();
      }
    };
    const bool provisional = ConsistencyOf(request) == kv::Consistency::kProvisional;
    if (const auto* get = std::get_if<GetCall>(&request.call); get != nullptr && provisional) {
      auto results = store_.ProvisionalGet(get->keyspace, {get->key}, obstacle);
      if (results.ok()) answer.result = std::move(results->front());
      answer.status = results.status();
    } else if (get != nullptr) {
      auto results = store_.BatchGet(
          get->keyspace, {get->key},
          {.as_of = as_of, .obstacle = obstacle, .bytes_max = request.answer_bytes_max});
      if (results.ok()) answer.result = std::move(results->front());
      answer.status = results.status();
    } else if (const auto* batch = std::get_if<BatchGetCall>(&request.call)) {
      const std::vector<std::string_view> keys(batch->keys.begin(), batch->keys.end());
      take(provisional ? store_.ProvisionalGet(batch->keyspace, keys, obstacle)
                       : store_.BatchGet(batch->keyspace, keys,
                                         {.as_of = as_of,
                                          .obstacle = obstacle,
                                          .bytes_max = request.answer_bytes_max}));
    } else if (const auto* scan = std::get_if<ScanCall>(&request.call)) {
      take(provisional ? store_.ProvisionalScan(scan->request, obstacle)
                       : store_.Scan(Then(scan->request), obstacle));
    } else if (const auto* aggregate = std::get_if<AggregateCall>(&request.call)) {
      take(store_.Aggregate(Then(aggregate->request), obstacle));
    } else if (const auto* history = std::get_if<HistoryCall>(&request.call)) {
      take(store_.History(history->request, obstacle));
    } else {
      answer.status = Error(Reason::kInternal, "a write request reached the read path");
    }
    if (found) {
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
  void Add(const Ticket& ticket, GatewayAnswer answer) {
    gathered_bytes_ += WeightOf(answer);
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

  // The request, as of the moment that is read.
  template <class Request>
  Request Then(Request request) const {
    if (!request.as_of) request.as_of = rules_.at;
    return request;
  }

  kv::Store& store_;
  const AnswerOrigin& origin_;
  AnswerCollector& answers_;
  const ReadRules rules_;
  std::vector<Blocked> blocked_;
  std::size_t gathered_bytes_ = 0;
};

}  // namespace

std::vector<Blocked> ReadAnswers(kv::Store& store, const std::vector<Ticket>& tickets,
                                 const AnswerOrigin& origin, AnswerCollector& answers,
                                 const ReadRules& rules) {
  ReadServer server(store, origin, answers, rules);
  std::vector<ReadServer::Gets> looks;  // hardly ever more than one
  for (const Ticket& ticket : tickets) {
    if (ticket.batch->Answered(ticket.slot) || LockOf(ticket.request()) != nullptr ||
        std::holds_alternative<TxnRecordCall>(ticket.request().call)) {
      continue;
    }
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

std::size_t WeightOf(const GatewayAnswer& answer) {
  std::size_t bytes = 64;
  if (const auto* one = std::get_if<kv::GetResult>(&answer.result)) {
    bytes += one->value.size();
  } else if (const auto* many = std::get_if<std::vector<kv::GetResult>>(&answer.result)) {
    for (const kv::GetResult& result : *many) bytes += 32 + result.value.size();
  } else if (const auto* page = std::get_if<kv::ScanPage>(&answer.result)) {
    for (const kv::ScanRow& row : page->rows) bytes += 32 + row.key.size() + row.value.size();
  }
  return bytes;
}

kv::Consistency ConsistencyOf(const GatewayRequest& request) {
  return std::visit(
      [](const auto& call) {
        if constexpr (requires { call.consistency; }) {
          return call.consistency;
        } else {
          return kv::Consistency::kLinearizable;
        }
      },
      request.call);
}

const LockRequest* LockOf(const GatewayRequest& request) {
  if (const auto* gets = std::get_if<BatchGetCall>(&request.call)) {
    return gets->lock ? &*gets->lock : nullptr;
  }
  const auto* scan = std::get_if<ScanCall>(&request.call);
  return scan != nullptr && scan->lock ? &*scan->lock : nullptr;
}

bool MayFollowerRead(const GatewayRequest& request) {
  return request.read_by != ReadBy::kLeader && !AsOf(request);
}

bool Eventual(const GatewayRequest& request) {
  return ConsistencyOf(request) == kv::Consistency::kEventual;
}

Timestamp AsOf(const GatewayRequest& request) {
  return std::visit(
      [](const auto& call) {
        if constexpr (requires { call.as_of; }) {
          return call.as_of;
        } else if constexpr (requires { call.request.as_of; }) {
          return call.request.as_of;
        } else {
          return Timestamp();
        }
      },
      request.call);
}

bool Fits(const GatewayRequest& request, const GatewayAnswer& answer) {
  if (std::holds_alternative<WriteCall>(request.call)) {
    return std::holds_alternative<kv::WriteResult>(answer.result);
  }
  if (std::holds_alternative<GetCall>(request.call)) {
    return std::holds_alternative<kv::GetResult>(answer.result);
  }
  if (const auto* call = std::get_if<BatchGetCall>(&request.call)) {
    const auto* results = std::get_if<std::vector<kv::GetResult>>(&answer.result);
    return results != nullptr && results->size() == call->keys.size();
  }
  if (std::holds_alternative<AggregateCall>(request.call)) {
    return std::holds_alternative<kv::AggregatePage>(answer.result);
  }
  if (std::holds_alternative<TxnRecordCall>(request.call)) {
    return std::holds_alternative<TxnRecordResult>(answer.result);
  }
  if (std::holds_alternative<UnlockCall>(request.call)) return true;
  if (std::holds_alternative<HistoryCall>(request.call)) {
    return std::holds_alternative<kv::HistoryPage>(answer.result);
  }
  return std::holds_alternative<kv::ScanPage>(answer.result);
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
