// BatchReactor: the gRPC side of a session whose messages carry many requests, or many answers.
//
// Answers that become ready while a write is under way go out together in the next ones, in
// messages of about a mebibyte: large answers together would exceed what one message may have. A
// client that does not read its answers is not read from either, and what its session has put off
// waits.
#pragma once

#include <grpcpp/grpcpp.h>

#include <deque>
#include <memory>
#include <mutex>
#include <utility>

#include "base/turn.h"
#include "server/incoming/request_stream.h"
#include "server/metrics/request_metrics.h"
#include "server/v1/grpc/call_gate.h"
#include "server/v1/grpc/unsent_bytes.h"
#include "server/v1/session/move_responses.h"

namespace flotilla {

// Of a PipelineSession, or a TransactSession.
template <class Session>
class BatchReactor final : public RequestStream<typename Session::Outgoing> {
 public:
  using Incoming = typename Session::Incoming;
  using Outgoing = typename Session::Outgoing;

  // `make` gets the session's way to send, and gives the session. Lives until gRPC is done with it.
  template <class Make>
  static RawRequestReactor<Outgoing>* Start(StreamSource source, RequestMetrics* metrics,
                                            CallAdmission admission, UnsentBytes unsent,
                                            Make make) {
    if (!admission.status.ok()) {
      return new RefusedStream<RawRequestReactor<Outgoing>>(admission.status);
    }
    auto* const reactor = new BatchReactor(source, metrics, admission.caller, std::move(unsent));
    reactor->session_ = make([reactor](Outgoing response) { reactor->Send(std::move(response)); });
    reactor->session_->CountIn(metrics);
    reactor->ReadRequest();
    if (admission.caller != nullptr) {
      admission.caller->Monitor(std::move(admission.slot),
                                [reactor](const auth::Permit& now) { reactor->OnLoss(now); });
    }
    return reactor;
  }

  void OnRequest(bool ok) override;
  void OnWriteDone(bool ok) override;
  // The stream has broken: nobody waits for the answers that are owed.
  void OnCancel() override;
  void OnDone() override;

 private:
  // A message stops growing here; a single larger answer still goes.
  static constexpr std::size_t kMessageBytesMax = 1 << 20;
  // With more than this unwritten, no further requests are read, and none are asked again.
  static constexpr std::size_t kUnwrittenBytesMax = 16 << 20;

  BatchReactor(StreamSource source, RequestMetrics* metrics, std::shared_ptr<auth::Caller> caller,
               UnsentBytes unsent)
      : RequestStream<Outgoing>(source, ReadKind::kLargeMessages),
        metrics_(metrics),
        caller_(std::move(caller)),
        unsent_(std::move(unsent)) {}

  // A caller that has lost only rights keeps the stream. One without credentials loses it.
  void OnLoss(const auth::Permit& now);
  void Send(Outgoing response);
  // Without the lock.
  void WriteGathered();
  // With the lock held.
  void Add(Outgoing& response, std::size_t bytes);
  void CountUnwritten(std::size_t bytes);
  void WriteNext();
  void FinishIfDrained();

  RequestMetrics* const metrics_;
  const std::shared_ptr<auth::Caller> caller_;
  std::shared_ptr<Session> session_;
  Incoming request_;

