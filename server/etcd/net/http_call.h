// HttpCall: a call whose requests and responses pass through the thread of its HTTP connection.
#pragma once

#include <poll.h>

#include <chrono>
#include <condition_variable>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "server/etcd/api/call.h"
#include "server/etcd/api/errors.h"
#include "server/net/pending_connections.h"

namespace flotilla::etcd {

class HttpCall final : public Call {
 public:
  using Requests = std::deque<std::unique_ptr<Message>>;

  // Without `on_change`, these are all of its requests. Otherwise Add() may bring more, and
  // `on_change` runs, on any thread, when a request was taken or TryNext() has a result.
  HttpCall(int descriptor, auth::Credentials credentials, Requests requests,
           std::function<void()> on_change = nullptr)
      : descriptor_(descriptor),
        credentials_(std::move(credentials)),
        on_change_(std::move(on_change)),
        requests_(std::move(requests)),
        requests_ended_(!on_change_) {}

  void Add(Requests requests) {
    const std::scoped_lock lock(exchange_mutex_);
    for (std::unique_ptr<Message>& request : requests) requests_.push_back(std::move(request));
    PassRequest();
  }
  void EndRequests() {
    const std::scoped_lock lock(exchange_mutex_);
    requests_ended_ = true;
    PassRequest();
  }
  bool HasQueuedRequests() {
    const std::scoped_lock lock(exchange_mutex_);
    return !requests_.empty();
  }

  // Blocks until the next response. Null or an error is the end. It aborts the call if the client
  // has gone.
  StatusOr<std::unique_ptr<Message>> Next() {
    constexpr std::chrono::milliseconds kClientPollPeriod(250);
    std::unique_lock lock(exchange_mutex_);
    while (!changed_.wait_for(lock, kClientPollPeriod, [this] { return response_ || end_; })) {
      pollfd client{.fd = descriptor_, .events = POLLRDHUP, .revents = 0};
      if (poll(&client, 1, 0) > 0) Abort(CanceledError());
    }
    return TakeResponse();
  }
  // The same, but empty instead of blocking.
  std::optional<StatusOr<std::unique_ptr<Message>>> TryNext() {
    const std::scoped_lock lock(exchange_mutex_);
    if (!response_ && !end_) return std::nullopt;
    return TakeResponse();
  }

  auth::Credentials credentials() const override { return credentials_; }
  void Evict() override { ShutDownConnectionWith(credentials_.address); }
  bool holds_connection() const override { return true; }
  // The conversion holds the message, its encoding, and copies of the text with base64.
  std::size_t copies_of_response() const override { return 6; }
  void End(const Status& status, Message* response) override {
    if (response != nullptr) BeginWrite(*response);
    const std::scoped_lock lock(exchange_mutex_);
    end_ = status;
    Notify();
  }

 private:
  void BeginRead() override {
    const std::scoped_lock lock(exchange_mutex_);
    awaits_request_ = true;
    PassRequest();
  }
  // A copy costs the strand far less than the conversion to JSON would.
  void BeginWrite(const Message& response) override {
    const std::scoped_lock lock(exchange_mutex_);
    response_.reset(response.New());
    response_->CopyFrom(response);
    Notify();
  }

  // These three need the lock.
  void PassRequest() {
    if (!awaits_request_ || (requests_.empty() && !requests_ended_)) return;
    awaits_request_ = false;
    if (requests_.empty()) return OnRead(nullptr);
    OnRead(std::move(requests_.front()));
    requests_.pop_front();
    Notify();
  }
  StatusOr<std::unique_ptr<Message>> TakeResponse() {
    if (response_ == nullptr && !end_.value_or(Status()).ok()) return *end_;
    OnWritten();
    return std::move(response_);
  }
  void Notify() {
    changed_.notify_one();
    if (on_change_) on_change_();
  }

  const int descriptor_;
  const auth::Credentials credentials_;
  const std::function<void()> on_change_;
  // It guards the fields below.
  std::mutex exchange_mutex_;
  Requests requests_;
  bool requests_ended_;
  bool awaits_request_ = false;
  std::condition_variable changed_;
  std::unique_ptr<Message> response_;
  std::optional<Status> end_;
};

}  // namespace flotilla::etcd
