#include "shard/routing/admission_control.h"

#include <algorithm>
#include <utility>

#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// How many eighths of the bounds may be in use when the request is admitted. Long reads have few
// bytes themselves, so only their number is held lower.
std::uint64_t EighthsFor(const GatewayRequest& request) {
  const ReadLength length = ReadLengthOf(request);
  if (length != ReadLength::kShort) return length == ReadLength::kCatchUp ? 7 : 6;
  const bool live = std::holds_alternative<ChangesCall>(request.call) ||
                    std::holds_alternative<SnapshotIndexCall>(request.call);
  return live ? 16 : 8;
}

}  // namespace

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
  std::vector<GatewayRequest> refused;
  std::uint64_t refused_eighths = 0;
  std::erase_if(requests, [&](GatewayRequest& request) {
    const std::uint64_t more = bytes + WeightOf(request);
    const std::uint64_t eighths = EighthsFor(request);
    if (eighths <= refused_eighths ||
        8 * (usage_->requests.load() + count) >= eighths * requests_max_ ||
        8 * (usage_->bytes.load() + more) > std::max<std::uint64_t>(eighths, 8) * bytes_max_) {
      refused_eighths = std::max(refused_eighths, eighths);
      refused.push_back(std::move(request));
      return true;
    }
    bytes = more;
    ++count;
    return false;
  });
  if (!refused.empty()) {
    RefuseRequests(refused,
                   Error(Reason::kOverloaded,
                         "the node has too many requests in flight: slow down and try again"),
                   *sink);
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
