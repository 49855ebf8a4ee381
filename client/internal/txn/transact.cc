#include "client/internal/txn/transact.h"

#include <algorithm>
#include <utility>

#include "client/internal/policy/attempts.h"
#include "client/internal/policy/retry.h"
#include "client/internal/wire/wire.h"

namespace flotilla::client {
namespace {

// Runs an attempt, and the next when that may help, until there is an answer. Lives as long as
// somebody is to call back.
template <class T>
class Repetition : public std::enable_shared_from_this<Repetition<T>> {
 public:
  using Attempt = std::function<void(MonoTime deadline, Callback<T> ended)>;

  Repetition(std::shared_ptr<Transactor> transactor, Duration timeout, Attempt attempt,
             Callback<T> done)
      : transactor_(std::move(transactor)),
        attempts_(transactor_->Now() +
                  (timeout > Duration(0) ? timeout : transactor_->options().timeout)),
        attempt_(std::move(attempt)),
        done_(std::move(done)) {}

  void Run() {
    attempt_(attempts_.deadline(),
             [self = this->shared_from_this()](StatusOr<T> end) { self->Ended(std::move(end)); });
  }

 private:
  void Ended(StatusOr<T> end) {
    const Duration pause = end.ok() ? Duration(0) : transactor_->BackoffAfter(attempts_.number());
    const auto answer = attempts_.Judge(end.status(), transactor_->Now() + pause);
    if (answer) {
      if (!answer->ok()) end = *answer;
      return done_(std::move(end));
    }
    transactor_->After(pause, [self = this->shared_from_this(), last = end.status()](bool goes_on) {
      if (goes_on) return self->Run();
      self->done_(last);
    });
  }

  const std::shared_ptr<Transactor> transactor_;
  Attempts attempts_;
  const Attempt attempt_;
  Callback<T> done_;
};

v1::ExecuteOperation ToWire(const TxnOperation& from) {
  v1::ExecuteOperation to;
  const auto name = [&from](auto& operation) {
    operation.set_key(from.key);
    if (from.keyspace) operation.set_keyspace(*from.keyspace);
  };
  switch (from.kind) {
    case TxnOperation::Kind::kPut:
      name(*to.mutable_put());
      to.mutable_put()->set_value(from.value);
      to.mutable_put()->set_lease_id(from.lease_id);
      if (from.ttl.count() != 0) SetDuration(from.ttl, to.mutable_put()->mutable_ttl());
      break;
    case TxnOperation::Kind::kDelete:
      name(*to.mutable_delete_());
      break;
    case TxnOperation::Kind::kGet:
      name(*to.mutable_get());
      break;
  }
  return to;
}

v1::ExecuteRequest ToWire(const OneShot& from, const std::string& keyspace) {
  v1::ExecuteRequest to;
  to.set_keyspace(keyspace);
  if (from.fence()) SetFence(*from.fence(), to.mutable_fence());
  for (const OneShot::Comparison& one : from.compare()) {
    v1::Comparison& comparison = *to.add_compare();
    comparison.set_key(one.key);
    if (one.keyspace) comparison.set_keyspace(*one.keyspace);
    SetCondition(one.condition, comparison.mutable_condition());
  }
  for (const TxnOperation& one : from.success()) *to.add_success() = ToWire(one);
  for (const TxnOperation& one : from.failure()) *to.add_failure() = ToWire(one);
  return to;
}

Status CheckKeyspaces(const OneShot& one_shot) {
  for (const OneShot::Comparison& one : one_shot.compare()) {
    RETURN_IF_ERROR(CheckKeyspace(one.keyspace));
  }
  for (const auto* side : {&one_shot.success(), &one_shot.failure()}) {
    for (const TxnOperation& one : *side) RETURN_IF_ERROR(CheckKeyspace(one.keyspace));
  }
  return absl::OkStatus();
}

bool Writes(const OneShot& one_shot) {
  const auto writes = [](const TxnOperation& one) { return one.kind != TxnOperation::Kind::kGet; };
  return std::ranges::any_of(one_shot.success(), writes) ||
         std::ranges::any_of(one_shot.failure(), writes);
}

}  // namespace

void StartTransact(std::shared_ptr<Transactor> transactor, const std::string& client_keyspace,
                   const TransactOptions& options, AsyncBody body, Callback<Timestamp> done) {
  // Whose age later tries keep.
  const auto first_try = std::make_shared<std::uint64_t>(options.transaction.first_try);
  auto attempt = [transactor, client_keyspace, each = options.transaction, first_try,
                  body = std::move(body)](MonoTime deadline, Callback<Timestamp> ended) {
    TransactionOptions now = each;
    now.first_try = *first_try;
    now.timeout = std::max<Duration>(std::min(each.timeout, deadline - transactor->Now()),
                                     std::chrono::milliseconds(1));
    auto txn = Attempt::Begin(transactor, client_keyspace, now);
    Transaction& lent = *txn;
    body(lent,
         [txn = std::move(txn), first_try, ended = std::move(ended)](const Status& status) mutable {
           Transaction& own = *txn;
           auto end = [txn = std::move(txn), first_try,
                       ended = std::move(ended)](StatusOr<Timestamp> committed) mutable {
             if (*first_try == 0) *first_try = txn->id();
             txn = nullptr;  // rolled back, if it was not committed, before others wait for it
             ended(std::move(committed));
           };
           if (status.ok()) {
             own.CommitAsync(std::move(end));
           } else {
             Attempt::RollBack(own, status, std::move(end));
           }
         });
  };
  std::make_shared<Repetition<Timestamp>>(transactor, options.timeout, std::move(attempt),
                                          std::move(done))
      ->Run();
}

void StartExecute(std::shared_ptr<Transactor> transactor, const std::string& client_keyspace,
                  const OneShot& one_shot, Duration timeout, Transactor::Admission admission,
                  Callback<OneShotResult> done) {
  if (const Status named = CheckKeyspaces(one_shot); !named.ok()) return done(named);
  auto attempt = [transactor, admission, writes = Writes(one_shot),
                  request = ToWire(one_shot, client_keyspace)](MonoTime deadline,
                                                               Callback<OneShotResult> ended) {
    auto call = std::make_unique<TxnCall>();
    *call->request.mutable_execute() = request;
    call->deadline = deadline;
    call->perhaps = writes;
    call->done = [transactor, writes, ended = std::move(ended)](const Status& status,
                                                                v1::TxnResponse* got) mutable {
      if (!status.ok()) return ended(status);
      if (!got->has_executed()) return ended(FinalError(UnfitResponse(), writes));
      v1::ExecuteResponse& executed = *got->mutable_executed();
      transactor->session().Saw(Timestamp(executed.timestamp()));
      ended(OneShotResult{.succeeded = executed.succeeded(),
                          .timestamp = Timestamp(executed.timestamp()),
                          .results = ToGetResults(*executed.mutable_results())});
    };
    Transactor::Calls calls;
    calls.push_back(std::move(call));
    transactor->Send(transactor->NewSeat(), std::move(calls), admission);
  };
  std::make_shared<Repetition<OneShotResult>>(transactor, timeout, std::move(attempt),
                                              std::move(done))
      ->Run();
}

}  // namespace flotilla::client
