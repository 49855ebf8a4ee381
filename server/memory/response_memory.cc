#include "server/memory/response_memory.h"

#include <algorithm>
#include <cstdint>

#include "shard/api/one_answer.h"
#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"
#include "shard/routing/admission_control.h"

namespace flotilla {
namespace {

// Reads that come together share kSmallResponseBytes, but each has at least this.
constexpr std::size_t kUnmeteredBytesMin = 4 << 10;

std::uint64_t LossesOf(const MeteredGateway& route) {
  return auth::PermitOf(route.caller).standing().losses;
}

class MeteringSink final : public AnswerSink, public std::enable_shared_from_this<MeteringSink> {
 public:
  MeteringSink(MeteredGateway route, std::shared_ptr<AnswerSink> sink)
      : route_(std::move(route)), losses_(LossesOf(route_)), sink_(std::move(sink)) {}

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    std::size_t bytes = 0;
    for (const GatewayAnswer& one : answers) bytes += one.repeatable ? WeightOf(one) : 0;
    if (bytes > 0 && !route_.memory->HasRoom(bytes)) {
      std::erase_if(answers, [this](const GatewayAnswer& one) {
        if (one.repeatable != nullptr) Defer(one);
        return one.repeatable != nullptr;
      });
    }
    if (!answers.empty()) sink_->OnAnswers(std::move(answers));
  }

 private:
  void Defer(const GatewayAnswer& dropped) {
    GatewayRequest& read = *dropped.repeatable;
    read.id = dropped.id;
    if (route_.memory->queue()->IsQueueFull()) {
      return Refuse(
          read, Error(Reason::kOverloaded,
                      "too many large reads wait for the node's memory: slow down and try again"));
    }
    route_.memory->Await(WeightOf(dropped), read.deadline,
                         std::bind_front(&MeteringSink::Repeat, shared_from_this(), read));
  }

  void Repeat(const GatewayRequest& read, ResponseMemory::Reservation room) const {
    if (room == nullptr) {
      return Refuse(read, GivenUp(/*in_flight_write=*/false,
                                  "the read was still waiting for the node's memory"));
    }
    if (LossesOf(route_) != losses_) {
      return Refuse(read, Error(Reason::kPermissionDenied,
                                "the user has lost a right while the read waited"));
    }
    auto pass = [sink = sink_, room = std::move(room)](GatewayAnswer answer) mutable {
      std::vector<GatewayAnswer> one;
      one.push_back(std::move(answer));
      sink->OnAnswers(std::move(one));
      room = nullptr;
    };
    route_.gateway->Submit({read}, std::make_shared<OneAnswer>(std::move(pass)));
  }

  void Refuse(const GatewayRequest& read, const Status& error) const {
    RefuseRequests({&read, 1}, error, *sink_);
  }

  const MeteredGateway route_;
  const std::uint64_t losses_;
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

bool ResponseMemory::HasRoom(std::size_t bytes) const {
  return MemoryQueue::Claim(queue_, {}).TryGrow(bytes, Now());
}

void ResponseMemory::Await(std::size_t bytes, MonoTime deadline,
                           UniqueFunction<void(Reservation)> done) const {
  std::make_shared<Waiter>(this, bytes, deadline, std::move(done))->Wake();
}

void MeteredGateway::Submit(std::vector<GatewayRequest> requests,
                            std::shared_ptr<AnswerSink> sink) const {
  bool reads = false;
  for (GatewayRequest& one : requests) {
    if (memory == nullptr || std::holds_alternative<WriteCall>(one.call)) continue;
    one.repeatable_above = std::max(kSmallResponseBytes / requests.size(), kUnmeteredBytesMin);
    reads = true;
  }
  if (reads) sink = std::make_shared<MeteringSink>(*this, std::move(sink));
  gateway->Submit(std::move(requests), std::move(sink));
}

}  // namespace flotilla