  std::mutex mutex_;
  struct Message {
    Outgoing message;
    std::size_t bytes = 0;
  };
  std::deque<Message> outgoing_;  // the front one is under way if any is
  std::size_t outgoing_bytes_ = 0;
  UnsentBytes unsent_;
  bool behind_ = false;
  // Requests that were read and whose answers were not given to Send() yet.
  std::size_t unanswered_ = 0;
  bool write_under_way_ = false;
  bool gathering_ = false;   // a write begins when a turn of some thread ends
  bool read_waits_ = false;  // for the client to take its answers
  bool input_ended_ = false;
  bool cancelled_ = false;
  bool finished_ = false;
  Status refusal_;  // why the node has cancelled the stream, if it has
};

template <class Session>
void BatchReactor<Session>::OnRequest(bool ok) {
  const bool is_large = this->request_bytes() > kSmallResponseBytes;
  ok = ok && this->ParseRequest(request_);
  {
    std::lock_guard lock(mutex_);
    if (!ok) {
      input_ended_ = true;
      FinishIfDrained();
      return;
    }
    unanswered_ += static_cast<std::size_t>(request_.requests_size());
  }
  const GatheringTurn gathering;
  metrics_->CountPipelined(static_cast<std::uint64_t>(request_.requests_size()));
  session_->OnRequests(request_);
  // Clear() keeps the memory for the next message.
  is_large ? Incoming().Swap(&request_) : request_.Clear();
  std::lock_guard lock(mutex_);
  read_waits_ = behind_;
  if (!read_waits_ && !finished_) this->ReadRequest();
}

template <class Session>
void BatchReactor<Session>::Send(Outgoing response) {
  std::size_t bytes = 0;
  for (const auto& one : response.responses()) bytes += Session::BytesOf(one);
  std::unique_lock lock(mutex_);
  unanswered_ -= static_cast<std::size_t>(response.responses_size());
  if (finished_) return;
  if (bytes <= kMessageBytesMax || response.responses_size() == 1) {
    Add(response, bytes);
  } else {
    for (auto& one : *response.mutable_responses()) {
      Outgoing alone;
      bytes = Session::BytesOf(one);
      alone.add_responses()->Swap(&one);
      Add(alone, bytes);
    }
  }
  if (write_under_way_ || std::exchange(gathering_, true)) return;
  lock.unlock();
  GatheringTurn::AtEnd([this] { WriteGathered(); });
}

// This object is there still: it does not finish while it gathers.
template <class Session>
void BatchReactor<Session>::WriteGathered() {
  std::lock_guard lock(mutex_);
  gathering_ = false;
  if (!write_under_way_) WriteNext();
}

template <class Session>
void BatchReactor<Session>::Add(Outgoing& response, std::size_t bytes) {
  CountUnwritten(outgoing_bytes_ + bytes);
  // The front one belongs to gRPC while it is under way.
  const bool open = outgoing_.size() > (write_under_way_ ? 1 : 0);
  if (!open || outgoing_.back().bytes + bytes > kMessageBytesMax) {
    Message& next = outgoing_.emplace_back();
    next.message.Swap(&response);
    next.bytes = bytes;
    return;
  }
  Message& last = outgoing_.back();
  last.bytes += bytes;
  MoveResponses(response, last.message);
  last.message.MergeFrom(response);  // The fields of a greeting.
}

template <class Session>
void BatchReactor<Session>::CountUnwritten(std::size_t bytes) {
  outgoing_bytes_ = bytes;
  unsent_.Set(bytes);
  behind_ = bytes > kUnwrittenBytesMax || unsent_.IsExcessive(bytes);
  session_->SetBehind(behind_);
}

template <class Session>
void BatchReactor<Session>::WriteNext() {
  if (cancelled_ || outgoing_.empty()) {
    FinishIfDrained();
    return;
  }
  write_under_way_ = true;
  this->StartWrite(&outgoing_.front().message);
}

template <class Session>
void BatchReactor<Session>::OnWriteDone(bool ok) {
  std::unique_lock lock(mutex_);
  write_under_way_ = false;
  if (!ok) {
    input_ended_ = true;
    outgoing_.clear();
    if (!finished_) {
      finished_ = true;
      this->Finish(
          {grpc::StatusCode::CANCELLED, "the client cancelled the request or disconnected"});
    }
    return;
  }
  const bool was_behind = behind_;
  CountUnwritten(outgoing_bytes_ - outgoing_.front().bytes);
  outgoing_.pop_front();
  if (read_waits_ && !behind_) {
    read_waits_ = false;
    this->ReadRequest();
  }
  const std::shared_ptr<Session> session = was_behind ? session_ : nullptr;
  WriteNext();
  lock.unlock();
  // This object may have gone.
  if (session != nullptr) session->AskAgain();
}

template <class Session>
void BatchReactor<Session>::OnCancel() {
  std::lock_guard lock(mutex_);
  cancelled_ = true;
  FinishIfDrained();
}

template <class Session>
void BatchReactor<Session>::OnLoss(const auth::Permit& now) {
  if (now.standing().account != nullptr || !now.enforced()) return session_->OnRightsLost();
  session_->Close();
  std::lock_guard lock(mutex_);
  now.Deny("use the stream").IgnoreError();
  // Deny() may return LIMIT_EXCEEDED, which would say that the writes in flight had no effect.
  refusal_ = now.standing().refusal;
  cancelled_ = true;
  FinishIfDrained();
}

template <class Session>
void BatchReactor<Session>::FinishIfDrained() {
  if (finished_ || write_under_way_ || gathering_) return;
  if (!refusal_.ok()) {
    finished_ = true;
    this->Finish(ToGrpc(refusal_));
  } else if (cancelled_) {
    finished_ = true;
    this->Finish({grpc::StatusCode::CANCELLED, "the client cancelled the request or disconnected"});
  } else if (input_ended_ && unanswered_ == 0) {
    finished_ = true;
    this->Finish(grpc::Status::OK);
  }
}

template <class Session>
void BatchReactor<Session>::OnDone() {
  if (caller_ != nullptr) caller_->Close();
  {
    const std::lock_guard wait(mutex_);  // for whoever has finished it
  }
  session_->Close();
  delete this;
}

}  // namespace flotilla
