// The queries of a LockTable that find out who waits for whom. None of them changes the table.
#include <algorithm>
#include <ranges>
#include <tuple>
#include <utility>

#include "shard/locking/lock_table.h"

namespace flotilla {
namespace {

bool Overlap(std::string_view start, std::string_view end, const LockSpan& span) {
  if (span.end.empty()) return span.start >= start && span.start < end;
  return start < span.end && span.start < end;
}

// The entries of a map by keys that lie in the span.
template <class Map>
auto Within(Map& map, const LockSpan& span) {
  const auto first = map.lower_bound(span.start);
  const bool range = span.end > span.start;
  return std::ranges::subrange(first,
                               range ? map.lower_bound(span.end) : map.upper_bound(span.start));
}

bool Exclude(LockStrength a, LockStrength b) {
  return a == LockStrength::kUpdate || b == LockStrength::kUpdate;
}

}  // namespace

bool LockTable::Conflicts(const Queued& wanted, bool early, const Held& held) {
  if (held.committing && early) return false;
  return Conflicts(wanted, {held.strength, held.owner.txn, held.passing != 0});
}

bool LockTable::Conflicts(const Queued& a, const Queued& b) {
  if ((a.passing && b.passing) || (a.txn && a.txn == b.txn)) return false;
  return Exclude(a.strength, b.strength);
}

bool LockTable::HoldsAny(kv::TxnId txn) const {
  const auto found = txns_.find(txn);
  return found != txns_.end() && (!found->second.points.empty() || found->second.ranges);
}

bool LockTable::HoldsKey(const Request& request, std::string_view key) const {
  if (!request.owner.txn) return false;
  const auto own = [&](const Held& held) { return held.owner.txn == request.owner.txn; };
  const auto point = points_.find(key);
  if (point != points_.end() &&
      std::any_of(point->second.held.begin(), point->second.held.end(), own)) {
    return true;
  }
  return std::any_of(ranges_.begin(), ranges_.end(), [&](const Range& range) {
    return Covers(range.start, range.end, key) && own(range.held);
  });
}

template <class Found>
bool LockTable::FindHolder(const Request& request, const LockSpan& span, Found found) const {
  const Queued wanted = request.In(span);
  for (const auto& [key, point] : Within(points_, span)) {
    for (const Held& held : point.held) {
      if (Conflicts(wanted, request.early, held) && found(key, held.owner)) return true;
    }
  }
  return std::ranges::any_of(ranges_, [&](const Range& range) {
    return Overlap(range.start, range.end, span) && Conflicts(wanted, request.early, range.held) &&
           found(std::max(range.start, span.start), range.held.owner);
  });
}

template <class Found>
bool LockTable::FindEarlier(const Request& request, Number number, const LockSpan& span,
                            Dependents& dependents, Found found) const {
  if (waiting_ == 0 || (!IsRange(span) && HoldsKey(request, span.start))) return false;
  const Queued wanted = request.In(span);
  const auto blocks = [&](Number earlier, const Queued& queued) {
    if (!Conflicts(wanted, queued)) return false;
    if (!dependents.complete && !dependents.numbers.contains(earlier))
      dependents = {DependentsOf(request.owner.txn), true};
    return !dependents.numbers.contains(earlier);
  };
  for (const auto& [key, point] : Within(points_, span)) {
    for (auto one = point.queue.lower_bound(number); one != point.queue.begin();) {
      --one;
      if (blocks(one->first, one->second) && found(key, one->first)) return true;
    }
  }
  for (auto one = range_queue_.lower_bound(number); one != range_queue_.begin();) {
    const auto& [earlier, range] = *--one;
    if (Overlap(range.span.start, range.span.end, span) && blocks(earlier, range.queued) &&
        found(span.start, earlier)) {
      return true;
    }
  }
  return false;
}

template <class Visit>
void LockTable::ForEachQueued(const LockSpan& span, Number after, Number before,
                              Visit visit) const {
  for (const auto& [key, point] : Within(points_, span)) {
    for (auto one = point.queue.upper_bound(after); one != point.queue.end() && one->first < before;
         ++one) {
      visit(one->first, one->second);
    }
  }
  for (auto one = range_queue_.upper_bound(after); one != range_queue_.end() && one->first < before;
       ++one) {
    const QueuedRange& range = one->second;
    if (Overlap(range.span.start, range.span.end, span)) visit(one->first, range.queued);
  }
}

std::set<LockTable::Number> LockTable::DependentsOf(kv::TxnId txn) const {
  std::set<Number> dependents;
  if (!HoldsAny(txn)) return dependents;
  std::vector<Number> unvisited;
  const auto add_waiters_of_lock = [&](const LockSpan& span, const Held& held) {
    ForEachQueued(span, 0, next_, [&](Number number, const Queued& queued) {
      const bool waits = Conflicts(queued, requests_.at(number).early, held);
      if (waits && dependents.insert(number).second) unvisited.push_back(number);
    });
  };
  std::set<kv::TxnId> holders;
  const auto add_waiters_of_txn = [&](kv::TxnId holder) {
    if (!HoldsAny(holder) || !holders.insert(holder).second) return;
    for (const std::string& key : txns_.at(holder).points) {
      for (const Held& held : points_.at(key).held) {
        if (held.owner.txn == holder) add_waiters_of_lock({.start = key}, held);
      }
    }
    for (const Range& range : ranges_) {
      if (range.held.owner.txn != holder) continue;
      add_waiters_of_lock({.start = range.start, .end = range.end}, range.held);
    }
  };
  // From which request on the queue of a span was scanned, so that a long one is scanned only once.
  std::map<std::tuple<std::string_view, std::string_view, LockStrength, bool>, Number> scanned;
  add_waiters_of_txn(txn);
  while (!unvisited.empty()) {
    const Number number = unvisited.back();
    unvisited.pop_back();
    const Request& request = requests_.at(number);
    add_waiters_of_txn(request.owner.txn);
    for (const LockSpan& span : request.wanted()) {
      Number& from =
          scanned.try_emplace({span.start, span.end, span.strength, request.passing}, next_)
              .first->second;
      ForEachQueued(span, number, from, [&](Number later, const Queued& queued) {
        const bool waits = Conflicts(queued, request.In(span));
        if (waits && dependents.insert(later).second) unvisited.push_back(later);
      });
      from = std::min(from, number);
    }
  }
  return dependents;
}

std::optional<LockTable::Blocker> LockTable::BlockedAt(const Request& request, Number number,
                                                       const LockSpan& span,
                                                       Dependents& dependents) const {
  std::optional<Blocker> blocker;
  const auto note = [&](const std::string& key, const LockOwner& owner) {
    blocker = Blocker{key, owner};
    return true;
  };
  if (FindHolder(request, span, note)) return blocker;
  FindEarlier(request, number, span, dependents, [&](const std::string& key, Number earlier) {
    return note(key, requests_.at(earlier).owner);
  });
  return blocker;
}

std::optional<LockTable::Blocker> LockTable::FindOpenBlocker(const Request& request,
                                                             Number number) const {
  std::optional<Blocker> blocker;
  const auto is_open = [&](const std::string& key, const LockOwner& owner) {
    const auto txn = txns_.find(owner.txn);
    if (txn != txns_.end() && !txn->second.prepares) blocker = Blocker{key, owner};
    return blocker.has_value();
  };
  const auto is_open_request = [&](const std::string& key, Number earlier) {
    return is_open(key, requests_.at(earlier).owner);
  };
  Dependents dependents;
  for (const LockSpan& span : std::span(request.spans).subspan(request.next)) {
    if (FindHolder(request, span, is_open) ||
        FindEarlier(request, number, span, dependents, is_open_request))
      break;
  }
  return blocker;
}

// The nearest request that waits to update a key stands for everything ahead of it. A plain write
// is no node of the wait-for graph, so the nearest one is replaced by the transactions that it
// waits for.
void LockTable::AddOwners(const Request& request, Number number, std::set<kv::TxnId>& seen,
                          std::vector<LockOwner>& owners) const {
  const auto add = [&](const std::string&, const LockOwner& owner) {
    if (owner.txn && seen.insert(owner.txn).second) owners.push_back(owner);
    return false;
  };
  bool behind_write = false;
  Dependents dependents;
  for (const LockSpan& span : request.wanted()) {
    const bool covered =
        FindEarlier(request, number, span, dependents, [&](const std::string& key, Number earlier) {
          const Request& other = requests_.at(earlier);
          add(key, other.owner);
          if (!other.owner.txn && !std::exchange(behind_write, true)) {
            AddOwners(other, earlier, seen, owners);
          }
          return !other.passing && !IsRange(span) &&
                 other.spans[other.next].strength == LockStrength::kUpdate;
        });
    if (!covered) FindHolder(request, span, add);
  }
}

std::vector<LockOwner> LockTable::OwnersAwaitedBy(const Request& request, Number number) const {
  std::set<kv::TxnId> seen{request.owner.txn};
  std::vector<LockOwner> owners;
  AddOwners(request, number, seen, owners);
  return owners;
}

}  // namespace flotilla
