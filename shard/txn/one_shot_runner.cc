#include "shard/txn/one_shot_runner.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/backoff.h"
#include "kv/types/limits.h"
#include "shard/api/one_answer.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

constexpr Duration kOneShotBackoffMin = std::chrono::milliseconds(2);
constexpr Duration kOneShotBackoffMax = std::chrono::milliseconds(256);

}  // namespace

void OneShotRunner::Start(const World& world, OneShotTxn plan, MonoTime deadline, Random random,
                          Callback done) {
  std::make_shared<OneShotRunner>(world, std::move(plan), deadline, random, std::move(done))
      ->Begin();
}

OneShotRunner::OneShotRunner(const World& world, OneShotTxn plan, MonoTime deadline, Random random,
                             Callback done)
    : world_(world),
      plan_(std::move(plan)),
      deadline_(deadline),
      random_(random),
      done_(std::move(done)) {}

void OneShotRunner::Begin() {
  ++attempts_;
  std::optional<Bytes> plain = AsOneWrite(plan_);
  std::optional<BranchingOneShot> branching;
  if (attempts_ == 1 && (!plain || !plan_.failure.empty())) {
    branching = AsBranchingWrite(plan_, world_.image().get());
  }
  if (branching) {
    if (const Status room = CheckRoom(branching->result_bytes_max); !room.ok()) return Failed(room);
    Write(std::move(branching->write), &OneShotRunner::Branched);
  } else if (plain) {
    Write({*std::move(plain)}, &OneShotRunner::Written);
  } else {
    Transact();
  }
}

void OneShotRunner::Write(WriteCall write, void (OneShotRunner::*then)(const GatewayAnswer&)) {
  std::vector<GatewayRequest> requests(1);
  requests.front().deadline = deadline_;
  requests.front().call = std::move(write);
  world_.gateway->Submit(std::move(requests),
                         std::make_shared<OneAnswer>(std::bind_front(then, shared_from_this())));
}

void OneShotRunner::Written(const GatewayAnswer& answer) {
  const bool failed = ReasonOf(answer.status) == Reason::kConditionFailed;
  if (!failed && !answer.status.ok()) return Failed(answer.status);
  // The compared keys may have changed since, so `failure` needs comparisons of its own.
  if (failed && !plan_.failure.empty()) return Transact();
  End(OneShotResult{
      .succeeded = !failed, .timestamp = answer.origin.timestamp, .home = HomeOf(answer.origin)});
}

void OneShotRunner::Branched(const GatewayAnswer& answer) {
  // A full disk or quota refuses a put in either list, but a transaction may only delete.
  const Reason reason = ReasonOf(answer.status);
  if (reason == Reason::kDiskFull || reason == Reason::kQuotaExceeded ||
      IsTooLargeForOneEntry(answer.status)) {
    return Transact();
  }
  if (!answer.status.ok()) return Failed(answer.status);
  OneShotResult result = ResultOfBranches(plan_, std::get<kv::WriteResult>(answer.result));
  result.home = HomeOf(answer.origin);
  End(std::move(result));
}

void OneShotRunner::Delegated(const GatewayAnswer& answer) {
  // These also end the writes of a node that is being destroyed, whose transactions may be gone.
  const Reason reason = ReasonOf(answer.status);
  if (reason == Reason::kNodeStopping || reason == Reason::kOutcomeUnknown)
    return End(answer.status);
  if (world_.transactions->EndDelegation({.footprint = footprint_}, answer.status))
    return Transact();
  Branched(answer);
}

void OneShotRunner::Transact() {
  result_ = {.succeeded = true};
  TxnOptions options;
  options.first_try = first_try_;
  if (footprint_ == nullptr) footprint_ = std::make_shared<TxnFootprint>(plan_.Footprint());
  options.footprint = footprint_;
  options.fence = plan_.fence;
  options.meter = world_.meter;
  if (world_.transactions->ShouldDelegate(options)) {
    std::optional<BranchingOneShot> branching = AsBranchingWrite(plan_, /*image=*/nullptr);
    if (branching) {
      if (const Status room = CheckRoom(branching->result_bytes_max); !room.ok())
        return Failed(room);
      return Write(std::move(branching->write), &OneShotRunner::Delegated);
    }
  }
  options.timeout = std::clamp<Duration>(deadline_ - world_.clock->Now(),
                                         std::chrono::milliseconds(1), std::chrono::minutes(10));
  world_.transactions->Begin(
      options, deadline_,
      [self = shared_from_this()](StatusOr<std::shared_ptr<Transaction>> begun) {
        if (!begun.ok()) return self->Failed(begun.status());
        self->txn_ = *std::move(begun);
        if (!self->first_try_) self->first_try_ = self->txn_->id();
        self->Compare(0, self->plan_.compare.size());
      });
}

