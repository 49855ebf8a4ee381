#include "client/transaction.h"

#include <fmt/format.h>

#include <algorithm>
#include <mutex>
#include <optional>
#include <utility>

#include "client/internal/call/waiter.h"
#include "client/internal/policy/retry.h"
#include "client/internal/txn/transact.h"
#include "client/internal/txn/transactor.h"
#include "client/internal/wire/txn_requests.h"
#include "client/internal/wire/wire.h"

namespace flotilla::client {
namespace {

// Writes are kept back up to here.
constexpr std::size_t kHeldBytesMax = 1 << 20;
constexpr std::size_t kHeldCallsMax = 1'000;

using Admission = Transactor::Admission;

Status Ended() { return Error(Reason::kBadRequest, "the transaction has ended: begin a new one"); }

Status NoSavepoint(const std::string& name) {
  return Error(Reason::kBadRequest,
               fmt::format("cannot roll back to savepoint '{}': it does not exist, or a write "
                           "before it failed; retry the transaction",
                           name));
}

}  // namespace

// Outlives the handle while calls are on their way.
class Transaction::State : public std::enable_shared_from_this<State> {
 public:
  // `repeated`: after a conflict, so that it may read what others are yet to commit.
  State(std::shared_ptr<Transactor> transactor, const std::string& client_keyspace,
        const TransactionOptions& options, bool repeated)
      : transactor_(std::move(transactor)),
        seat_(transactor_->NewSeat()),
        held_bytes_max_(options.locking == Locking::kPessimistic ? 0 : kHeldBytesMax),
        deadline_(transactor_->Now() + options.timeout),
        early_reads_(repeated && !options.read_only &&
                     options.isolation >= Isolation::kRepeatableRead),
        locks_(options.locking == Locking::kPessimistic) {
    v1::TxnBegin& begin = *begin_.mutable_begin();
    begin.set_keyspace(options.keyspace.empty() ? client_keyspace : options.keyspace);
    begin.set_isolation(ToWire(options.isolation));
    begin.set_read_only(options.read_only);
    begin.set_read_timestamp(options.read_timestamp.value());
    SetDuration(options.timeout, begin.mutable_timeout());
    if (options.locking == Locking::kPessimistic) begin.set_locking(v1::LOCKING_PESSIMISTIC);
    if (options.lock_timeout > Duration(0)) {
      SetDuration(options.lock_timeout, begin.mutable_lock_timeout());
    }
    begin.set_first_transaction_id(options.first_try);
    begin.set_early_reads(early_reads_);
    if (options.fence) SetFence(*options.fence, begin.mutable_fence());
    unfit_ = CheckKeyspace(options.keyspace);
  }

  // `decode` gets the response and the result to fill in; false: it does not fit.
  template <class T, class Decode>
  void Read(v1::TxnRequest request, const TxnCallOptions& options, Transactor::Admission admission,
            Callback<T> done, Decode decode) {
    Status refused;
    Transactor::Calls calls;
    {
      std::lock_guard lock(mutex_);
      refused = Refusal();
      if (refused.ok()) refused = CheckKeyspace(options.keyspace);
      if (refused.ok()) calls = TakeHeld();
      locks_ |= options.lock.has_value();
    }
    if (!refused.ok()) return done(std::move(refused));
    const Duration timeout =
        options.timeout > Duration(0) ? options.timeout : transactor_->options().timeout;
    auto call = std::make_unique<TxnCall>();
    call->request = std::move(request);
    call->deadline = std::min(deadline_, transactor_->Now() + timeout);
    call->done = [self = shared_from_this(), done = std::move(done), decode = std::move(decode)](
                     const Status& status, v1::TxnResponse* got) mutable {
      if (!status.ok()) return done(self->Explain(status));
      T result{};
      if (decode(*got, result)) {
        done(std::move(result));
      } else {
        done(UnfitResponse());
      }
    };
    calls.push_back(std::move(call));
    transactor_->Send(seat_, std::move(calls), admission);
  }

