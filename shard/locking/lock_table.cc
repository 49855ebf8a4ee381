#include "shard/locking/lock_table.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace flotilla {

// ---- taking -----------------------------------------------------------------------------------

void LockTable::Grant(const Request& request, Number number, const LockSpan& span) {
  const Number passing = request.passing ? number : 0;
  const Held held{.owner = request.owner,
                  .passing = passing,
                  .strength = span.strength,
                  .since = request.since};
  const auto same = [&](const Held& other) {
    return other.passing == passing && other.owner.txn == request.owner.txn;
  };
  if (IsRange(span)) {
    for (Range& range : ranges_) {
      if (!same(range.held) || range.start > span.start || range.end < span.end) continue;
      if (range.held.strength >= span.strength) return;
    }
    ranges_.push_back({.start = span.start, .end = span.end, .held = held});
  } else {
    std::vector<Held>& all = points_[span.start].held;
    const auto own = std::find_if(all.begin(), all.end(), same);
    if (own != all.end()) {
      own->strength = std::max(own->strength, span.strength);
      return;
    }
    all.push_back(held);
  }
  ++locks_;
  if (request.passing) return;
  const auto [txn, first] = txns_.try_emplace(request.owner.txn);
  if (first || txn->second.since == MonoTime()) txn->second.since = request.since;
  txn->second.owner = request.owner;
  if (IsRange(span)) {
    txn->second.ranges = true;
  } else {
    txn->second.points.insert(span.start);
  }
}

void LockTable::Enqueue(const Request& request, Number number) {
  for (const LockSpan& span : request.wanted()) {
    if (IsRange(span)) {
      range_queue_.emplace(number, QueuedRange{span, request.In(span)});
    } else {
      Queued& queued =
          points_[span.start].queue.try_emplace(number, request.In(span)).first->second;
      queued.strength = std::max(queued.strength, span.strength);
    }
  }
  reorder_due_ = reorder_due_ || HoldsAny(request.owner.txn);
}

void LockTable::Dequeue(const Request& request, Number number) {
  range_queue_.erase(number);
  for (const LockSpan& span : request.wanted()) {
    if (IsRange(span)) continue;
    points_[span.start].queue.erase(number);
    EraseIfEmpty(span.start);
  }
}

bool LockTable::MustWait(Request& write, Number number) const {
  Dependents dependents;
  // It starts at the span that blocked last, which probably still does.
  for (std::size_t left = write.spans.size(); left > 0; --left) {
    if (BlockedAt(write, number, write.spans[write.next], dependents)) return true;
    write.next = (write.next + 1) % write.spans.size();
  }
  return false;
}

LockTable::Outcome LockTable::StartWaiting(Request request, Number number) {
  Enqueue(requests_.emplace(number, std::move(request)).first->second, number);
  ++waiting_;
  Outcome outcome{.answer = Answer::kWaits, .number = number};
  Reorder(outcome.freed);
  return outcome;
}

void LockTable::Reorder(Freed& freed) {
  while (std::exchange(reorder_due_, false)) {
    std::vector<Number> holding;
    for (const auto& [number, request] : requests_) {
      if (request.waits() && HoldsAny(request.owner.txn)) holding.push_back(number);
    }
    for (const Number number : holding) TryAgain(number, freed);
  }
}

bool LockTable::GrantIfFree(const Request& request, Number number, const LockSpan& span,
                            Dependents& dependents) {
  if (BlockedAt(request, number, span, dependents)) return false;
  Grant(request, number, span);
  dependents.complete = false;
  return true;
}

bool LockTable::GoOn(Request& request, Number number) {
  for (Dependents dependents; request.next < request.spans.size(); ++request.next) {
    if (!GrantIfFree(request, number, request.spans[request.next], dependents)) return false;
  }
  return true;
}

LockTable::Outcome LockTable::Acquire(const LockRequest& wanted, std::vector<LockSpan> spans,
                                      MonoTime now, MonoTime until) {
  if (size() + spans.size() > locks_max_) return {.answer = Answer::kFull};
  const Number number = next_++;
  Request request{.owner = wanted.owner,
                  .spans = std::move(spans),
                  .early = wanted.early,
                  .only_for_commits = wanted.patience == LockPatience::kWaitForIntents,
                  .since = now,
                  .until = until};
  if (wanted.patience == LockPatience::kSkipLocked) {
    Dependents dependents;
    for (const LockSpan& span : request.spans) GrantIfFree(request, number, span, dependents);
    return {};
  }
  if (GoOn(request, number)) return {};
  if (wanted.patience == LockPatience::kNoWait) {
    return {.answer = Answer::kRefused,
            .blocker = *BlockedAt(request, number, request.spans[request.next])};
  }
  if (request.only_for_commits) {
    if (auto open = FindOpenBlocker(request, number)) {
      return {.answer = Answer::kRefused, .blocker = *std::move(open)};
    }
  }
  Txn& txn = txns_[wanted.owner.txn];
  txn.owner = wanted.owner;
  txn.requests.insert(number);
  return StartWaiting(std::move(request), number);
}

