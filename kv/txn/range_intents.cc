#include "kv/txn/range_intents.h"

#include <algorithm>
#include <string>
#include <utility>

namespace flotilla::kv {
namespace {

std::pair<std::string_view, TxnId> PlaceOfEntry(const RangeIntents::Entry& entry) {
  return {entry.intent.start, entry.intent.holder.txn};
}

Obstacle ObstacleAt(std::string_view key, const RangeIntent& intent) {
  return {.key = std::string(key),
          .kind = LockKind::kDelete,
          .holder = intent.holder,
          .is_range = true};
}

}  // namespace

const RangeIntent* RangeIntents::Find(std::string_view start, TxnId txn) const {
  const auto found = std::ranges::find(entries_, std::pair(start, txn), PlaceOfEntry);
  return found == entries_.end() || found->leaving ? nullptr : &found->intent;
}

std::optional<Obstacle> RangeIntents::On(std::string_view key, Filter filter) const {
  for (const Entry& one : entries_) {
    if (one.intent.start <= key && key < one.intent.end && filter(one))
      return ObstacleAt(key, one.intent);
  }
  return std::nullopt;
}

std::optional<Obstacle> RangeIntents::In(std::string_view start, std::string_view end,
                                         Filter filter) const {
  for (const Entry& one : entries_) {
    const std::string_view first = std::max<std::string_view>(start, one.intent.start);
    if (first < end && first < one.intent.end && filter(one)) return ObstacleAt(first, one.intent);
  }
  return std::nullopt;
}

bool RangeIntents::Set(RangeIntent intent) {
  Entry entry{.intent = std::move(intent)};
  const auto place = std::ranges::lower_bound(entries_, PlaceOfEntry(entry), {}, PlaceOfEntry);
  if (place != entries_.end() && PlaceOfEntry(*place) == PlaceOfEntry(entry)) {
    *place = std::move(entry);
    return false;
  }
  entries_.insert(place, std::move(entry));
  return true;
}

void RangeIntents::MarkLeaving(std::string_view start, TxnId txn) {
  const auto found = std::ranges::find(entries_, std::pair(start, txn), PlaceOfEntry);
  if (found != entries_.end()) found->leaving = true;
}

std::vector<TxnId> RangeIntents::RemoveLeaving() {
  std::vector<TxnId> holders;
  std::erase_if(entries_, [&](const Entry& one) {
    if (one.leaving) holders.push_back(one.intent.holder.txn);
    return one.leaving;
  });
  return holders;
}

}  // namespace flotilla::kv
