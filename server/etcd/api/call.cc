#include "server/etcd/api/call.h"

#include <utility>

#include "base/task_status.h"

namespace flotilla::etcd {

void Call::OnRead(std::unique_ptr<Message> request) {
  const MutexLock lock(mutex_);
  requests_ended_ = request == nullptr;
  request_ = std::move(request);
  woken_ = true;
  ResumeIfReady();
}

void Call::OnWritten() {
  write_in_flight_.store(0, std::memory_order_relaxed);
  const MutexLock lock(mutex_);
  written_ = true;
  ResumeIfReady();
}

void Call::Wake() {
  const MutexLock lock(mutex_);
  woken_ = true;
  ResumeIfReady();
}

void Call::Abort(const Status& error) {
  const MutexLock lock(mutex_);
  aborted_.Update(error);
  ResumeIfReady();
}

std::unique_ptr<Message> Call::TakeRequest() {
  std::unique_ptr<Message> request;
  {
    const MutexLock lock(mutex_);
    request = std::move(request_);
  }
  if (!std::exchange(reading_, true) || request != nullptr) BeginRead();
  return request;
}

Task<StatusOr<std::unique_ptr<Message>>> Call::AwaitRequest() {
  for (;;) {
    if (std::unique_ptr<Message> request = TakeRequest()) co_return request;
    if (requests_ended()) co_return Error(Reason::kBadRequest, "the call has no request");
    CO_RETURN_IF_ERROR(co_await Wait());
  }
}

bool Call::requests_ended() const {
  const MutexLock lock(mutex_);
  return requests_ended_;
}

Status Call::aborted() const {
  const MutexLock lock(mutex_);
  return aborted_;
}

Task<Status> Call::Wait() { return Await(&woken_); }

Task<Status> Call::Send(const Message* response) {
  write_in_flight_.store(++writes_, std::memory_order_relaxed);
  BeginWrite(*response);
  return Await(&written_);
}

Task<Status> Call::Await(bool* flag) {
  Status status = co_await AwaitCallback<Status>([&](Completion<Status> done) {
    const MutexLock lock(mutex_);
    awaited_ = flag;
    waiting_.emplace(std::move(done));
    ResumeIfReady();
  });
  co_return status;
}

void Call::ResumeIfReady() {
  if (!waiting_ || (!std::exchange(*awaited_, false) && aborted_.ok())) return;
  (*waiting_)(aborted_);
  waiting_.reset();
}

}  // namespace flotilla::etcd