  // Holds it back.
  Status Write(v1::TxnRequest request, const TxnCallOptions& options, std::size_t bytes) {
    Transactor::Calls calls;
    {
      std::lock_guard lock(mutex_);
      if (ended_) return Ended();
      if (unfit_.ok()) unfit_ = CheckKeyspace(options.keyspace);
      if (!unfit_.ok()) return unfit_;
      if (!failed_.ok() && !request.has_roll_back_to()) return failed_;
      // What it mends has failed: so may what is sent before the node says that it is whole again.
      const bool mends = request.has_roll_back_to();
      if (mends) failed_ = absl::OkStatus();
      const std::string back_to = request.roll_back_to().name();
      NumberSavepoint(request);
      if (!mends && !request.has_set_savepoint()) wrote_ = true;
      auto call = std::make_unique<TxnCall>();
      call->request = std::move(request);
      call->deadline = deadline_;
      call->done = [self = shared_from_this(), mends, back_to](const Status& status,
                                                               v1::TxnResponse*) {
        const bool none = mends && ReasonOf(status) == Reason::kBadRequest;
        self->OnTaken(none ? NoSavepoint(back_to) : status, mends);
      };
      if (held_.empty()) held_bytes_ = 0;
      held_bytes_ += bytes;
      held_.push_back(std::move(call));
      if (held_bytes_ < held_bytes_max_ && held_.size() < kHeldCallsMax) return absl::OkStatus();
      calls = TakeHeld();
    }
    transactor_->Send(seat_, std::move(calls), Admission::kAlways);
    return absl::OkStatus();
  }

  void Flush(UniqueFunction<void(Status)> done) {
    Transactor::Calls calls;
    Status known;
    {
      std::lock_guard lock(mutex_);
      known = Refusal();
      const bool goes_on = !ended_ && unfit_.ok();
      if (goes_on) calls = TakeHeld();
      if (goes_on && unanswered_ > 0) flushes_.push_back(std::exchange(done, nullptr));
    }
    if (done) done(std::move(known));
    if (!calls.empty()) transactor_->Send(seat_, std::move(calls), Admission::kAlways);
  }

  void Commit(Transactor::Admission admission, Callback<Timestamp> done) {
    Status refused;
    Transactor::Calls calls;
    bool wrote = false;
    {
      std::lock_guard lock(mutex_);
      refused = Refusal();
      if (refused.ok()) {
        calls = TakeHeld();
        ended_ = true;
        left_ = true;
        wrote = wrote_;
      }
    }
    if (!refused.ok()) {
      Leave();
      return done(std::move(refused));
    }
    auto call = std::make_unique<TxnCall>();
    call->request.mutable_commit();
    call->deadline = std::min(deadline_, transactor_->Now() + transactor_->options().timeout);
    call->perhaps = wrote;
    call->done = [self = shared_from_this(), wrote, done = std::move(done)](
                     const Status& status, v1::TxnResponse* got) mutable {
      if (status.ok() && got->has_committed()) {
        const Timestamp at(got->committed().timestamp());
        self->transactor_->session().Saw(at);
        done(at);
        return;
      }
      if (NeverTaken(status)) self->SendRollBack();
      done(status.ok() ? FinalError(UnfitResponse(), wrote) : self->Explain(status));
    };
    calls.push_back(std::move(call));
    transactor_->Send(seat_, std::move(calls), admission);
  }

  void RollBack() {
    End();
    if (!BeginConfirming()) Leave();
  }
  // The node hears that it is over, if it does not know.
  void Leave() {
    End();
    if (StillThere()) SendRollBack();
  }

  // OK: what it has read was committed.
  void ConfirmAndRollBack(UniqueFunction<void(Status)> done) {
    RollBack();
    std::unique_lock lock(mutex_);
    if (confirming_) {
      confirmed_then_ = std::move(done);
      return;
    }
    const Status confirmed = confirmed_;
    lock.unlock();
    done(confirmed);
  }

