#include "shard/txn/spanning_write.h"

#include <algorithm>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "kv/types/limits.h"
#include "shard/request/answers.h"
#include "shard/txn/command_footprint.h"
#include "shard/txn/commit_guards.h"
#include "shard/txn/condition.h"

namespace flotilla {
namespace {

constexpr Duration kFirstPause = std::chrono::milliseconds(2);
constexpr Duration kPauseMax = std::chrono::milliseconds(100);
// Keys that are read in one request.
constexpr std::size_t kKeysAtOnce = 1'000;
// These bound the load that the whole cluster can put on its delegate.
constexpr std::size_t kDelegatedBytesMax = 32 << 20;
constexpr std::size_t kDelegatedWriteBytesMin = 16 << 10;

// A lookup holds nothing, so it may wait as if it were the oldest transaction.
constexpr kv::TxnId kLookupTxn{1};

GatewayAnswer FailedWrite(Status status) {
  GatewayAnswer answer;
  answer.status = std::move(status);
  return answer;
}

// Nothing happened, and it may go better as of a later time.
bool RunsAgain(const Status& status) {
  const Reason reason = ReasonOf(status);
  return reason == Reason::kTxnConflict || reason == Reason::kDeadlock ||
         reason == Reason::kTxnAborted || reason == Reason::kTimestampTooOld;
}

GatewayAnswer AnswerWith(const kv::WriteResult& result) {
  GatewayAnswer answer;
  answer.origin.timestamp = result.timestamp;
  if (result.outcome == kv::WriteOutcome::kApplied) {
    answer.result = result;
  } else {
    answer.status = Declined(result);
  }
  return answer;
}

// The response to a TxnDecline, as the response to its write.
GatewayAnswer AnswerFromSession(GatewayAnswer answer) {
  if (auto* result = std::get_if<kv::WriteResult>(&answer.result)) {
    result->outcome = kv::WriteOutcome::kApplied;  // an earlier try was
  }
  answer.origin = {.group = {}, .node = {}, .timestamp = answer.origin.timestamp};  // for them all
  return answer;
}

// What the command makes of what there is; how many keys it deletes.
class Effects {
 public:
  explicit Effects(const kv::CommandView& command) : command_(command) {}

  Status Put(const kv::WriteOp& op) {
    return writes_.Add({{.keyspace = command_.keyspace,
                         .key = std::string(op.key),
                         .value = std::string(op.value),
                         .ttl_ms = op.ttl_ms,
                         .lease = LeaseId(op.lease)}});
  }
  // `was_there`: before the command.
  Status Delete(const std::string& key, bool was_there) {
    const std::optional<kv::GetResult> own = writes_.Find(command_.keyspace, key);
    if (!(own ? own->found : was_there)) return absl::OkStatus();
    ++affected_;
    return writes_.Add({{.keyspace = command_.keyspace, .deletes = true, .key = key}});
  }
  Status DeleteRange(const kv::WriteOp& op, const std::vector<std::string>& were_there) {
    std::vector<std::string> doomed = were_there;
    for (const auto& [key, write] : writes_.writes()) {
      const std::string& name = key.second;
      if (name >= op.key && (op.end.empty() || name < op.end)) doomed.push_back(name);
    }
    std::sort(doomed.begin(), doomed.end());
    doomed.erase(std::unique(doomed.begin(), doomed.end()), doomed.end());
    for (const std::string& key : doomed) RETURN_IF_ERROR(Delete(key, true));
    return absl::OkStatus();
  }

  std::uint64_t affected() const { return affected_; }
  WriteBuffer& writes() { return writes_; }

