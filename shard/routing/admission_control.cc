#include "shard/routing/admission_control.h"

#include <utility>

#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"

namespace flotilla {

void RefuseRequests(std::span<const GatewayRequest> requests, const Status& status,
                    AnswerSink& sink) {
  std::vector<GatewayAnswer> answers(requests.size());
  for (std::size_t i = 0; i < answers.size(); ++i) {
    answers[i].id = requests[i].id;
    answers[i].status = status;
  }
  sink.OnAnswers(std::move(answers));
}

// Returns the room of an admitted batch as its responses pass through.
class AdmissionControl::CountingSink final : public AnswerSink {
 public:
  CountingSink(std::shared_ptr<Usage> usage, std::shared_ptr<AnswerSink> sink, std::uint64_t bytes)
      : usage_(std::move(usage)), sink_(std::move(sink)), bytes_(bytes) {}
  ~CountingSink() override { usage_->bytes -= bytes_; }

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    usage_->requests -= answers.size();
    sink_->OnAnswers(std::move(answers));
  }

 private:
  const std::shared_ptr<Usage> usage_;
  const std::shared_ptr<AnswerSink> sink_;
  const std::uint64_t bytes_;
};

std::shared_ptr<AnswerSink> AdmissionControl::Admit(std::vector<GatewayRequest>& requests,
                                                    std::shared_ptr<AnswerSink> sink) {
  if (requests.empty()) return nullptr;
  if (const Status refusal = Refusal(); !refusal.ok()) {
    RefuseRequests(requests, refusal, *sink);
    requests.clear();
    return nullptr;
  }
  // If a batch were refused as a whole, a large one would starve on a busy node.
  std::uint64_t bytes = 0;
  std::size_t count = 0;
  for (const GatewayRequest& request : requests) {
    const std::uint64_t more = bytes + WeightOf(request);
    if (usage_->requests.load() + count >= requests_max_ ||
        usage_->bytes.load() + more > bytes_max_) {
      break;
    }
    bytes = more;
    ++count;
  }
  if (count < requests.size()) {
    RefuseRequests(std::span(requests).subspan(count),
                   Error(Reason::kOverloaded,
                         "the node has too many requests in flight: slow down and try again"),
                   *sink);
    requests.resize(count);
  }
  if (count == 0) return nullptr;
  usage_->requests += count;
  usage_->bytes += bytes;
  return std::make_shared<CountingSink>(usage_, std::move(sink), bytes);
}

Status AdmissionControl::Refusal() const {
  if (stopped_.load()) return StoppingError();
  return left_.load() ? LeftError() : absl::OkStatus();
}

}  // namespace flotilla
