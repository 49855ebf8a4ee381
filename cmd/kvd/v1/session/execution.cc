#include "cmd/kvd/v1/session/execution.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "cmd/kvd/v1/codec/api_codec.h"
#include "cmd/kvd/v1/session/one_write.h"
#include "shard/api/one_answer.h"

namespace flotilla {
namespace {

constexpr Duration kBackoffMin = std::chrono::milliseconds(2);
constexpr std::uint32_t kDoublingsMax = 7;

}  // namespace

void Execution::Start(const World& world, DecodedExecute plan, MonoTime deadline, Random random,
                      Callback done) {
  std::make_shared<Execution>(world, std::move(plan), deadline, random, std::move(done))->Begin();
}

Execution::Execution(const World& world, DecodedExecute plan, MonoTime deadline, Random random,
                     Callback done)
    : world_(world),
      plan_(std::move(plan)),
      deadline_(deadline),
      random_(random),
      done_(std::move(done)) {}

void Execution::Begin() {
  ++attempts_;
  if (std::optional<Bytes> command = AsOneWrite(plan_)) {
    Write(*std::move(command));
  } else {
    Transact();
  }
}

void Execution::Write(Bytes command) {
  std::vector<GatewayRequest> requests(1);
  requests.front().deadline = deadline_;
  requests.front().call = WriteCall{.command = std::move(command)};
  world_.gateway->Submit(
      std::move(requests),
      std::make_shared<OneAnswer>(
          [self = shared_from_this()](const GatewayAnswer& answer) { self->Written(answer); }));
}

void Execution::Written(const GatewayAnswer& answer) {
  const bool failed = ReasonOf(answer.status) == Reason::kConditionFailed;
  if (!failed && !answer.status.ok()) return Failed(answer.status);
  // What it compared may have changed since: the other side has to see for itself.
  if (failed && !plan_.failure.empty()) return Transact();
  End(Result{
      .succeeded = !failed, .timestamp = answer.origin.timestamp, .home = HomeOf(answer.origin)});
}

void Execution::Transact() {
  result_ = {.succeeded = true};
  TxnOptions options;
  options.timeout = std::clamp<Duration>(deadline_ - world_.clock->Now(),
                                         std::chrono::milliseconds(1), std::chrono::minutes(10));
  world_.transactions->Begin(
      options, deadline_,
      [self = shared_from_this()](StatusOr<std::shared_ptr<Transaction>> begun) {
        if (!begun.ok()) return self->Failed(begun.status());
        self->txn_ = *std::move(begun);
        self->Compare(0, self->plan_.compare.size());
      });
}

void Execution::Compare(std::size_t next, std::size_t at_once) {
  const auto& compare = plan_.compare;
  if (next == compare.size() || !result_.succeeded) return Run(0);
  const kv::KeyspaceId keyspace = compare[next].get.keyspace;
  std::vector<std::string> keys;
  std::size_t end = next;
  for (; end < compare.size() && end - next < at_once && compare[end].get.keyspace == keyspace;
       ++end) {
    keys.push_back(compare[end].get.keys.front());
  }
  txn_->Get(keyspace, std::move(keys), deadline_,
            [self = shared_from_this(), next, end, at_once](const StatusOr<Got>& got) {
              if (ReasonOf(got.status()) == Reason::kBatchTooLarge && end - next > 1) {
                return self->Compare(next, (end - next) / 2);
              }
              if (!got.ok()) return self->Failed(got.status());
              for (std::size_t i = next; i < end; ++i) {
                if (!Holds(self->plan_.compare[i].op, (*got)[i - next])) {
                  self->result_.succeeded = false;
                }
              }
              self->Compare(end, at_once);
            });
}

void Execution::Run(std::size_t next) {
  const auto& operations = result_.succeeded ? plan_.success : plan_.failure;
  std::vector<TxnMutation> mutations;
  for (; next < operations.size(); ++next) {
    const auto* mutation = std::get_if<TxnMutation>(&operations[next]);
    if (mutation == nullptr) break;
    mutations.push_back(*mutation);
  }
  if (!mutations.empty()) {
    txn_->Write(std::move(mutations), deadline_, [self = shared_from_this(), next](Status status) {
      if (!status.ok()) return self->Failed(status);
      self->Run(next);
    });
    return;
  }
  if (next == operations.size()) return Commit();
  const kv::KeyspaceId keyspace = std::get<DecodedGet>(operations[next]).keyspace;
  std::vector<std::string> keys;
  for (; next < operations.size(); ++next) {
    const auto* get = std::get_if<DecodedGet>(&operations[next]);
    if (get == nullptr || get->keyspace != keyspace) break;
    keys.push_back(get->keys.front());
  }
  txn_->Get(keyspace, std::move(keys), deadline_,
            [self = shared_from_this(), next](StatusOr<Got> got) {
              if (!got.ok()) return self->Failed(got.status());
              for (kv::GetResult& one : *got) self->result_.results.push_back(std::move(one));
              if (const Status fits = self->CheckAnswer(); !fits.ok()) return self->Failed(fits);
              self->Run(next);
            });
}

Status Execution::CheckAnswer() const {
  RETURN_IF_ERROR(CheckResults(result_.results));
  std::size_t bytes = 0;
  for (const kv::GetResult& one : result_.results) bytes += one.value.size();
  if (!world_.has_room || world_.has_room(bytes)) return absl::OkStatus();
  return Error(Reason::kOverloaded,
               "too many responses are waiting on this stream: read them, then retry");
}

void Execution::Commit() {
  txn_->Commit(deadline_, [self = shared_from_this()](const StatusOr<Timestamp>& end) {
    if (!end.ok()) return self->Failed(end.status());
    self->result_.timestamp = *end;
    self->result_.home = self->txn_->home();
    self->End(std::move(self->result_));
  });
}

void Execution::Failed(const Status& status) {
  if (txn_ != nullptr) std::exchange(txn_, nullptr)->RollBack();
  const std::uint32_t doublings = std::min(attempts_ - 1, kDoublingsMax);
  const Duration whole = kBackoffMin * (1 << doublings);
  const Duration pause(static_cast<std::int64_t>(random_.Between(
      static_cast<std::uint64_t>(whole.count()) / 2, static_cast<std::uint64_t>(whole.count()))));
  if (InfoOf(ReasonOf(status)).retry != Retry::kRestartTxn ||
      world_.clock->Now() + pause >= deadline_) {
    return End(status);
  }
  world_.timers->After(pause, [self = shared_from_this()] { self->Begin(); });
}

void Execution::End(StatusOr<Result> result) {
  txn_ = nullptr;
  std::exchange(done_, nullptr)(std::move(result));
}

void EncodeExecuted(Execution::Result& result, v1::ExecuteResponse& response) {
  response.set_succeeded(result.succeeded);
  response.set_timestamp(result.timestamp.value());
  for (kv::GetResult& one : result.results) EncodeResult(one, *response.add_results());
  response.set_group_id(result.home.group.value());
  response.set_leader_id(result.home.leader.value());
}

}  // namespace flotilla
