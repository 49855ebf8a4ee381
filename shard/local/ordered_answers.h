// OrderedAnswers: the sink for requests that a task submits together.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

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

}  // namespace flotilla