 private:
  const kv::CommandView& command_;
  WriteBuffer writes_;
  std::uint64_t affected_ = 0;
};

}  // namespace

Task<GatewayAnswer> SpanningWrite::Run(WriteCall write, MonoTime deadline) {
  const std::size_t weight =
      write.is_delegated() ? std::max(write.command.size(), kDelegatedWriteBytesMin) : 0;
  if (delegated_bytes_ + weight > kDelegatedBytesMax) {
    co_return FailedWrite(Error(Reason::kOverloaded, "too many contended writes are waiting"));
  }
  delegated_bytes_ += weight;
  GatewayAnswer answer = co_await Retry(std::move(write), deadline);
  delegated_bytes_ -= weight;
  co_return answer;
}

Task<GatewayAnswer> SpanningWrite::Retry(WriteCall write, MonoTime deadline) {
  const WriteGuards no_guards;
  const LocalClient& client = calls_->client();
  Backoff backoff = client.NewBackoff(kFirstPause, kPauseMax);
  for (TxnOptions options;;) {
    auto attempt = std::make_shared<Attempt>();
    const Status decoded = DecodeWithLeases(write, attempt->command);
    attempt->guards = write.guards != nullptr ? write.guards.get() : &no_guards;
    attempt->range_keys_max = write.spanning_keys_max;
    if (!decoded.ok()) co_return FailedWrite(decoded);
    if (options.footprint == nullptr) options = OptionsFor(attempt->command, *attempt->guards);
    if (auto delegated = co_await Delegate(write, options, deadline))
      co_return *std::move(delegated);
    attempt->anchor = AnchorOf(attempt->command);
    GatewayAnswer answer;
    std::optional<GatewayAnswer> first;
    Task<Status> begin = Begin(attempt, options, deadline);
    if (attempt->guards->resent && !options.first_try) {
      // Otherwise one repeated write would fail the commit of its whole round.
      std::vector<Task<Status>> both;
      both.push_back(std::move(begin));
      both.push_back(Recall(attempt.get(), deadline, &first));
      answer.status = co_await RunConcurrently(std::move(both), 2);
    } else {
      answer.status = co_await std::move(begin);
    }
    if (answer.status.ok() && !first) {
      Task<GatewayAnswer> task =
          attempt->command.branches() ? TryBranches(attempt, deadline) : Try(attempt, deadline);
      answer = co_await std::move(task);
    }
    if (std::exchange(options.footprint->may_be_repeated, false)) {
      const Status recalled = co_await Recall(attempt.get(), deadline, &first);
      if (!recalled.ok()) answer.status = recalled;
    }
    if (first) co_return *std::move(first);
    if (!options.first_try) options.first_try = attempt->txn;
    attempt = nullptr;
    if (!RunsAgain(answer.status)) co_return answer;
    const Duration pause = backoff.Next();
    if (client.Now() + pause >= deadline) {
      // That it was rolled back is true of this try alone: an earlier one may have been committed.
      if (ReasonOf(answer.status) == Reason::kTxnAborted) {
        answer.status = Error(Reason::kTxnConflict, MessageOf(answer.status));
      }
      co_return answer;
    }
    const bool go_on = co_await SleepFor(pause);
    if (!go_on) co_return FailedWrite(StoppingError());
  }
}

Task<std::optional<GatewayAnswer>> SpanningWrite::Delegate(WriteCall write, TxnOptions options,
                                                           MonoTime deadline) {
  if (!combiner_->ShouldDelegate(options)) co_return std::nullopt;
  write.guards = ForDelegation(write.guards.get());
  GatewayAnswer answer = co_await calls_->client().Call(std::move(write), deadline);
  if (combiner_->EndDelegation(options, answer.status)) co_return std::nullopt;
  co_return answer;
}

Task<Status> SpanningWrite::Recall(const Attempt* attempt, MonoTime deadline,
                                   std::optional<GatewayAnswer>* first) {
  const kv::TxnDecline lookup{.session = attempt->command.session,
                              .outcome = kv::WriteOutcome::kApplied};
  if (!lookup.session.client) co_return absl::OkStatus();
  std::string anchor = kv::EncodeKey(attempt->command.keyspace, attempt->anchor);
  GatewayAnswer answer = co_await calls_->Step(kLookupTxn, std::move(anchor), lookup, deadline);
  if (RunsAgain(answer.status)) co_return answer.status;
  if (!answer.status.ok() ||
      std::get<kv::WriteResult>(answer.result).outcome == kv::WriteOutcome::kRepeated) {
    *first = AnswerFromSession(std::move(answer));
  }
  co_return absl::OkStatus();
}

Task<Status> SpanningWrite::Begin(std::shared_ptr<Attempt> attempt, TxnOptions options,
                                  MonoTime deadline) {
  const LocalClient& client = calls_->client();
  const bool is_refused =
      attempt->command.branches() && options.footprint->mode == TxnFootprint::Mode::kAlone;
  if (!is_refused && combiner_->ShouldLock(options)) {
    const auto begin = [&](auto done) { combiner_->Begin(options, deadline, std::move(done)); };
    auto begun = co_await AwaitResult<std::shared_ptr<Transaction>>(begin);
    // A node that is stopping begins no transactions, but still finishes its own writes.
    if (!begun.ok() &&
        (ReasonOf(begun.status()) != Reason::kNodeStopping || attempt->guards->delegated)) {
      co_return begun.status();
    }
    attempt->locks = std::move(begun).value_or(nullptr);
  }
  if (attempt->locks != nullptr) {
    attempt->txn = attempt->locks->id();
    if (options.footprint->mode == TxnFootprint::Mode::kCombined) {
      attempt->combined = static_cast<CombinedTxn*>(attempt->locks.get());
      co_return absl::OkStatus();
    }
    const auto& alone = static_cast<const TransactionImpl&>(*attempt->locks);
    attempt->begun = alone.begun();
    attempt->owner = alone.Reader();
  }
  const StatusOr<Timestamp> start = co_await client.FreshTimestamp(deadline);
  if (!start.ok()) co_return start.status();
  attempt->start = *start;
  if (attempt->locks == nullptr) {
    attempt->txn = kv::TxnId(attempt->start.value());
    attempt->begun = client.Now();
  }
  co_return absl::OkStatus();
}

Task<GatewayAnswer> SpanningWrite::TryBranches(std::shared_ptr<Attempt> attempt,
                                               MonoTime deadline) {
  if (attempt->combined != nullptr) {
    const Status evaluated =
        co_await attempt->branches.emplace(attempt->combined, &attempt->command, deadline).Run();
    if (evaluated.ok()) {
      GatewayAnswer answer = co_await Try(attempt, deadline);
      if (answer.status.ok()) {
        std::get<kv::WriteResult>(answer.result).reads = attempt->branches->TakeReads();
      }
      co_return answer;
    }
    if (ReasonOf(evaluated) != Reason::kBatchTooLarge) co_return FailedWrite(evaluated);
  }
  kv::TxnDecline decline{.outcome = kv::WriteOutcome::kTooLarge, .seen_at = attempt->start};
  if (!Planted(Plant::kDelegateRefusalForgotten)) decline.session = attempt->command.session;
  GatewayAnswer declined = co_await Decline(std::move(attempt), decline, deadline);
  co_return declined;
}

Task<GatewayAnswer> SpanningWrite::Try(std::shared_ptr<Attempt> attempt, MonoTime deadline) {
  const kv::CommandView& command = attempt->command;
  const Status keys_read = co_await ReadKeys(attempt, deadline);
  if (!keys_read.ok()) co_return FailedWrite(keys_read);
  const Status ranges_read = co_await ReadRanges(attempt, deadline);
  const auto too_large = [](const Status& status) {
    return ReasonOf(status) == Reason::kBatchTooLarge;
  };
  if (!ranges_read.ok() && !too_large(ranges_read)) co_return FailedWrite(ranges_read);
  for (std::size_t i = 0; i < command.ops.size(); ++i) {
    const kv::WriteOp& op = command.ops[i];
    if (op.condition == kv::ConditionKind::kNone) continue;
    const kv::GetResult& found = attempt->found.find(op.key)->second;
    if (ConditionHolds(op, found)) continue;
    kv::TxnDecline decline{.session = command.session,
                           .seen_at = attempt->start,
                           .failed_op = static_cast<std::uint32_t>(i),
                           .actual_version = found.found ? found.version : Timestamp()};
    GatewayAnswer declined = co_await Decline(std::move(attempt), decline, deadline);
    co_return declined;
  }
  Effects effects(command);
  std::size_t ranges = 0;
  Status added;
  for (const kv::WriteOp& op : command.ops) {
    if (op.kind == kv::WriteKind::kPut) {
      added = effects.Put(op);
    } else if (op.kind == kv::WriteKind::kDelete) {
      added = effects.Delete(std::string(op.key), attempt->found.find(op.key)->second.found);
    } else {
      added = ranges_read.ok() ? effects.DeleteRange(op, attempt->ranges[ranges++]) : ranges_read;
    }
    if (!added.ok()) break;
  }
  if (too_large(added)) {
    const kv::TxnDecline decline{.session = command.session,
                                 .outcome = kv::WriteOutcome::kTooLarge,
                                 .seen_at = attempt->start};
    GatewayAnswer declined = co_await Decline(std::move(attempt), decline, deadline);
    co_return declined;
  }
  if (!added.ok()) co_return FailedWrite(added);
  if (attempt->combined != nullptr) {
    kv::WriteResult result{.affected = effects.affected()};
    if (attempt->branches && !Planted(Plant::kDelegatedBranchForgotten)) {
      result.failed_op = attempt->branches->failed_predicates();
    }
    GatewayAnswer answer = co_await CommitCombined(attempt, std::move(effects.writes()), result);
    co_return answer;
  }
  const std::string& anchor = attempt->anchor;
  effects.writes().Anchor({command.keyspace, anchor});
  CommitRequest request;
  request.txn = attempt->txn;
  request.holds_locks = attempt->locks != nullptr;
  request.no_wait = !request.holds_locks;
  if (request.holds_locks) request.reads_at = attempt->start;
  // What it has not read may be as it will.
  request.isolation =
      attempt->reads.empty() ? kv::Isolation::kReadCommitted : kv::Isolation::kSerializable;
  const std::size_t bytes = effects.writes().bytes();
  request.writes = effects.writes().TakeWrites();
  request.reads = std::move(attempt->reads);
  SetCommitDeadline(request, bytes, attempt->begun, calls_->client().Now());
  request.anchor = kv::EncodeKey(command.keyspace, anchor);
  request.session = {.session = command.session, .affected = effects.affected()};
  GatewayAnswer answer = co_await Commit(std::move(attempt), std::move(request), deadline);
  co_return answer;
}

Task<GatewayAnswer> SpanningWrite::Commit(std::shared_ptr<Attempt> attempt, CommitRequest request,
                                          MonoTime deadline) {
  if (CommitGuards::AreNeeded(attempt->guards->fence, request)) {
    CommitGuards guards(calls_, &request, attempt->start, deadline, attempt->owner);
    const Status added = co_await guards.Add(attempt->guards->fence);
    if (const std::optional<GuardFailure> failure = GuardFailureOf(added)) {
      const kv::TxnDecline decline{.session = attempt->command.session,
                                   .seen_at = attempt->start,
                                   .failed_op = static_cast<std::uint32_t>(*failure)};
      GatewayAnswer declined = co_await Decline(std::move(attempt), decline, deadline);
      co_return declined;
    }
    if (!added.ok()) co_return FailedWrite(added);
  }
  const StatusOr<kv::WriteResult> end =
      co_await coordinator_->CommitWrite(std::move(request), deadline);
  if (!end.ok()) co_return FailedWrite(end.status());
  co_return AnswerWith({.timestamp = end->timestamp, .affected = end->affected});
}

Task<GatewayAnswer> SpanningWrite::CommitCombined(std::shared_ptr<Attempt> attempt,
                                                  WriteBuffer writes, kv::WriteResult result) {
  const kv::CommandView& command = attempt->command;
  std::optional<AnchoredResult> session;
  if (command.session.client) {
    session = AnchoredResult{{command.keyspace, attempt->anchor}, command.session, result};
  }
  const StatusOr<Timestamp> at = co_await AwaitResult<Timestamp>([&](auto done) {
    attempt->combined->Submit({std::move(writes), std::move(session), std::move(done)});
  });
  if (!at.ok()) co_return FailedWrite(at.status());
  kv::GetResult actual{.version = result.actual_version};
  attempt->combined->Finalize(actual);
  result.actual_version = actual.version;
  result.timestamp = *at;
  co_return AnswerWith(result);
}

template <class Result, class Call>
Task<StatusOr<Result>> SpanningWrite::Read(const Attempt* attempt, Call call,
                                           MonoTime deadline) const {
  if (attempt->combined == nullptr) {
    call.reader = attempt->owner;
    GatewayAnswer answer = co_await calls_->client().Call(std::move(call), deadline);
    CO_RETURN_IF_ERROR(answer.status);
    co_return std::get<Result>(std::move(answer.result));
  }
  StatusOr<Result> result = co_await AwaitResult<Result>([&](auto done) {
    if constexpr (std::is_same_v<Call, ScanCall>) {
      attempt->locks->Scan(std::move(call.request), deadline, std::move(done));
    } else {
      attempt->locks->Get(call.keyspace, std::move(call.keys), deadline, std::move(done));
    }
  });
  co_return result;
}

Task<Status> SpanningWrite::ReadKeys(std::shared_ptr<Attempt> attempt, MonoTime deadline) {
  const kv::KeyspaceId keyspace = attempt->command.keyspace;
  // With how many bytes a key's value is compared at most: of a longer one, one more will do.
  std::map<std::string_view, std::size_t> compared;
  for (const kv::WriteOp& op : attempt->command.ops) {
    if (!MustRead(op)) continue;
    if (op.condition == kv::ConditionKind::kValueIs) {
      std::size_t& bytes = compared[op.key];
      bytes = std::max(bytes, op.condition_value.size());
    }
    attempt->found.try_emplace(std::string(op.key));
    const Status noted = attempt->reads.AddKey(kv::EncodeKey(keyspace, op.key));
    if (!noted.ok()) co_return noted;
  }
  std::size_t at_once = kKeysAtOnce;
  for (auto next = attempt->found.begin(); next != attempt->found.end();) {
    BatchGetCall call{.keyspace = keyspace, .keys = {}, .as_of = attempt->start};
    auto first = next;
    for (; next != attempt->found.end() && call.keys.size() < at_once; ++next) {
      call.keys.push_back(next->first);
    }
    const std::size_t asked = call.keys.size();
    const auto results =
        co_await Read<std::vector<kv::GetResult>>(attempt.get(), std::move(call), deadline);
    if (ReasonOf(results.status()) == Reason::kBatchTooLarge && asked > 1) {
      at_once = asked / 2;
      next = first;
      continue;
    }
    CO_RETURN_IF_ERROR(results.status());
    for (const kv::GetResult& one : *results) {
      const auto with = compared.find(first->first);
      const std::size_t kept = with == compared.end() ? 0 : with->second + 1;
      (first++)->second = {
          .found = one.found, .value = one.value.substr(0, kept), .version = one.version};
    }
  }
  co_return absl::OkStatus();
}

Task<Status> SpanningWrite::ReadRanges(std::shared_ptr<Attempt> attempt, MonoTime deadline) {
  const kv::KeyspaceId keyspace = attempt->command.keyspace;
  std::size_t keys_max = attempt->range_keys_max;
  for (const kv::WriteOp& op : attempt->command.ops) {
    if (!IsRange(op)) continue;
    // Of a hashed keyspace every slot has a part of the range.
    const Status noted = kv::IsHashed(keyspace)
                             ? attempt->reads.AddRange(kv::KeyspaceStart(keyspace),
                                                       {.end = kv::KeyspaceEnd(keyspace),
                                                        .as_of = {},
                                                        .user_start = std::string(op.key),
                                                        .user_end = std::string(op.end)})
                             : attempt->reads.AddRange(kv::RangeStart(keyspace, op.key),
                                                       kv::RangeEnd(keyspace, op.end));
    if (!noted.ok()) co_return noted;
    std::vector<std::string>& keys = attempt->ranges.emplace_back();
    kv::ScanRequest request{.keyspace = keyspace,
                            .start = std::string(op.key),
                            .end = std::string(op.end),
                            .as_of = attempt->start,
                            .limit = kv::kScanRowsMax,
                            .keys_only = true};
    for (bool more = true; more;) {
      ScanCall call{.request = request};
      CO_ASSIGN_OR_RETURN(kv::ScanPage page,
                          co_await Read<kv::ScanPage>(attempt.get(), std::move(call), deadline));
      more = page.more;
      request.start = std::move(page.resume_key);
      for (kv::ScanRow& row : page.rows) keys.push_back(std::move(row.key));
      if (keys.size() > keys_max) {
        co_return Error(Reason::kBatchTooLarge, "the write deletes too many keys at once");
      }
    }
    keys_max -= keys.size();
  }
  co_return absl::OkStatus();
}

Task<GatewayAnswer> SpanningWrite::Decline(std::shared_ptr<Attempt> attempt, kv::TxnDecline decline,
                                           MonoTime deadline) {
  const kv::WriteResult declined{.outcome = decline.outcome,
                                 .timestamp = decline.seen_at,
                                 .failed_op = decline.failed_op,
                                 .actual_version = decline.actual_version};
  if (attempt->combined != nullptr) {
    GatewayAnswer answer = co_await CommitCombined(std::move(attempt), WriteBuffer(), declined);
    co_return answer;
  }
  if (!decline.session.client) co_return AnswerWith(declined);
  std::string anchor = kv::EncodeKey(attempt->command.keyspace, attempt->anchor);
  GatewayAnswer answer = co_await calls_->Step(attempt->txn, std::move(anchor), decline, deadline);
  co_return AnswerFromSession(std::move(answer));
}

}  // namespace flotilla