  std::uint64_t id() const {
    std::lock_guard lock(mutex_);
    return id_;
  }

 private:
  // Nothing more can be done with it here.
  void End() {
    Transactor::Calls unsent;  // each holds this object
    std::lock_guard lock(mutex_);
    ended_ = true;
    unsent = std::exchange(held_, {});
  }
  // Once: it has begun at a node, which has not been told of an end.
  bool StillThere() {
    std::lock_guard lock(mutex_);
    return begun_ && !std::exchange(left_, true);
  }

  // Rolls back with a question, if it may have read what others were yet to commit: at once, since
  // its locks are in somebody's way. The answer is kept for whoever wants it.
  bool BeginConfirming() {
    {
      std::lock_guard lock(mutex_);
      if (!early_reads_ || !locks_ || !begun_ || left_) return false;
      left_ = confirming_ = true;
    }
    SendRollBack([self = shared_from_this()](const Status& status, v1::TxnResponse*) {
      if (NeverTaken(status)) self->SendRollBack();
      const Status confirmed = self->Explain(status);
      UniqueFunction<void(Status)> then;
      {
        std::lock_guard lock(self->mutex_);
        self->confirming_ = false;
        self->confirmed_ = confirmed;
        then = std::exchange(self->confirmed_then_, nullptr);
      }
      if (then) then(confirmed);
    });
    return true;
  }

  // An end that has failed so perhaps never left; what it did, it has done.
  static bool NeverTaken(const Status& status) {
    const Reason reason = ReasonOf(status);
    return reason == Reason::kDeadlineExceeded || reason == Reason::kOverloaded;
  }

  // With the lock held: why nothing more can be done.
  Status Refusal() const {
    if (ended_) return Ended();
    return unfit_.ok() ? failed_ : unfit_;
  }

  // With the lock held: to the node a savepoint is a number of its own. One that the node has
  // refused must not pass for an older one of the same name.
  void NumberSavepoint(v1::TxnRequest& request) {
    if (request.has_set_savepoint()) {
      std::string& name = *request.mutable_set_savepoint()->mutable_name();
      ++last_savepoint_;
      savepoints_.emplace_back(std::exchange(name, std::to_string(last_savepoint_)),
                               last_savepoint_);
    } else if (request.has_roll_back_to()) {
      std::string& name = *request.mutable_roll_back_to()->mutable_name();
      const auto newest = std::find_if(savepoints_.rbegin(), savepoints_.rend(),
                                       [&](const auto& one) { return one.first == name; });
      // The node has none of number 0.
      name = std::to_string(newest == savepoints_.rend() ? 0 : newest->second);
      if (newest != savepoints_.rend()) savepoints_.erase(newest.base(), savepoints_.end());
    }
  }

  // With the lock held: what was held back, after the beginning if it is still to come.
  Transactor::Calls TakeHeld() {
    Transactor::Calls calls;
    if (!std::exchange(begun_, true)) {
      auto call = std::make_unique<TxnCall>();
      call->request.Swap(&begin_);
      call->deadline = deadline_;
      ++unanswered_;
      call->done = [self = shared_from_this()](const Status& status, v1::TxnResponse* got) {
        if (got != nullptr && got->has_begun()) {
          std::lock_guard lock(self->mutex_);
          self->id_ = got->begun().transaction_id();
        }
        self->OnTaken(status, /*mends=*/false);
      };
      calls.push_back(std::move(call));
    }
    unanswered_ += held_.size();
    for (auto& call : held_) calls.push_back(std::move(call));
    held_.clear();
    return calls;
  }

