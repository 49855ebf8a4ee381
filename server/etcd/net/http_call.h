// HttpCall: a call whose requests have all arrived, and whose responses the thread of its HTTP
// connection waits for.
#pragma once

#include <poll.h>

#include <chrono>
#include <condition_variable>
#include <deque>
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
  HttpCall(int descriptor, auth::Credentials credentials,
           std::deque<std::unique_ptr<Message>> requests)
      : descriptor_(descriptor),
        credentials_(std::move(credentials)),
        requests_(std::move(requests)) {}

  // Blocks until the next response. Null or an error is the end. It aborts the call if the client
  // has gone.
  StatusOr<std::unique_ptr<Message>> Next() {
    constexpr std::chrono::milliseconds kClientPollPeriod(250);
    std::unique_lock lock(responses_mutex_);
    while (!changed_.wait_for(lock, kClientPollPeriod, [this] { return response_ || end_; })) {
      pollfd client{.fd = descriptor_, .events = POLLRDHUP, .revents = 0};
      if (poll(&client, 1, 0) > 0) Abort(CanceledError());
    }
    if (response_ == nullptr && !end_.value_or(Status()).ok()) return *end_;
    OnWritten();
    return std::move(response_);
  }

  auth::Credentials credentials() const override { return credentials_; }
  void Evict() override { ShutDownConnectionWith(credentials_.address); }
  // The conversion holds the message, its encoding, and copies of the text with base64.
  std::size_t copies_of_response() const override { return 6; }
  void End(const Status& status, Message* response) override {
    if (response != nullptr) BeginWrite(*response);
    const std::scoped_lock lock(responses_mutex_);
    end_ = status;
    changed_.notify_one();
  }

 private:
  void BeginRead() override {
    if (requests_.empty()) return OnRead(nullptr);
    OnRead(std::move(requests_.front()));
    requests_.pop_front();
  }
  // A copy costs the strand far less than the conversion to JSON would.
  void BeginWrite(const Message& response) override {
    const std::scoped_lock lock(responses_mutex_);
    response_.reset(response.New());
    response_->CopyFrom(response);
    changed_.notify_one();
  }

  const int descriptor_;
  const auth::Credentials credentials_;
  std::deque<std::unique_ptr<Message>> requests_;
  // It guards the fields below.
  std::mutex responses_mutex_;
  std::condition_variable changed_;
  std::unique_ptr<Message> response_;
  std::optional<Status> end_;
};

}  // namespace flotilla::etcd
