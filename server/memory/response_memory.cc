#include "server/memory/response_memory.h"

#include <algorithm>
#include <cstdint>

#include "kv/types/limits.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// Reads that come together share kSmallResponseBytes, but each has at least this.
constexpr std::size_t kUnmeteredBytesMin = 4 << 10;
// Reads in flight also take the CPU and the links between nodes, so these do not grow with memory.
constexpr std::size_t kFirstLimitMax = 64 << 20;
constexpr std::size_t kReservedBytesMax = 128 << 20;
constexpr std::size_t kLimitGrowth = 8;
constexpr Duration kReadTimeMin = std::chrono::seconds(1);
constexpr Duration kReadTimePerByte = std::chrono::nanoseconds(100);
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

}  // namespace

// Its timer owns it. All but Wake() runs on the strand.
class ResponseMemory::Waiter final : public MemoryQueue::Holder,
                                     public std::enable_shared_from_this<Waiter> {
 public:
  Waiter(const ResponseMemory* memory, std::size_t bytes, MonoTime deadline,
         UniqueFunction<void(Reservation)> done, bool may_hold_locks)
      : memory_(*memory),
        bytes_(bytes),
        deadline_(deadline),
        done_(std::move(done)),
        urgent_after_(may_hold_locks ? memory->expiries_.load() : UINT64_MAX) {}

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
    if (memory_.expiries_ > urgent_after_) {
      urgent_after_ = UINT64_MAX;
      claim_ = std::make_shared<MemoryQueue::Claim>(memory_.queue_, weak_from_this(),
                                                    MemoryQueue::Priority::kUrgent);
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
  // It passes the queue once the number of expiries exceeds this.
  std::uint64_t urgent_after_;
  Reservation claim_;
  TimerId timer_ = 0;
};

StatusOr<MemoryGrant> AdmitWrite(const ResponseMemory* memory, std::size_t bytes,
                                 absl::FunctionRef<std::string()> address) {
  if (memory == nullptr || bytes <= kSmallResponseBytes) return MemoryGrant();
  return memory->running_writes().Add(bytes, address(), memory->Now());
}

std::size_t CommandBytesOf(const GatewayRequest& request) {
  const Bytes* const command = WriteCommandOf(request);
  return command == nullptr ? 0 : command->size();
}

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
  if (std::ranges::all_of(requests, WriteCommandOf)) return sink;
  auto& open = std::holds_alternative<ScanCall>(requests.front().call) ? open_scans_ : open_others_;
  // The n-th open read gets 1/n of this.
  const std::size_t first =
      queue_->IsExhausted() ? 0 : std::min(queue_->bytes_max() / 8, kFirstLimitMax);
  const std::size_t least =
      std::max(queue_->BypassBytesMax() / requests.size(), kUnmeteredBytesMin);
  for (std::size_t place = open.fetch_add(requests.size()); GatewayRequest& one : requests) {
    if (WriteCommandOf(one) != nullptr) continue;
    const std::size_t crowded = std::max(queue_->bytes_max() / ++place, kTinyResponseBytes);
    one.answer_bytes_max =
        std::min({one.answer_bytes_max, std::max(first / place, least), crowded});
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
                           UniqueFunction<void(Reservation)> done, bool may_hold_locks) const {
  std::make_shared<Waiter>(this, ClaimFor(bytes), deadline, std::move(done), may_hold_locks)
      ->Wake();
}

void ResponseMemory::Admit(std::size_t bytes, MonoTime deadline,
                           UniqueFunction<void(MemoryGrant)> done) const {
  Await(bytes, deadline, [this, bytes, done = std::move(done)](Reservation room) mutable {
    ExpireSoon(room, bytes);
    done(std::move(room));
  });
}

void ResponseMemory::ExpireSoon(const Reservation& reservation, std::size_t bytes) const {
  strand_->After(kReadTimeMin + static_cast<Duration::rep>(bytes) * kReadTimePerByte,
                 [this, weak = std::weak_ptr(reservation)] {
                   const Reservation claim = weak.lock();
                   if (claim == nullptr) return;
                   ++expiries_;
                   claim->BeginSending(0, Now());
                 });
}

}  // namespace flotilla
