#include "server/v1/session/pipeline_session.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "kv/types/limits.h"
#include "server/v1/codec/authorize.h"

namespace flotilla {
namespace {

Status TooManyOpen() {
  return Error(Reason::kOverloaded,
               "too many requests are in flight on this stream: wait for responses, then retry");
}

// The answer of the n-th open read has room for 1/n of the first one's, which for 100,000 comes to
// less than 16 times as much.
constexpr std::size_t kFirstRoomBytes = 64 << 20;

// None: this version does not know the request.
std::optional<Method> MethodOf(v1::Request::RequestCase kind) {
  switch (kind) {
    case v1::Request::kGet:
      return Method::kGet;
    case v1::Request::kBatchGet:
      return Method::kBatchGet;
    case v1::Request::kPut:
      return Method::kPut;
    case v1::Request::kDelete:
      return Method::kDelete;
    case v1::Request::kDeleteRange:
      return Method::kDeleteRange;
    case v1::Request::kCompareAndSet:
      return Method::kCompareAndSet;
    case v1::Request::kBatch:
      return Method::kBatch;
    case v1::Request::kScan:
      return Method::kScan;
    case v1::Request::REQUEST_NOT_SET:
      break;
  }
  return std::nullopt;
}

}  // namespace

PipelineSession::PipelineSession(const Options& options, Gateway* gateway, const Clock* clock,
                                 Send send)
    : options_(options),
      gateway_(gateway),
      clock_(clock),
      send_(std::move(send)),
      put_off_(std::min(kRoomAgainBytes,
                        options.memory ? options.memory->stream_bytes_max() : SIZE_MAX)) {}

std::size_t PipelineSession::BytesOf(const v1::Response& response) {
  constexpr std::size_t kSmall = 64;
  switch (response.response_case()) {
    case v1::Response::kGet:
      return kSmall + response.get().value().size();
    case v1::Response::kBatchGet:
    case v1::Response::kScan:
    case v1::Response::kError:
      return response.ByteSizeLong();
    default:
      return kSmall;
  }
}

Status PipelineSession::Decode(v1::Request& request, KeyspaceNames& names, GatewayRequest& call,
                               Open& open) {
  switch (request.request_case()) {
    case v1::Request::kGet:
      return DecodeRequest(*request.mutable_get(), names, call);
    case v1::Request::kBatchGet:
      return DecodeRequest(*request.mutable_batch_get(), names, call);
    case v1::Request::kPut:
      return DecodeRequest(*request.mutable_put(), names, call);
    case v1::Request::kDelete:
      return DecodeRequest(*request.mutable_delete_(), names, call);
    case v1::Request::kDeleteRange:
      return DecodeRequest(*request.mutable_delete_range(), names, call);
    case v1::Request::kCompareAndSet:
      return DecodeRequest(*request.mutable_compare_and_set(), names, call);
    case v1::Request::kBatch:
      return DecodeRequest(*request.mutable_batch(), names, call);
    case v1::Request::kScan: {
      v1::ScanRequest& scan = *request.mutable_scan();
      // One page: what is asked for is that of the page.
      if (scan.page_size() == 0 && scan.limit() != 0) {
        scan.set_page_size(
            static_cast<std::uint32_t>(std::min<std::uint64_t>(scan.limit(), kv::kScanRowsMax)));
      }
      RETURN_IF_ERROR(DecodeRequest(scan, names, call));
      open.scan = TokenOf(scan, std::get<ScanCall>(call.call).request.keyspace);
      return absl::OkStatus();
    }
    case v1::Request::REQUEST_NOT_SET:
      break;
  }
  return Error(Reason::kUnimplemented,
               "the request is empty, or this server version does not support it: check the "
               "request, or upgrade the server");
}

void PipelineSession::OnRequests(v1::PipelineRequest& batch) {
  if (batch.requests().empty()) {
    v1::PipelineResponse answer;
    // Never zero, which would be nothing.
    answer.set_timestamp(std::max<std::uint64_t>(gateway_->Newest().value(), 1));
    if (options_.identify) options_.identify(answer);
    Emit(std::move(answer));
    return;
  }
  const MonoTime now = clock_->Now();
  Intake intake;
  intake.now = now;
  intake.calls.reserve(static_cast<std::size_t>(batch.requests_size()));
  intake.opened.reserve(static_cast<std::size_t>(batch.requests_size()));
  KeyspaceNames names(gateway_);
  const auth::Permit permit = auth::PermitOf(options_.caller);
  for (v1::Request& request : *batch.mutable_requests()) {
    Open open{.id = request.id(), .kind = request.request_case(), .arrived = now};
    if (const Status allowed = Authorize(request, permit); !allowed.ok()) {
      Refuse(open, allowed, intake);
      continue;
    }
    const MonoTime deadline =
        now + (request.timeout_ms() == 0
                   ? options_.default_timeout
                   : Duration(std::chrono::milliseconds(request.timeout_ms())));
    TakeIn(request, std::move(open), deadline, names, intake);
  }
  std::vector<Held> unknown = std::move(intake.unknown);
  Admit(std::move(intake));
  if (!unknown.empty()) Hold(std::move(unknown));
}

void PipelineSession::Refuse(const Open& open, const Status& status, Intake& intake) {
  if (metrics_ != nullptr) {
    metrics_->Count(MethodOf(open.kind), status, intake.now - open.arrived);
  }
  v1::Response& response = *intake.refused.add_responses();
  response.set_id(open.id);
  EncodeError(status, *response.mutable_error());
}

void PipelineSession::TakeIn(v1::Request& request, Open open, MonoTime deadline,
                             KeyspaceNames& names, Intake& intake) {
  GatewayRequest call;
  const Status status = Decode(request, names, call, open);
  if (ReasonOf(status) == Reason::kKeyspaceNotFound) {
    intake.unknown.push_back({std::move(request), std::move(open), deadline, status});
  } else if (!status.ok()) {
    Refuse(open, status, intake);
  } else if (auto grant = AdmitWrite(options_.memory.get(), CommandBytesOf(call),
                                     [this] { return options_.address; });
             !grant.ok()) {
    Refuse(open, grant.status(), intake);
  } else {
    open.reservation = *std::move(grant);
    call.deadline = deadline;
    intake.calls.push_back(std::move(call));
    intake.opened.push_back(std::move(open));
  }
}

void PipelineSession::Admit(Intake intake) {
  std::vector<GatewayRequest>& calls = intake.calls;
  std::size_t admitted = 0;
  {
    std::lock_guard lock(mutex_);
    const std::size_t taken = open_.size() + held_;
    const std::size_t room = options_.open_max - std::min(options_.open_max, taken);
    for (; admitted < std::min(room, calls.size()); ++admitted) {
      calls[admitted].id = next_++;
      open_.emplace(calls[admitted].id, std::move(intake.opened[admitted]));
      if (std::holds_alternative<WriteCall>(calls[admitted].call)) continue;
      calls[admitted].answer_bytes_max =
          std::min(std::max(kFirstRoomBytes / open_.size(), kRoomBytesMin),
                   LargestResponseLimit(calls[admitted]));
    }
  }
  for (std::size_t i = admitted; i < calls.size(); ++i) {
    Refuse(intake.opened[i], TooManyOpen(), intake);
  }
  calls.erase(calls.begin() + static_cast<std::ptrdiff_t>(admitted), calls.end());
  if (intake.refused.responses_size() > 0) Emit(std::move(intake.refused));
  if (calls.empty()) return;
  std::shared_ptr<AnswerSink> sink = shared_from_this();
  if (options_.memory) sink = options_.memory->LimitFirstAttempts(calls, std::move(sink));
  gateway_->Submit(std::move(calls), std::move(sink));
}

void PipelineSession::Hold(std::vector<Held> unknown) {
  std::size_t kept = 0;
  {
    std::lock_guard lock(mutex_);
    const std::size_t taken = open_.size() + held_;
    kept = std::min(options_.open_max - std::min(options_.open_max, taken), unknown.size());
    held_ += kept;
  }
  Intake refused;
  refused.now = unknown.front().open.arrived;
  for (std::size_t i = kept; i < unknown.size(); ++i) {
    Refuse(unknown[i].open, TooManyOpen(), refused);
  }
  Admit(std::move(refused));
  unknown.erase(unknown.begin() + static_cast<std::ptrdiff_t>(kept), unknown.end());
  if (unknown.empty()) return;
  MonoTime deadline = MonoTime::min();
  for (const Held& held : unknown) deadline = std::max(deadline, held.deadline);
  auto shared = std::make_shared<std::vector<Held>>(std::move(unknown));
  gateway_->RefreshKeyspaces(deadline,
                             [self = shared_from_this(), shared](const Status& refreshed) {
                               self->Release(*shared, refreshed);
                             });
}

void PipelineSession::Release(std::vector<Held>& held, const Status& refreshed) {
  {
    std::lock_guard lock(mutex_);
    held_ -= held.size();
  }
  Intake intake;
  intake.now = clock_->Now();
  KeyspaceNames names(gateway_);
  const auth::Permit permit = auth::PermitOf(options_.caller);
  for (Held& one : held) {
    const Status status = refreshed.ok() ? CheckKeys(one.request, permit) : refreshed;
    if (!status.ok()) {
      Refuse(one.open, status, intake);
    } else {
      TakeIn(one.request, std::move(one.open), one.deadline, names, intake);
    }
  }
  // There really are none of these names.
  for (Held& one : std::exchange(intake.unknown, {})) {
    Refuse(one.open, one.error, intake);
  }
  Admit(std::move(intake));
}

void PipelineSession::OnAnswers(std::vector<GatewayAnswer> answers) {
  std::vector<Open> opened(answers.size());
  std::size_t given_back = 0;
  bool put_off = false;
  {
    std::lock_guard lock(mutex_);
    for (std::size_t i = 0; i < answers.size(); ++i) {
      const auto found = open_.find(answers[i].id);
      if (found == open_.end()) continue;
      given_back += std::exchange(found->second.room, 0);
      if (answers[i].again != nullptr) {
        GatewayRequest& again = *answers[i].again;
        again.id = answers[i].id;
        again.answer_bytes_max = found->second.room = NextResponseLimit(again);
        opened[i].reservation = std::move(found->second.reservation);
        put_off_.Add(std::move(again), found->second.room);
        put_off = true;
        continue;
      }
      opened[i] = std::move(found->second);
      open_.erase(found);
    }
  }
  AnswerTally tally(metrics_, *clock_);
  v1::PipelineResponse batch;
  batch.mutable_responses()->Reserve(static_cast<int>(answers.size()));
  for (std::size_t i = 0; i < answers.size(); ++i) {
    GatewayAnswer& answer = answers[i];
    if (answer.again != nullptr) continue;
    v1::Response& response = *batch.add_responses();
    response.set_id(opened[i].id);
    if (answer.status.ok()) answer.status = CheckAnswer(answer);
    tally.Add(MethodOf(opened[i].kind), answer.status, opened[i].arrived);
    if (!answer.status.ok()) {
      EncodeError(auth::PermitOf(options_.caller).Redact(answer.status), *response.mutable_error());
      continue;
    }
    switch (opened[i].kind) {
      case v1::Request::kGet:
        EncodeAnswer(answer, *response.mutable_get());
        break;
      case v1::Request::kBatchGet:
        EncodeAnswer(answer, *response.mutable_batch_get());
        break;
      case v1::Request::kPut:
        EncodeAnswer(answer, *response.mutable_put());
        break;
      case v1::Request::kDelete:
        EncodeAnswer(answer, *response.mutable_delete_());
        break;
      case v1::Request::kDeleteRange:
        EncodeAnswer(answer, *response.mutable_delete_range());
        break;
      case v1::Request::kCompareAndSet:
        EncodeAnswer(answer, *response.mutable_compare_and_set());
        break;
      case v1::Request::kBatch:
        EncodeAnswer(answer, *response.mutable_batch());
        break;
      case v1::Request::kScan:
        EncodeAnswer(answer, opened[i].scan, *response.mutable_scan());
        break;
      case v1::Request::REQUEST_NOT_SET:
        break;
    }
  }
  tally.Finish();
  if (batch.responses_size() > 0) Emit(std::move(batch));
  opened.clear();
  if (given_back > 0) put_off_.GiveBack(given_back);
  if (put_off || given_back > 0) AskAgain();
}

void PipelineSession::AskAgain() {
  put_off_.AskAgain([this](std::vector<GatewayRequest> calls) {
    std::erase_if(calls, [this](const GatewayRequest& read) { return !Reserve(read); });
    SubmitAgain(std::move(calls));
  });
}

bool PipelineSession::Reserve(const GatewayRequest& read) {
  if (options_.memory == nullptr) return true;
  if (auto reservation = options_.memory->TryReserve(read.answer_bytes_max)) {
    Keep(read.id, std::move(reservation));
    return true;
  }
  options_.memory->Await(
      read.answer_bytes_max, read.deadline,
      [self = shared_from_this(), read](ResponseMemory::Reservation reservation) {
        self->Keep(read.id, std::move(reservation));
        self->SubmitAgain({read});
      });
  return false;
}

void PipelineSession::Keep(std::uint64_t id, ResponseMemory::Reservation reservation) {
  const std::lock_guard lock(mutex_);
  open_.at(id).reservation = std::move(reservation);
}

void PipelineSession::SubmitAgain(std::vector<GatewayRequest> calls) {
  const MonoTime now = clock_->Now();
  std::vector<GatewayAnswer> late;
  std::erase_if(calls, [&](const GatewayRequest& call) {
    const bool allowed = call.id >= first_allowed_;
    if (allowed && call.deadline > now) return false;
    GatewayAnswer& answer = late.emplace_back();
    answer.id = call.id;
    answer.status = allowed ? PutOffTooLong()
                            : Error(Reason::kPermissionDenied,
                                    "the user has lost a right while the read waited");
    return true;
  });
  if (!late.empty()) OnAnswers(std::move(late));
  if (!calls.empty()) gateway_->Submit(std::move(calls), shared_from_this());
}

void PipelineSession::Emit(v1::PipelineResponse response) {
  std::lock_guard lock(send_mutex_);
  if (send_) send_(std::move(response));
}

void PipelineSession::Close() {
  SetBehind(true);
  std::lock_guard lock(send_mutex_);
  send_ = nullptr;
}

void PipelineSession::OnRightsLost() {
  std::lock_guard lock(mutex_);
  first_allowed_ = next_;
}

std::size_t PipelineSession::open() const {
  std::lock_guard lock(mutex_);
  return open_.size();
}

}  // namespace flotilla
