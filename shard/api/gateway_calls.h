// Requests to a gateway, as tasks. They run on the strand of the caller's scope.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/task.h"
#include "shard/api/gateway.h"

namespace flotilla {

// Collects the responses to the requests 0, 1, and so on. Any thread.
class OrderedAnswers final : public AnswerSink {
 public:
  using Done = Completion<std::vector<GatewayAnswer>>;
  OrderedAnswers(std::size_t count, Done done)
      : answers_(count), answered_(count), open_(count), done_(std::move(done)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override;
  // Completes now, with OUTCOME_UNKNOWN for the requests that have no response yet.
  void Abandon();

 private:
  Mutex mutex_;
  // Once `open_` is zero, these belong to the thread that has set it.
  std::vector<GatewayAnswer> answers_;
  std::vector<bool> answered_;
  std::size_t open_ ABSL_GUARDED_BY(mutex_);
  Done done_;
};

// The gateway outlives these tasks.
Task<GatewayAnswer> AskGateway(Gateway* gateway, GatewayCall call, MonoTime deadline);
// Submits the calls together. The responses are in their order.
Task<std::vector<GatewayAnswer>> AskGatewayAll(Gateway* gateway, std::vector<GatewayCall> calls,
                                               MonoTime deadline);

// Reads a range in ascending order, a page at a time.
class PagedScan {
 public:
  PagedScan(Gateway* gateway, kv::ScanRequest request, MonoTime deadline)
      : gateway_(gateway), request_(std::move(request)), deadline_(deadline) {}

  bool more() const { return more_; }
  // The scan must outlive the task.
  Task<StatusOr<std::vector<kv::ScanRow>>> Next();

 private:
  Gateway* const gateway_;
  kv::ScanRequest request_;
  const MonoTime deadline_;
  bool more_ = true;
};

}  // namespace flotilla