  // A write, or the beginning, was answered.
  void OnTaken(const Status& status, bool mends) {
    std::vector<UniqueFunction<void(Status)>> flushes;
    Status failed;
    {
      std::lock_guard lock(mutex_);
      --unanswered_;
      if (!status.ok() && failed_.ok()) failed_ = status;
      if (status.ok() && mends) failed_ = absl::OkStatus();
      if (unanswered_ == 0) flushes = std::exchange(flushes_, {});
      failed = failed_;
    }
    for (auto& done : flushes) done(failed);
  }

  // What follows a failure fails, too: the first says more.
  Status Explain(const Status& status) {
    std::lock_guard lock(mutex_);
    return ReasonOf(status) == Reason::kTxnNotFound && !failed_.ok() ? failed_ : status;
  }

  // `confirmed`: whether what it has read was committed.
  void SendRollBack(TxnCall::Done confirmed = nullptr) {
    Transactor::Calls calls;
    auto call = std::make_unique<TxnCall>();
    call->request.mutable_roll_back()->set_confirm(static_cast<bool>(confirmed));
    call->deadline = transactor_->Now() + transactor_->options().timeout;
    if (confirmed) call->deadline = std::min(deadline_, call->deadline);
    call->done = std::move(confirmed);
    calls.push_back(std::move(call));
    transactor_->Send(seat_, std::move(calls), Admission::kAlways);
  }

  const std::shared_ptr<Transactor> transactor_;
  const std::shared_ptr<TxnSeat> seat_;
  const std::size_t held_bytes_max_;  // 0: writes are sent at once, so that what they lock is
  const MonoTime deadline_;
  const bool early_reads_;
  v1::TxnRequest begin_;

