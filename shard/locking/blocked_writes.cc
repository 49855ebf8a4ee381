#include "shard/locking/blocked_writes.h"

#include <algorithm>
#include <string>

#include "shard/locking/write_spans.h"

namespace flotilla {
namespace {

// Bounds the cost of comparing two requests.
constexpr std::size_t kExactSpansMax = 32;
// A freed write that has not come back by then has gone to another group.
constexpr Duration kReturnsWithin = std::chrono::milliseconds(200);

// Turns keys into ranges, and too many spans into one that covers them.
std::vector<LockSpan> AsFewRanges(std::vector<LockSpan> spans) {
  for (LockSpan& span : spans) {
    if (span.end.empty()) span.end = span.start + '\0';
  }
  if (spans.size() <= kExactSpansMax) return spans;
  return {{.start = std::ranges::min_element(spans, {}, &LockSpan::start)->start,
           .end = std::ranges::max_element(spans, {}, &LockSpan::end)->end}};
}

bool AnyConflict(const std::vector<LockSpan>& some, const std::vector<LockSpan>& others) {
  return std::ranges::any_of(some, [&](const LockSpan& one) {
    return std::ranges::any_of(others, [&](const LockSpan& other) {
      return std::max(one.strength, other.strength) == LockStrength::kUpdate &&
             one.start < other.end && other.start < one.end;
    });
  });
}

}  // namespace

void BlockedWrites::Add(const Ticket& write, const kv::Obstacle& obstacle) {
  Write added{
      .ticket = write, .spans = AsFewRanges(SpansOf(write.command()).spans), .obstacle = obstacle};
  const std::lock_guard lock(mutex_);
  const auto [place, is_new] = by_ticket_.try_emplace(KeyOf(write));
  if (is_new) place->second = writes_.try_emplace(next_++).first;
  place->second->second = std::move(added);
  empty_.store(false);
}

BlockedWrites::Writes::node_type BlockedWrites::Extract(Writes::iterator write) {
  by_ticket_.erase(KeyOf(write->second.ticket));
  empty_.store(by_ticket_.empty());
  return writes_.extract(write);
}

bool BlockedWrites::Contains(const Ticket& write) {
  const std::lock_guard lock(mutex_);
  return by_ticket_.contains(KeyOf(write));
}

void BlockedWrites::Remove(const Ticket& write) {
  const std::lock_guard lock(mutex_);
  const auto found = by_ticket_.find(KeyOf(write));
  if (found != by_ticket_.end()) Extract(found->second);  // The caller still has the ticket.
}

void BlockedWrites::DropAnswered() {
  if (empty()) return;
  std::vector<Writes::node_type> dropped;
  const std::lock_guard lock(mutex_);
  for (auto next = writes_.begin(); next != writes_.end();) {
    const auto current = next++;
    const Ticket& ticket = current->second.ticket;
    if (ticket.batch->Answered(ticket.slot)) dropped.push_back(Extract(current));
  }
}

void BlockedWrites::Clear() {
  Writes dropped;
  const std::lock_guard lock(mutex_);
  dropped.swap(writes_);
  by_ticket_.clear();
  empty_.store(true);
}

std::optional<kv::Obstacle> BlockedWrites::FindAhead(std::vector<LockSpan> spans,
                                                     const kv::Locks& locks, MonoTime now) {
  spans = AsFewRanges(std::move(spans));
  const std::lock_guard lock(mutex_);
  for (auto& [arrival, write] : writes_) {
    const Ticket& ticket = write.ticket;
    if (ticket.batch->Answered(ticket.slot) || !AnyConflict(write.spans, spans)) continue;
    if (!write.freed_at && !locks.Holds(write.obstacle.holder.txn)) write.freed_at = now;
    if (now - write.freed_at.value_or(now) <= kReturnsWithin) return write.obstacle;
  }
  return std::nullopt;
}

}  // namespace flotilla