bool LockTable::IsFree(const LockRequest& wanted, const LockSpan& span) const {
  const Request request{
      .owner = wanted.owner, .spans = {}, .early = wanted.early, .since = {}, .until = {}};
  return !BlockedAt(request, next_, span);
}

LockTable::Outcome LockTable::Pass(const LockOwner& owner, std::vector<LockSpan> spans,
                                   MonoTime now, bool no_wait) {
  if (const auto txn = txns_.find(owner.txn); txn != txns_.end()) txn->second.prepares = true;
  const Number number = next_;
  Request request{.owner = owner,
                  .spans = std::move(spans),
                  .passing = true,
                  .early = true,
                  .since = now,
                  .until = MonoTime::max()};
  if (!MustWait(request, number)) return {};
  if (no_wait) {
    return {.answer = Answer::kRefused,
            .blocker = *BlockedAt(request, number, request.spans[request.next])};
  }
  if (size() + request.spans.size() > locks_max_) return {.answer = Answer::kFull};
  ++next_;
  return StartWaiting(std::move(request), number);
}

// ---- letting go -------------------------------------------------------------------------------

void LockTable::EraseIfEmpty(const std::string& key) {
  const auto point = points_.find(key);
  if (point != points_.end() && point->second.empty()) points_.erase(point);
}

void LockTable::RemoveHeld(const std::string& key, kv::TxnId txn, Number passing, Woken& woken) {
  const auto point = points_.find(key);
  if (point == points_.end()) return;
  const std::size_t gone = std::erase_if(point->second.held, [&](const Held& held) {
    return held.passing == passing && held.owner.txn == txn;
  });
  if (gone == 0) return;
  locks_ -= gone;
  woken.points.insert(key);
}

void LockTable::RemoveRanges(kv::TxnId txn, Number passing, Woken& woken) {
  const std::size_t gone = std::erase_if(ranges_, [&](const Range& range) {
    return range.held.passing == passing && range.held.owner.txn == txn;
  });
  locks_ -= gone;
  woken.ranges |= gone > 0;
}

void LockTable::ForgetTxn(kv::TxnId txn) {
  const auto found = txns_.find(txn);
  if (found == txns_.end()) return;
  const Txn& one = found->second;
  if (one.points.empty() && !one.ranges && one.requests.empty()) txns_.erase(found);
}

void LockTable::Forget(Number number, Woken& woken) {
  const auto found = requests_.find(number);
  if (found == requests_.end()) return;
  const Request request = std::move(found->second);
  if (request.waits()) {
    Dequeue(request, number);
    --waiting_;
    for (const LockSpan& span : request.wanted()) {
      if (IsRange(span)) {
        woken.ranges = true;
      } else {
        woken.points.insert(span.start);
      }
    }
  }
  requests_.erase(found);
  if (!request.passing) {
    txns_[request.owner.txn].requests.erase(number);
    ForgetTxn(request.owner.txn);
    return;
  }
  if (request.waits()) return;
  for (const LockSpan& span : request.spans) {
    if (!IsRange(span)) RemoveHeld(span.start, request.owner.txn, number, woken);
  }
  RemoveRanges(request.owner.txn, number, woken);
}

void LockTable::TryAgain(Number number, Freed& freed) {
  const auto found = requests_.find(number);
  if (found == requests_.end()) return;
  Request& request = found->second;
  if (!request.waits()) return;
  if (request.passing) {
    if (MustWait(request, number)) return;
    Dequeue(request, number);
    for (const LockSpan& span : request.spans) Grant(request, number, span);
    request.next = request.spans.size();
  } else {
    if (BlockedAt(request, number, request.spans[request.next])) return;
    Dequeue(request, number);
    Grant(request, number, request.spans[request.next++]);
    if (!GoOn(request, number)) {
      // LateAt() then ends the wait.
      if (request.only_for_commits && FindOpenBlocker(request, number))
        request.until = request.since;
      return Enqueue(request, number);
    }
  }
  --waiting_;
  freed.granted.push_back(number);
  if (request.passing) return;
  const kv::TxnId txn = request.owner.txn;
  requests_.erase(found);
  txns_[txn].requests.erase(number);
  ForgetTxn(txn);
}

