#include "server/memory/metered_gateway.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

Status TooManyLargeReads() {
  return Error(Reason::kOverloaded,
               "too many large reads wait for the node's memory: slow down and try again");
}

bool TakesLocks(const GatewayRequest& read) {
  const auto* const get = std::get_if<BatchGetCall>(&read.call);
  const auto* const scan = std::get_if<ScanCall>(&read.call);
  return (get != nullptr && get->lock) || (scan != nullptr && scan->lock);
}

class Meter final : public ResponseMeter,
                    public AnswerSink,
                    public std::enable_shared_from_this<Meter> {
 public:
  // Who repeats a read that has exceeded its limit.
  enum class Repeater : std::uint8_t { kMeter, kOwner };

  Meter(MeteredGateway route, Repeater repeater)
      : route_(std::move(route)), repeater_(repeater), losses_(Losses()) {}

  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) override {
    sink_ = std::exchange(sink, shared_from_this());
    if (room_ == nullptr) {
      sink = route_.memory->LimitFirstAttempts(requests, std::move(sink));
    } else {
      requests.front().answer_bytes_max = granted_;
      requests.front().expects_large = true;
      if (TakesLocks(requests.front())) route_.memory->ExpireSoon(room_, granted_);
    }
    route_.gateway->Submit(std::move(requests), std::move(sink));
  }

  bool HasRoom(std::size_t bytes) override {
    if (bytes <= std::max(granted_, route_.memory->queue()->BypassBytesMax())) return true;
    // More reads may follow, and the request should not start again for each.
    wanted_ = std::min(std::max(bytes, 2 * granted_), kv::kBatchBytesMax);
    Release();
    room_ = route_.memory->TryReserve(wanted_);
    if (room_ == nullptr) return false;
    granted_ = std::exchange(wanted_, 0);
    route_.memory->ExpireSoon(room_, granted_);
    return true;
  }

  bool exceeded() const override { return wanted_ > 0; }
  void Release() override { room_ = nullptr; }

  void AwaitRoom(MonoTime deadline, UniqueFunction<void(Status)> done) override {
    Release();
    granted_ = std::exchange(wanted_, 0);
    if (route_.memory->queue()->IsQueueFull()) return done(TooManyLargeReads());
    route_.memory->Await(
        granted_, deadline,
        [self = shared_from_this(), done = std::move(done)](
            ResponseMemory::Reservation room) mutable { done(self->Accept(std::move(room))); },
        route_.may_hold_locks);
  }

  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    const std::shared_ptr<GatewayRequest> read = std::move(answers.front().again);
    if (read != nullptr) {
      wanted_ = NextResponseLimit(*read);
      answers.front().status = TooManyLargeReads();
    }
    if (read == nullptr || repeater_ == Repeater::kOwner) return Respond(std::move(answers));
    AwaitRoom(read->deadline,
              [this, read, answers = std::move(answers)](const Status& room) mutable {
                if (room.ok()) return Submit({*read}, std::move(sink_));
                answers.front().status = room;
                Respond(std::move(answers));
              });
  }

 private:
  std::uint64_t Losses() const { return auth::PermitOf(route_.caller).standing().losses; }

  Status Accept(ResponseMemory::Reservation room) {
    if (room == nullptr) {
      return GivenUp(/*in_flight_write=*/false, "the read was still waiting for the node's memory");
    }
    if (Losses() != losses_) {
      return Error(Reason::kPermissionDenied, "the user has lost a right while the read waited");
    }
    room_ = std::move(room);
    if (repeater_ == Repeater::kOwner) route_.memory->ExpireSoon(room_, granted_);
    return absl::OkStatus();
  }

  void Respond(std::vector<GatewayAnswer> answers) {
    // The gateway may keep this sink for a while.
    const auto room = repeater_ == Repeater::kMeter ? std::exchange(room_, nullptr) : nullptr;
    std::exchange(sink_, nullptr)->OnAnswers(std::move(answers));
  }

  const MeteredGateway route_;
  const Repeater repeater_;
  const std::uint64_t losses_;
  // The sink of the read in flight.
  std::shared_ptr<AnswerSink> sink_;
  ResponseMemory::Reservation room_;
  std::size_t granted_ = 0;
  std::size_t wanted_ = 0;
};

class TransactionMeter final : public TxnMeter {
 public:
  explicit TransactionMeter(MeteredGateway route) : route_(std::move(route)) {
    route_.may_hold_locks = true;
  }
  TransactionMeter(const TransactionMeter&) = delete;
  TransactionMeter& operator=(const TransactionMeter&) = delete;
  ~TransactionMeter() override { HoldWrites(0); }

  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) override {
    route_.Submit(std::move(requests), std::move(sink));
  }

  // The total is bounded by the share and one transaction.
  bool HoldWrites(std::size_t bytes) override {
    if (bytes <= kSmallResponseBytes) bytes = 0;
    if (bytes == held_) return true;
    const std::size_t others = route_.memory->buffered_writes().fetch_add(bytes - held_) - held_;
    held_ = bytes;
    return bytes == 0 || others <= route_.memory->queue()->bytes_max();
  }

 private:
  MeteredGateway route_;
  std::size_t held_ = 0;
};

}  // namespace

void MeteredGateway::Submit(std::vector<GatewayRequest> requests,
                            std::shared_ptr<AnswerSink> sink) const {
  if (memory == nullptr || WriteCommandOf(requests.front()) != nullptr) {
    return gateway->Submit(std::move(requests), std::move(sink));
  }
  std::make_shared<Meter>(*this, Meter::Repeater::kMeter)
      ->Submit(std::move(requests), std::move(sink));
}

std::shared_ptr<TxnMeter> MeteredGateway::NewTransactionMeter() const {
  return memory == nullptr ? nullptr : std::make_shared<TransactionMeter>(*this);
}

std::shared_ptr<ResponseMeter> MeteredGateway::NewOneShotMeter() const {
  return memory == nullptr ? nullptr : std::make_shared<Meter>(*this, Meter::Repeater::kOwner);
}

}  // namespace flotilla
