#include "server/v1/session/transact_session.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "server/v1/codec/api_codec.h"
#include "server/v1/codec/authorize.h"
#include "server/v1/session/move_responses.h"

namespace flotilla {
namespace {

constexpr std::size_t kSmall = 64;

bool IsRead(const v1::TxnRequest& request) {
  return request.has_get() || request.has_batch_get() || request.has_scan();
}

// What it finds others are to see.
bool Locks(const v1::TxnRequest& request) {
  return request.get().has_lock() || request.batch_get().has_lock() || request.scan().has_lock();
}

// The transaction lacks something after it has failed.
bool Changes(const v1::TxnRequest& request) {
  return request.has_begin() || request.has_put() || request.has_delete_() ||
         request.has_set_savepoint() || request.has_roll_back_to();
}

std::size_t BytesOfRequest(const v1::TxnRequest& request) {
  switch (request.request_case()) {
    case v1::TxnRequest::kPut:
      return kSmall + request.put().key().size() + request.put().value().size();
    case v1::TxnRequest::kGet:
      return kSmall + request.get().key().size();
    default:
      return kSmall + request.ByteSizeLong();
  }
}

Status NotOpen(std::uint64_t number) {
  return Error(
      Reason::kTxnNotFound,
      fmt::format(
          "transaction {} is not open on this stream: it has ended, or was never begun on it",
          number));
}

Status TooMuch() {
  return Error(Reason::kOverloaded,
               "too many requests or transactions are open on this stream: wait for responses or "
               "end transactions, then retry");
}

Status RightsLost() {
  return Error(Reason::kTxnAborted,
               "the transaction was rolled back because its user has lost a right");
}

v1::TxnResponse Done() {
  v1::TxnResponse response;
  response.mutable_done();
  return response;
}

}  // namespace

TransactSession::TransactSession(const Options& options, Transactions* transactions,
                                 Gateway* gateway, const Clock* clock, Execute execute, Send send)
    : options_(options),
      transactions_(transactions),
      gateway_(gateway),
      clock_(clock),
      execute_(std::move(execute)),
      put_off_(options.room_bytes),
      send_(std::move(send)) {}

std::size_t TransactSession::BytesOf(const v1::TxnResponse& response) {
  switch (response.response_case()) {
    case v1::TxnResponse::kGet:
      return kSmall + response.get().value().size();
    case v1::TxnResponse::kBatchGet:
    case v1::TxnResponse::kScan:
    case v1::TxnResponse::kExecuted:
    case v1::TxnResponse::kError:
      return kSmall + response.ByteSizeLong();
    default:
      return kSmall;
  }
}

// ---- the order of things ----------------------------------------------------------------------

void TransactSession::OnRequests(v1::TransactRequest& batch) {
  if (batch.requests().empty()) {
    v1::TransactResponse answer;
    // Never zero, which would be nothing.
    answer.set_timestamp(std::max<std::uint64_t>(gateway_->Newest().value(), 1));
    Emit(std::move(answer));
    return;
  }
  const MonoTime now = clock_->Now();
  {
    std::lock_guard lock(mutex_);
    taking_in_ = true;
  }
  for (v1::TxnRequest& request : *batch.mutable_requests()) TakeIn(request, now);
  v1::TransactResponse answers;
  {
    std::lock_guard lock(mutex_);
    taking_in_ = false;
    for (const LanePtr& lane : std::exchange(settled_, {})) {
      if (lane->idle()) MoveResponses(lane->unsent, answers);
    }
  }
  if (answers.responses_size() > 0) Emit(std::move(answers));
}

void TransactSession::TakeIn(v1::TxnRequest& request, MonoTime now) {
  const std::uint64_t id = request.id();
  const std::uint64_t number = request.transaction();
  if (request.request_case() == v1::TxnRequest::REQUEST_NOT_SET) {
    Refuse(request, now,
           Error(Reason::kUnimplemented,
                 "the request is empty, or this server version does not support it: check the "
                 "request, or upgrade the server"));
    return;
  }
  auto step = std::make_shared<Step>();
  step->arrived = now;
  step->deadline =
      now + (request.timeout_ms() == 0 ? options_.default_timeout
                                       : Duration(std::chrono::milliseconds(request.timeout_ms())));
  step->bytes = BytesOfRequest(request);
  if (request.has_execute()) {
    step->request.Swap(&request);
    return TakeInAlone(step);
  }
  Status refused;
  bool nothing_to_do = false;
  Lock lock(mutex_);
  const auto found = lanes_.find(number);
  LanePtr lane = found == lanes_.end() ? nullptr : found->second;
  const bool full = requests_ >= options_.requests_max || bytes_ + step->bytes > options_.bytes_max;
  if (lane != nullptr) {
    // A rollback makes room; one is enough.
    const bool makes_room =
        request.has_roll_back() &&
        (lane->waiting.empty() || !lane->waiting.back()->request.has_roll_back());
    if ((lane->refusing || full) && !makes_room) {
      refused = TooMuch();
      // What follows must not take effect without this one.
      if (!IsRead(request)) {
        if (!lane->idle()) {
          lane->refusing = true;
        } else if (lane->txn != nullptr) {
          lane->failed = refused;
        }
      }
    }
  } else if (request.has_roll_back()) {
    nothing_to_do = true;
  } else if (!request.has_begin()) {
    refused = NotOpen(number);
  } else if (full || lanes_.size() >= options_.transactions_max) {
    refused = TooMuch();
  } else {
    lane = std::make_shared<Lane>();
    lanes_.emplace(number, lane);
  }
  if (!refused.ok()) {
    lock.unlock();
    Refuse(request, now, refused);
    return;
  }
  if (nothing_to_do) {
    lock.unlock();
    v1::TransactResponse response;
    *response.add_responses() = Done();
    response.mutable_responses(0)->set_id(id);
    Emit(std::move(response));
    return;
  }
  ++requests_;
  bytes_ += step->bytes;
  step->request.Swap(&request);
  lane->waiting.push_back(std::move(step));
  Advance(number, lane, lock);
}

void TransactSession::TakeInAlone(const std::shared_ptr<Step>& step) {
  {
    Lock lock(mutex_);
    if (requests_ >= options_.requests_max || bytes_ + step->bytes > options_.bytes_max) {
      lock.unlock();
      return Refuse(step->request, step->arrived, TooMuch());
    }
    ++requests_;
    bytes_ += step->bytes;
  }
  RunAlone(step);
}

bool TransactSession::MayStart(const Lane& lane, const Step& step) {
  if (lane.alone) return false;
  if (lane.reads == 0) return true;
  return lane.reads_together && IsRead(step.request) && !Locks(step.request);
}

void TransactSession::Advance(std::uint64_t number, const LanePtr& lane, Lock& lock) {
  if (lane->advancing) {
    // Answers are not to pile up while others of the lane are being started.
    if (lane->urgent) EmitOf(lane, lock);
    return;
  }
  lane->advancing = true;
  while (!closed_ && !lane->waiting.empty() && MayStart(*lane, *lane->waiting.front())) {
    const std::shared_ptr<Step> step = std::move(lane->waiting.front());
    lane->waiting.pop_front();
    if (IsRead(step->request) && !Locks(step->request)) {
      ++lane->reads;
    } else {
      lane->alone = true;
    }
    lock.unlock();
    if (step->request.has_begin()) {
      Begin(lane, step);
    } else {
      Run(lane, step);
    }
    lock.lock();
  }
  lane->advancing = false;
  EmitOf(lane, lock);
  if (!lane->idle()) return;
  if (lane->refusing) {
    lane->refusing = false;
    if (lane->txn != nullptr) lane->failed = TooMuch();
  }
  if (lane->txn == nullptr) {
    const auto found = lanes_.find(number);
    if (found != lanes_.end() && found->second == lane) lanes_.erase(found);
  }
}

void TransactSession::Run(const LanePtr& lane, const std::shared_ptr<Step>& step) {
  const v1::TxnRequest& request = step->request;
  const bool ends = request.has_commit() || request.has_roll_back();
  Status refused;
  {
    std::lock_guard lock(mutex_);
    step->txn = ends ? std::exchange(lane->txn, nullptr) : lane->txn;
    const bool mends = request.has_roll_back_to() && step->txn != nullptr;
    if (!mends) refused = lane->failed;
    if (refused.ok() && step->txn == nullptr) refused = NotOpen(request.transaction());
    if (ends) lane->failed = absl::OkStatus();
    if (ends) lane->slot = nullptr;
  }
  if (step->txn != nullptr) {
    const auth::Permit permit = auth::PermitOf(options_.caller);
    Status allowed = AuthorizeStep(request, lane->keyspace_name, permit);
    // OnRightsLost() may not have run yet.
    if (allowed.ok() && permit.standing().losses != lane->losses) allowed = RightsLost();
    if (!allowed.ok() && (refused.ok() || ReasonOf(allowed) == Reason::kPermissionDenied)) {
      refused = std::move(allowed);
    }
  }
  if (request.has_roll_back()) {
    if (step->txn == nullptr) return Finish(lane, *step, absl::OkStatus());
    if (request.roll_back().confirm()) return ConfirmAndRollBack(lane, step);
    step->txn->RollBack();
    return Finish(lane, *step, absl::OkStatus());
  }
  if (!refused.ok()) {
    // A commit ends it even so.
    if (ends && step->txn != nullptr) step->txn->RollBack();
    Finish(lane, *step, refused);
    return;
  }
  switch (request.request_case()) {
    case v1::TxnRequest::kGet:
    case v1::TxnRequest::kBatchGet:
      return Get(lane, step);
    case v1::TxnRequest::kScan:
      return Scan(lane, step);
    case v1::TxnRequest::kPut:
    case v1::TxnRequest::kDelete:
      return Write(lane, step);
    case v1::TxnRequest::kCommit:
      return Commit(lane, step);
    default:
      return Savepoint(lane, step);
  }
}

void TransactSession::Finish(const LanePtr& lane, const Step& step, v1::TxnResponse response) {
  if (response.has_committed()) Count(step.request, step.arrived, absl::OkStatus());
  const bool read = IsRead(step.request) && !Locks(step.request);
  const std::uint64_t number = step.request.transaction();
  response.set_id(step.request.id());
  Lock lock(mutex_);
  if (!response.has_begun() && !response.has_done()) lane->urgent = true;
  lane->unsent.add_responses()->Swap(&response);
  --requests_;
  bytes_ -= step.bytes;
  if (read) {
    --lane->reads;
  } else {
    lane->alone = false;
  }
  Advance(number, lane, lock);
  lock.unlock();
  GiveRoomBack(step);
}

void TransactSession::GiveRoomBack(const Step& step) {
  if (step.room == 0) return;
  put_off_.GiveBack(step.room);
  AskAgain();
}

void TransactSession::FinishRead(const LanePtr& lane, const std::shared_ptr<Step>& step,
                                 v1::TxnResponse response) {
  const std::size_t bytes = BytesOf(response);
  if (!put_off_.behind() || bytes <= std::max(step->room, kRoomBytesMin)) {
    return Finish(lane, *step, std::move(response));
  }
  response.Clear();
  PutOff(lane, step, bytes);
}

void TransactSession::PutOff(const LanePtr& lane, const std::shared_ptr<Step>& step,
                             std::size_t room) {
  put_off_.GiveBack(std::exchange(step->room, room));
  put_off_.Add({lane, step}, room);
  AskAgain();
}

void TransactSession::AskAgain() {
  put_off_.AskAgain([this](const std::vector<PutOffRead>& reads) {
    const MonoTime now = clock_->Now();
    for (const auto& [lane, step] : reads) {
      const bool in_time = step->deadline > now;
      if (lane == nullptr && in_time) {
        step->losses == auth::PermitOf(options_.caller).standing().losses
            ? RunPlan(step, *step->plan)
            : Executed(*step, RightsLost());
      } else if (lane == nullptr) {
        Executed(*step, PutOffTooLong());
      } else if (in_time) {
        Run(lane, step);
      } else {
        Finish(lane, *step, PutOffTooLong());
      }
    }
  });
}

void TransactSession::EmitOf(const LanePtr& lane, Lock& lock) {
  if (lane->unsent.responses().empty()) return;
  if (!lane->urgent) {
    if (!lane->idle()) return;
    if (taking_in_) {
      settled_.push_back(lane);
      return;
    }
  }
  lane->urgent = false;
  v1::TransactResponse answers;
  answers.Swap(&lane->unsent);
  lock.unlock();
  Emit(std::move(answers));
  lock.lock();
}

void TransactSession::Finish(const LanePtr& lane, const Step& step, const Status& status) {
  if (status.ok()) {
    Finish(lane, step, Done());
    return;
  }
  Count(step.request, step.arrived, status);
  if (Changes(step.request)) MarkFailed(lane, status);
  v1::TxnResponse response;
  EncodeError(auth::PermitOf(options_.caller).Redact(status), *response.mutable_error());
  Finish(lane, step, std::move(response));
}

void TransactSession::MarkFailed(const LanePtr& lane, const Status& status) {
  std::lock_guard lock(mutex_);
  if (lane->failed.ok()) lane->failed = status;
}

void TransactSession::Count(const v1::TxnRequest& request, MonoTime arrived, const Status& status) {
  if (metrics_ == nullptr) return;
  std::optional<Method> method;
  if (request.has_commit()) method = Method::kCommit;
  if (request.has_execute()) method = Method::kExecute;
  metrics_->Count(method, status, clock_->Now() - arrived);
}

void TransactSession::Refuse(const v1::TxnRequest& request, MonoTime arrived,
                             const Status& status) {
  Count(request, arrived, status);
  v1::TransactResponse message;
  v1::TxnResponse& response = *message.add_responses();
  response.set_id(request.id());
  EncodeError(auth::PermitOf(options_.caller).Redact(status), *response.mutable_error());
  Emit(std::move(message));
}

void TransactSession::Emit(v1::TransactResponse response) {
  std::lock_guard lock(send_mutex_);
  if (send_) send_(std::move(response));
}

void TransactSession::Close() {
  SetBehind(true);
  {
    std::lock_guard lock(send_mutex_);
    send_ = nullptr;
  }
  std::unordered_map<std::uint64_t, LanePtr> lanes;
  std::vector<std::shared_ptr<Transaction>> open;
  {
    std::lock_guard lock(mutex_);
    closed_ = true;
    lanes = std::exchange(lanes_, {});
    for (const auto& [number, lane] : lanes) {
      lane->waiting.clear();
      // One that is being committed has been taken out of its lane.
      if (lane->txn != nullptr) open.push_back(std::exchange(lane->txn, nullptr));
    }
  }
  for (const auto& txn : open) txn->RollBack();
}

void TransactSession::OnRightsLost() {
  const std::uint64_t losses = auth::PermitOf(options_.caller).standing().losses;
  std::vector<std::shared_ptr<Transaction>> open;
  {
    std::lock_guard lock(mutex_);
    for (const auto& [number, lane] : lanes_) {
      if (lane->txn == nullptr || lane->losses == losses) continue;
      lane->failed = RightsLost();
      open.push_back(lane->txn);
    }
  }
  for (const auto& txn : open) txn->RollBack();
}

std::size_t TransactSession::open() const {
  std::lock_guard lock(mutex_);
  return lanes_.size();
}

}  // namespace flotilla