  mutable std::mutex mutex_;
  // ---- guarded by mutex_ ----
  Transactor::Calls held_;
  std::size_t held_bytes_ = 0;
  std::size_t unanswered_ = 0;  // of the beginning and writes, once sent
  std::vector<UniqueFunction<void(Status)>> flushes_;
  Status failed_;  // until it is rolled back to a savepoint
  Status unfit_;   // for good: something of it could not be sent
  std::vector<std::pair<std::string, std::uint64_t>> savepoints_;  // names and numbers, in order
  std::uint64_t last_savepoint_ = 0;
  std::uint64_t id_ = 0;
  bool locks_ = false;  // some of what it reads
  bool begun_ = false;  // sent
  bool left_ = false;   // an end was sent
  bool confirming_ = false;
  Status confirmed_;  // that what it has read was committed
  UniqueFunction<void(Status)> confirmed_then_;
  bool wrote_ = false;
  bool ended_ = false;
};

Transaction::Transaction(std::shared_ptr<Transactor> transactor, const std::string& client_keyspace,
                         const TransactionOptions& options)
    : Transaction(std::make_shared<State>(std::move(transactor), client_keyspace, options,
                                          /*repeated=*/false)) {}

Transaction::Transaction(std::shared_ptr<State> state) : state_(std::move(state)) {}

Transaction::~Transaction() { state_->Leave(); }

StatusOr<GetResult> Transaction::Get(std::string key, const TxnCallOptions& options) {
  Waiter<GetResult> waiter;
  state_->Read<GetResult>(GetOf(std::move(key), options), options, Admission::kAlways,
                          waiter.Done(), DecodeGet);
  return waiter.Wait();
}

void Transaction::GetAsync(std::string key, const TxnCallOptions& options,
                           Callback<GetResult> done) {
  state_->Read<GetResult>(GetOf(std::move(key), options), options, Admission::kBounded,
                          std::move(done), DecodeGet);
}

StatusOr<std::vector<GetResult>> Transaction::BatchGet(std::vector<std::string> keys,
                                                       const TxnCallOptions& options) {
  Waiter<std::vector<GetResult>> waiter;
  state_->Read<std::vector<GetResult>>(BatchGetOf(std::move(keys), options), options,
                                       Admission::kAlways, waiter.Done(), DecodeBatchGet);
  return waiter.Wait();
}

void Transaction::BatchGetAsync(std::vector<std::string> keys, const TxnCallOptions& options,
                                Callback<std::vector<GetResult>> done) {
  state_->Read<std::vector<GetResult>>(BatchGetOf(std::move(keys), options), options,
                                       Admission::kBounded, std::move(done), DecodeBatchGet);
}

StatusOr<ScanPage> Transaction::GetPage(const ScanOptions& range, const std::string& token,
                                        const TxnCallOptions& options) {
  Waiter<ScanPage> waiter;
  state_->Read<ScanPage>(ScanOf(range, token, options), options, Admission::kAlways, waiter.Done(),
                         DecodePage);
  return waiter.Wait();
}

void Transaction::ScanPageAsync(const ScanOptions& range, const std::string& token,
                                const TxnCallOptions& options, Callback<ScanPage> done) {
  state_->Read<ScanPage>(ScanOf(range, token, options), options, Admission::kBounded,
                         std::move(done), DecodePage);
}

StatusOr<std::vector<Row>> Transaction::Scan(const ScanOptions& range,
                                             const TxnCallOptions& options) {
  std::vector<Row> rows;
  ScanOptions left = range;
  std::string token;
  do {
    if (range.limit != 0) left.limit = range.limit - rows.size();
    ASSIGN_OR_RETURN(ScanPage page, GetPage(left, token, options));
    for (Row& row : page.rows) rows.push_back(std::move(row));
    token = std::move(page.continuation_token);
  } while (!token.empty() && (range.limit == 0 || rows.size() < range.limit));
  return rows;
}

Status Transaction::Put(std::string key, std::string value, const TxnCallOptions& options) {
  const std::size_t bytes = key.size() + value.size();
  return state_->Write(PutOf(std::move(key), std::move(value), options), options, bytes);
}

Status Transaction::Delete(std::string key, const TxnCallOptions& options) {
  const std::size_t bytes = key.size();
  return state_->Write(DeleteOf(std::move(key), options), options, bytes);
}

Status Transaction::SetSavepoint(std::string name) {
  v1::TxnRequest request;
  request.mutable_set_savepoint()->set_name(std::move(name));
  return state_->Write(std::move(request), {}, 0);
}

Status Transaction::RollBackTo(std::string name) {
  v1::TxnRequest request;
  request.mutable_roll_back_to()->set_name(std::move(name));
  return state_->Write(std::move(request), {}, 0);
}

Status Transaction::Flush() {
  Waiter<bool> waiter;
  state_->Flush([done = waiter.Done()](const Status& status) mutable {
    if (status.ok()) {
      done(true);
    } else {
      done(status);
    }
  });
  return waiter.Wait().status();
}

void Transaction::FlushAsync(UniqueFunction<void(Status)> done) { state_->Flush(std::move(done)); }

StatusOr<Timestamp> Transaction::Commit() {
  Waiter<Timestamp> waiter;
  state_->Commit(Admission::kAlways, waiter.Done());
  return waiter.Wait();
}

void Transaction::CommitAsync(Callback<Timestamp> done) {
  state_->Commit(Admission::kBounded, std::move(done));
}

void Transaction::RollBack() { state_->RollBack(); }

std::uint64_t Transaction::id() const { return state_->id(); }

std::shared_ptr<Transaction> Attempt::Begin(std::shared_ptr<Transactor> transactor,
                                            const std::string& client_keyspace,
                                            const TransactionOptions& options) {
  return std::shared_ptr<Transaction>(new Transaction(std::make_shared<Transaction::State>(
      std::move(transactor), client_keyspace, options, /*repeated=*/true)));
}

void Attempt::RollBack(Transaction& txn, const Status& error, UniqueFunction<void(Status)> done) {
  if (MayRunAgain(error)) return done(error);
  txn.state_->ConfirmAndRollBack([error, done = std::move(done)](const Status& confirmed) mutable {
    done(confirmed.ok() ? error : confirmed);
  });
}

}  // namespace flotilla::client