// Behind a lock request that waits to update, only transactions with locks here can go on.
void LockTable::WakePoint(const std::string& key, Freed& freed) {
  const auto point = points_.find(key);
  if (point == points_.end()) return;
  const std::vector<std::pair<Number, Queued>> queue(point->second.queue.begin(),
                                                     point->second.queue.end());
  bool closed = false;
  for (const auto& [number, queued] : queue) {
    if (closed && !HoldsAny(queued.txn)) continue;
    TryAgain(number, freed);
    const auto left = points_.find(key);
    if (left == points_.end()) return;
    closed |= left->second.queue.contains(number) && !queued.passing &&
              queued.strength == LockStrength::kUpdate;
  }
  EraseIfEmpty(key);
}

void LockTable::Wake(Woken woken, Freed& freed) {
  for (const std::string& key : woken.points) WakePoint(key, freed);
  std::vector<Number> others;
  if (woken.ranges) {
    for (const auto& [number, request] : requests_) others.push_back(number);
  } else {
    for (const auto& [number, range] : range_queue_) others.push_back(number);
  }
  for (const Number number : others) TryAgain(number, freed);
  Reorder(freed);
}

LockTable::Freed LockTable::Release(kv::TxnId txn) {
  Freed freed;
  const auto found = txns_.find(txn);
  if (found == txns_.end()) return freed;
  const Txn gone = std::move(found->second);
  found->second = Txn();
  found->second.requests = gone.requests;
  Woken woken;
  for (const std::string& key : gone.points) RemoveHeld(key, txn, 0, woken);
  if (gone.ranges) RemoveRanges(txn, 0, woken);
  for (const Number number : gone.requests) {
    Forget(number, woken);
    freed.dropped.push_back(number);
  }
  ForgetTxn(txn);
  for (const std::string& key : woken.points) EraseIfEmpty(key);
  Wake(std::move(woken), freed);
  return freed;
}

LockTable::Freed LockTable::BeginCommit(kv::TxnId txn) {
  Freed freed;
  const auto found = txns_.find(txn);
  if (found == txns_.end()) return freed;
  Woken woken;
  const auto commits = [txn](Held& held) {
    held.committing |= held.owner.txn == txn && held.passing == 0;
  };
  for (const std::string& key : found->second.points) {
    const auto point = points_.find(key);
    if (point == points_.end()) continue;
    std::ranges::for_each(point->second.held, commits);
    if (!point->second.queue.empty()) woken.points.insert(key);
  }
  if (found->second.ranges) {
    for (Range& range : ranges_) commits(range.held);
    woken.ranges = waiting_ > 0;
  }
  Wake(std::move(woken), freed);
  return freed;
}

LockTable::Freed LockTable::Drop(Number number) {
  Freed freed;
  Woken woken;
  Forget(number, woken);
  for (const std::string& key : woken.points) EraseIfEmpty(key);
  Wake(std::move(woken), freed);
  return freed;
}

LockTable::Freed LockTable::KeepOnly(std::string_view start, std::string_view end) {
  const auto inside = [&](const LockSpan& span) {
    const bool begins = span.start >= start && (end.empty() || span.start < end);
    return begins && (!IsRange(span) || end.empty() || span.end <= end);
  };
  Freed freed;
  Woken woken;
  std::vector<Number> misplaced;
  for (const auto& [number, request] : requests_) {
    if (!request.waits()) continue;
    if (!std::all_of(request.spans.begin(), request.spans.end(), inside)) {
      misplaced.push_back(number);
    }
  }
  for (const Number number : misplaced) {
    Forget(number, woken);
    freed.dropped.push_back(number);
  }
  for (auto& [txn, one] : txns_) {
    for (auto key = one.points.begin(); key != one.points.end();) {
      if (inside({.start = *key})) {
        ++key;
        continue;
      }
      RemoveHeld(*key, txn, 0, woken);
      key = one.points.erase(key);
    }
  }
  locks_ -= std::erase_if(ranges_, [&](const Range& range) {
    return range.held.passing == 0 && (range.end <= start || (!end.empty() && range.start >= end));
  });
  // Parallel requests of one transaction can close a cycle without any new wait.
  reorder_due_ = true;
  std::erase_if(txns_, [](const auto& txn) {
    return txn.second.points.empty() && !txn.second.ranges && txn.second.requests.empty();
  });
  for (const std::string& key : woken.points) EraseIfEmpty(key);
  Wake(std::move(woken), freed);
  return freed;
}