void OneShotRunner::Compare(std::size_t next, std::size_t batch) {
  const auto& compare = plan_.compare;
  if (next == compare.size() || !result_.succeeded) return Run(0);
  const kv::KeyspaceId keyspace = compare[next].keyspace;
  std::vector<std::string> keys;
  std::size_t end = next;
  for (; end < compare.size() && end - next < batch && compare[end].keyspace == keyspace; ++end) {
    keys.push_back(compare[end].key);
  }
  txn_->Get(keyspace, std::move(keys), deadline_,
            [self = shared_from_this(), next, end, batch](const StatusOr<Got>& got) {
              if (ReasonOf(got.status()) == Reason::kBatchTooLarge && end - next > 1) {
                return self->Compare(next, (end - next) / 2);
              }
              if (!got.ok()) return self->Failed(got.status());
              for (std::size_t i = next; i < end; ++i) {
                if (!self->plan_.compare[i].HoldsFor((*got)[i - next])) {
                  self->result_.succeeded = false;
                }
              }
              self->Compare(end, batch);
            });
}

void OneShotRunner::Run(std::size_t next) {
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
  const kv::KeyspaceId keyspace = std::get<OneShotTxn::Get>(operations[next]).keyspace;
  std::vector<std::string> keys;
  for (; next < operations.size(); ++next) {
    const auto* get = std::get_if<OneShotTxn::Get>(&operations[next]);
    if (get == nullptr || get->keyspace != keyspace) break;
    keys.push_back(get->key);
  }
  txn_->Get(keyspace, std::move(keys), deadline_,
            [self = shared_from_this(), next](StatusOr<Got> got) {
              if (!got.ok()) return self->Failed(got.status());
              for (kv::GetResult& one : *got) self->result_.results.push_back(std::move(one));
              const Status fits = self->CheckRoom(kv::CheckedValueBytes(self->result_.results));
              if (!fits.ok()) return self->Failed(fits);
              self->Run(next);
            });
}

Status OneShotRunner::CheckRoom(const StatusOr<std::size_t>& bytes) const {
  RETURN_IF_ERROR(bytes.status());
  if ((world_.meter == nullptr || world_.meter->HasRoom(*bytes)) &&
      (!world_.has_room || world_.has_room(*bytes))) {
    return absl::OkStatus();
  }
  return Error(Reason::kOverloaded,
               "too many responses are waiting to be sent: read them, then retry");
}

void OneShotRunner::Commit() {
  txn_->Commit(deadline_, [self = shared_from_this()](const StatusOr<Timestamp>& end) {
    if (!end.ok()) return self->Failed(end.status());
    self->result_.timestamp = *end;
    for (kv::GetResult& read : self->result_.results) self->txn_->Finalize(read);
    self->result_.home = self->txn_->home();
    self->End(std::move(self->result_));
  });
}

void OneShotRunner::Failed(const Status& status) {
  if (txn_ != nullptr) std::exchange(txn_, nullptr)->RollBack();
  if (ReasonOf(status) == Reason::kOverloaded && world_.meter != nullptr &&
      world_.meter->exceeded()) {
    return RetryWithRoom();
  }
  const Duration pause = BackoffPause(attempts_, kOneShotBackoffMin, kOneShotBackoffMax, random_);
  if (InfoOf(ReasonOf(status)).retry != Retry::kRestartTxn ||
      world_.clock->Now() + pause >= deadline_) {
    return End(status);
  }
  world_.timers->After(pause, [self = shared_from_this()] { self->Begin(); });
}

void OneShotRunner::RetryWithRoom() {
  result_ = {};
  // The attempt has met no conflict, so it gives no reason to lock.
  if (--attempts_ == 0) {
    first_try_ = {};
    footprint_ = nullptr;
  }
  world_.meter->AwaitRoom(deadline_, [self = shared_from_this()](const Status& room) {
    room.ok() ? self->Begin() : self->End(room);
  });
}

void OneShotRunner::End(StatusOr<OneShotResult> result) {
  txn_ = nullptr;
  std::exchange(done_, nullptr)(std::move(result));
  if (world_.meter != nullptr) world_.meter->Release();
}

}  // namespace flotilla
