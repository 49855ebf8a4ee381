#include "shard/api/gateway_calls.h"

#include <memory>

#include "shard/api/one_answer.h"

namespace flotilla {

void OrderedAnswers::OnAnswers(std::vector<GatewayAnswer> answers) {
  {
    const MutexLock lock(mutex_);
    if (open_ == 0) return;  // It was abandoned.
    for (GatewayAnswer& answer : answers) {
      const std::size_t place = answer.id;
      answers_[place] = std::move(answer);
      answered_[place] = true;
      --open_;
    }
    if (open_ > 0) return;
  }
  done_(std::move(answers_));
}

void OrderedAnswers::Abandon() {
  {
    const MutexLock lock(mutex_);
    if (std::exchange(open_, 0) == 0) return;
  }
  for (std::size_t i = 0; i < answers_.size(); ++i) {
    if (!answered_[i]) answers_[i].status = Error(Reason::kOutcomeUnknown, "the node is stopping");
  }
  done_(std::move(answers_));
}

Task<GatewayAnswer> AskGateway(Gateway* gateway, GatewayCall call, MonoTime deadline) {
  GatewayAnswer answer = co_await AwaitCallback<GatewayAnswer>([&](Completion<GatewayAnswer> done) {
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = deadline;
    requests[0].call = std::move(call);
    gateway->Submit(std::move(requests), std::make_shared<OneAnswer>(std::move(done)));
  });
  co_return answer;
}

Task<std::vector<GatewayAnswer>> AskGatewayAll(Gateway* gateway, std::vector<GatewayCall> calls,
                                               MonoTime deadline) {
  if (calls.empty()) co_return std::vector<GatewayAnswer>();
  std::vector<GatewayRequest> requests;
  requests.reserve(calls.size());
  for (GatewayCall& call : calls) {
    requests.push_back({.id = requests.size(), .deadline = deadline, .call = std::move(call)});
  }
  std::vector<GatewayAnswer> answers =
      co_await AwaitCallback<std::vector<GatewayAnswer>>([&](OrderedAnswers::Done done) {
        gateway->Submit(std::move(requests),
                        std::make_shared<OrderedAnswers>(calls.size(), std::move(done)));
      });
  co_return answers;
}

Task<StatusOr<std::vector<kv::ScanRow>>> PagedScan::Next() {
  GatewayCall call = ScanCall{.request = request_};
  GatewayAnswer answer = co_await AskGateway(gateway_, std::move(call), deadline_);
  if (!answer.status.ok()) co_return answer.status;
  auto& page = std::get<kv::ScanPage>(answer.result);
  more_ = page.more;
  request_.start = std::move(page.resume_key);
  co_return std::move(page.rows);
}

}  // namespace flotilla