std::vector<LockTable::Number> LockTable::Clear() {
  std::vector<Number> waiting;
  for (const auto& [number, request] : requests_) {
    if (request.waits()) waiting.push_back(number);
  }
  points_.clear();
  ranges_.clear();
  range_queue_.clear();
  requests_.clear();
  txns_.clear();
  locks_ = 0;
  waiting_ = 0;
  return waiting;
}

// ---- looking ----------------------------------------------------------------------------------

std::vector<LockTable::Late> LockTable::LateAt(MonoTime now) const {
  std::vector<Late> late;
  if (waiting_ == 0) return late;
  for (const auto& [number, request] : requests_) {
    if (request.until > now || !request.waits()) continue;
    auto blocker = BlockedAt(request, number, request.spans[request.next]);
    if (!blocker) continue;
    late.push_back(
        {.number = number, .blocker = *std::move(blocker), .waited = now - request.since});
  }
  return late;
}

bool LockTable::Holds(kv::TxnId txn, const LockSpan& span) const {
  const auto fits = [&](const Held& held) {
    return held.owner.txn == txn && held.passing == 0 && held.strength >= span.strength;
  };
  if (!IsRange(span)) {
    const auto point = points_.find(span.start);
    if (point != points_.end() &&
        std::any_of(point->second.held.begin(), point->second.held.end(), fits)) {
      return true;
    }
  }
  return std::any_of(ranges_.begin(), ranges_.end(), [&](const Range& range) {
    if (!fits(range.held)) return false;
    return IsRange(span) ? range.start <= span.start && range.end >= span.end
                         : Covers(range.start, range.end, span.start);
  });
}

std::set<LockTable::Number> LockTable::DistinctWaiters() const {
  std::set<Number> waiters;
  if (waiting_ == 0) return waiters;
  std::set<std::tuple<kv::TxnId, bool, std::string_view, std::string_view, LockStrength>> seen;
  for (const auto& [number, request] : requests_) {
    if (!request.waits()) continue;
    const kv::TxnId txn = request.owner.txn;
    const LockSpan& span = request.wanted().front();
    if (!txn || seen.emplace(txn, request.passing, span.start, span.end, span.strength).second) {
      waiters.insert(waiters.end(), number);
    }
  }
  return waiters;
}

std::vector<LockTable::Wait> LockTable::Waits(std::size_t count) const {
  std::vector<Wait> waits;
  for (const Number number : DistinctWaiters()) {
    if (waits.size() >= count) break;
    const Request& request = requests_.at(number);
    if (!request.owner.txn) continue;
    Wait wait{.number = number,
              .owner = request.owner,
              .key = request.spans[request.next].start,
              .since = request.since,
              .for_whom = OwnersAwaitedBy(request, number)};
    if (!wait.for_whom.empty()) waits.push_back(std::move(wait));
  }
  return waits;
}

std::vector<LockTable::Holder> LockTable::Holders() const {
  std::set<kv::TxnId> wanted;
  for (const auto& [number, request] : requests_) {
    if (!request.waits()) continue;
    for (const LockOwner& owner : OwnersAwaitedBy(request, number)) wanted.insert(owner.txn);
  }
  std::vector<Holder> holders;
  for (const auto& [txn, one] : txns_) {
    if (one.points.empty() && !one.ranges) continue;
    holders.push_back({.owner = one.owner, .since = one.since, .wanted = wanted.contains(txn)});
  }
  return holders;
}

std::vector<LockTable::Listed> LockTable::List(MonoTime now, std::size_t count) const {
  std::vector<Listed> listed;
  const std::set<Number> waiters = DistinctWaiters();
  for (const auto& [key, point] : points_) {
    std::size_t waiting = 0;
    for (const auto& [number, queued] : point.queue) waiting += waiters.count(number);
    for (const Held& held : point.held) {
      if (listed.size() >= count) return listed;
      listed.push_back({.span = {.start = key, .strength = held.strength},
                        .owner = held.owner,
                        .held = now - held.since,
                        .waiting = waiting});
    }
  }
  for (const Range& range : ranges_) {
    if (listed.size() >= count) break;
    listed.push_back(
        {.span = {.start = range.start, .end = range.end, .strength = range.held.strength},
         .owner = range.held.owner,
         .held = now - range.held.since,
         .waiting = 0});
  }
  return listed;
}

}  // namespace flotilla
