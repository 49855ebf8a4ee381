#include "server/memory/response_memory.h"

#include <algorithm>
#include <cstdint>

#include "kv/types/limits.h"
#include "shard/request/answers.h"
#include "shard/routing/admission_control.h"

namespace flotilla {
namespace {

// Reads that come together share kSmallResponseBytes, but each has at least this.
constexpr std::size_t kUnmeteredBytesMin = 4 << 10;
// Reads in flight also take the CPU and the links between nodes, so these do not grow with memory.
constexpr std::size_t kFirstLimitMax = 64 << 20;
constexpr std::size_t kReservedBytesMax = 128 << 20;
constexpr std::size_t kLimitGrowth = 8;
// Enough for any page of one shard.
constexpr std::size_t kScanPageBytesMax =
    kv::kScanBytesMax + kv::kValueBytesMax + kv::kKeyBytesMax + 64 * std::size_t{kv::kScanRowsMax};

class OpenCountSink final : public AnswerSink {
 public:
  OpenCountSink(std::atomic<std::size_t>* open, std::shared_ptr<AnswerSink> sink)
      : open_(*open), sink_(std::move(sink)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    open_ -= answers.size();
    sink_->OnAnswers(std::move(answers));
  }

 private:
  std::atomic<std::size_t>& open_;
  const std::shared_ptr<AnswerSink> sink_;
};

bool IsWriteRequest(const GatewayRequest& request) {
  return std::holds_alternative<WriteCall>(request.call);
}

std::uint64_t LossesOf(const MeteredGateway& route) {
  return auth::PermitOf(route.caller).standing().losses;
}

class MeteringSink final : public AnswerSink, public std::enable_shared_from_this<MeteringSink> {
 public:
  MeteringSink(MeteredGateway route, std::shared_ptr<AnswerSink> sink)
      : route_(std::move(route)), losses_(LossesOf(route_)), sink_(std::move(sink)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    const ResponseMemory::Reservation room = std::move(room_);
    if (answers.front().again == nullptr) return sink_->OnAnswers(std::move(answers));
    GatewayRequest& read = *answers.front().again;
    read.answer_bytes_max = NextResponseLimit(read);
    if (route_.memory->queue()->IsQueueFull()) {
      return Refuse(
          read, Error(Reason::kOverloaded,
                      "too many large reads wait for the node's memory: slow down and try again"));
    }
    route_.memory->Await(read.answer_bytes_max, read.deadline,
                         std::bind_front(&MeteringSink::Repeat, shared_from_this(), read));
  }

 private:
  void Repeat(const GatewayRequest& read, ResponseMemory::Reservation room) {
    if (room == nullptr) {
      return Refuse(read, GivenUp(/*in_flight_write=*/false,
                                  "the read was still waiting for the node's memory"));
    }
    if (LossesOf(route_) != losses_) {
      return Refuse(read, Error(Reason::kPermissionDenied,
                                "the user has lost a right while the read waited"));
    }
    room_ = std::move(room);
    route_.gateway->Submit({read}, shared_from_this());
  }

  void Refuse(const GatewayRequest& read, const Status& error) const {
    RefuseRequests({&read, 1}, error, *sink_);
  }

  const MeteredGateway route_;
  const std::uint64_t losses_;
  ResponseMemory::Reservation room_;
  const std::shared_ptr<AnswerSink> sink_;
};

}  // namespace

// Its timer owns it. All but Wake() runs on the strand.
class ResponseMemory::Waiter final : public MemoryQueue::Holder,
                                     public std::enable_shared_from_this<Waiter> {
 public:
  Waiter(const ResponseMemory* memory, std::size_t bytes, MonoTime deadline,
         UniqueFunction<void(Reservation)> done)
      : memory_(*memory), bytes_(bytes), deadline_(deadline), done_(std::move(done)) {}

  void Wake() override {
    memory_.strand_->Post([self = shared_from_this()] { self->Try(); });
  }

 private:
  void Try() {
    if (done_ == nullptr) return;
    if (claim_ == nullptr) {
      claim_ = std::make_shared<MemoryQueue::Claim>(memory_.queue_, weak_from_this());
    } else {
      memory_.strand_->Cancel(timer_);
    }
    const MonoTime now = memory_.Now();
    if (now >= deadline_) claim_ = nullptr;
    if (claim_ == nullptr || claim_->TryGrow(bytes_, now)) {
      return std::exchange(done_, nullptr)(std::move(claim_));
    }
    timer_ = memory_.strand_->After(std::min(MemoryQueue::kPollPeriod, deadline_ - now),
                                    [self = shared_from_this()] { self->Try(); });
  }

  const ResponseMemory& memory_;
  const std::size_t bytes_;
  const MonoTime deadline_;
  UniqueFunction<void(Reservation)> done_;
  Reservation claim_;
  TimerId timer_ = 0;
};

std::size_t LargestResponseLimit(const GatewayRequest& read) {
  return std::holds_alternative<GetCall>(read.call) ? kv::kValueBytesMax + (1 << 10)
                                                    : kv::kBatchBytesMax;
}

std::size_t NextResponseLimit(const GatewayRequest& read) {
  const std::size_t least = std::holds_alternative<ScanCall>(read.call) ? kScanPageBytesMax : 0;
  return std::min(std::max(read.answer_bytes_max * kLimitGrowth, least),
                  LargestResponseLimit(read));
}

std::shared_ptr<AnswerSink> ResponseMemory::LimitFirstAttempts(
    std::vector<GatewayRequest>& requests, std::shared_ptr<AnswerSink> sink) const {
  if (std::ranges::all_of(requests, IsWriteRequest)) return sink;
  auto& open = std::holds_alternative<ScanCall>(requests.front().call) ? open_scans_ : open_others_;
  // The n-th open read gets 1/n of this.
  const std::size_t first =
      queue_->IsExhausted() ? 0 : std::min(queue_->bytes_max() / 8, kFirstLimitMax);
  const std::size_t least = std::max(kSmallResponseBytes / requests.size(), kUnmeteredBytesMin);
  for (std::size_t place = open.fetch_add(requests.size()); GatewayRequest & one : requests) {
    if (IsWriteRequest(one)) continue;
    one.answer_bytes_max = std::min(one.answer_bytes_max, std::max(first / ++place, least));
  }
  return std::make_shared<OpenCountSink>(&open, std::move(sink));
}

std::size_t ResponseMemory::ClaimFor(std::size_t bytes) const {
  return bytes * std::max<std::size_t>(queue_->bytes_max() / kReservedBytesMax, 1);
}

ResponseMemory::Reservation ResponseMemory::TryReserve(std::size_t bytes) const {
  auto claim = std::make_shared<MemoryQueue::Claim>(queue_, std::weak_ptr<Waiter>());
  return claim->TryGrow(ClaimFor(bytes), Now()) ? claim : nullptr;
}

void ResponseMemory::Await(std::size_t bytes, MonoTime deadline,
                           UniqueFunction<void(Reservation)> done) const {
  std::make_shared<Waiter>(this, ClaimFor(bytes), deadline, std::move(done))->Wake();
}

void MeteredGateway::Submit(std::vector<GatewayRequest> requests,
                            std::shared_ptr<AnswerSink> sink) const {
  if (memory != nullptr && !IsWriteRequest(requests.front())) {
    sink = memory->LimitFirstAttempts(requests,
                                      std::make_shared<MeteringSink>(*this, std::move(sink)));
  }
  gateway->Submit(std::move(requests), std::move(sink));
}

}  // namespace flotilla
