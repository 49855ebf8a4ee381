#include "server/memory/memory_queue.h"

#include <chrono>
#include <utility>
#include <vector>

namespace flotilla {
namespace {

constexpr std::size_t kWaitingClaimsMax = 4096;
// A client has this long to read a response, and as long again as it takes at 10 MB/s.
constexpr Duration kSendingTimeMin = std::chrono::seconds(5);
constexpr Duration kSendingTimePerByte = std::chrono::nanoseconds(100);

}  // namespace

MemoryQueue::Claim::Claim(std::shared_ptr<MemoryQueue> memory, std::weak_ptr<Holder> holder,
                          Priority priority)
    : memory_(std::move(memory)), serial_(memory_->Add(std::move(holder), priority)) {}

MemoryQueue::Claim::~Claim() {
  BeginSending(0, MonoTime());
  const MutexLock lock(memory_->mutex_);
  memory_->entries_.erase(serial_);
}

bool MemoryQueue::Claim::TryGrow(std::size_t bytes, MonoTime now) {
  MemoryQueue& all = *memory_;
  const std::size_t bytes_max = all.CurrentBytesMax();
  bool granted = false;
  {
    const MutexLock lock(all.mutex_);
    Entry& entry = all.entries_.at(serial_);
    if (bytes <= entry.bytes) return true;
    all.waiting_.insert(serial_);
    if (*all.waiting_.begin() != serial_) return false;
    const std::size_t others = all.bytes_ - entry.bytes;
    // The oldest must not depend on what the younger ones got before the budget shrank.
    granted = *all.growing_.begin() == serial_
                  ? others <= all.bytes_max_ && all.sending_bytes_ <= bytes_max
                  : others + bytes <= bytes_max;
    if (granted) {
      entry.bytes = bytes;
      all.bytes_ = others + bytes;
      all.waiting_.erase(serial_);
    }
  }
  granted ? all.WakeFirst() : all.EvictOverdue(now);
  return granted;
}

void MemoryQueue::Claim::BeginSending(std::size_t bytes, MonoTime now) {
  MemoryQueue& all = *memory_;
  {
    const MutexLock lock(all.mutex_);
    Entry& entry = all.entries_.at(serial_);
    all.sending_bytes_ += bytes - (all.growing_.contains(serial_) ? 0 : entry.bytes);
    all.bytes_ = all.bytes_ + bytes - std::exchange(entry.bytes, bytes);
    entry.evict_at =
        now + kSendingTimeMin + static_cast<Duration::rep>(bytes) * kSendingTimePerByte;
    all.growing_.erase(serial_);
    all.waiting_.erase(serial_);
  }
  all.WakeFirst();
}

bool MemoryQueue::IsQueueFull() const {
  const MutexLock lock(mutex_);
  return waiting_.size() >= kWaitingClaimsMax;
}

bool MemoryQueue::IsExhausted() const {
  const std::size_t bytes_max = CurrentBytesMax();
  const MutexLock lock(mutex_);
  return !waiting_.empty() || sending_bytes_ > bytes_max;
}

std::uint64_t MemoryQueue::Add(std::weak_ptr<Holder> holder, Priority priority) {
  const MutexLock lock(mutex_);
  const std::uint64_t serial = static_cast<std::uint64_t>(priority) << 63 | next_serial_++;
  entries_[serial].holder = std::move(holder);
  growing_.insert(serial);
  return serial;
}

void MemoryQueue::WakeFirst() {
  std::shared_ptr<Holder> first;
  {
    const MutexLock lock(mutex_);
    if (!waiting_.empty()) first = entries_.at(*waiting_.begin()).holder.lock();
  }
  if (first != nullptr) first->Wake();
}

void MemoryQueue::EvictOverdue(MonoTime now) {
  std::vector<std::weak_ptr<Holder>> overdue;
  {
    const MutexLock lock(mutex_);
    if (sending_bytes_ == 0) return;
    for (auto& [serial, entry] : entries_) {
      if (entry.bytes == 0 || entry.evict_at > now) continue;
      entry.evict_at = MonoTime::max();
      overdue.push_back(entry.holder);
    }
  }
  for (const std::weak_ptr<Holder>& one : overdue) {
    if (const std::shared_ptr<Holder> holder = one.lock()) holder->Evict();
  }
}

}  // namespace flotilla
