#include "kv/txn/locks.h"

#include <algorithm>
#include <mutex>

#include "base/planted.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/user_range.h"

namespace flotilla::kv {

namespace {

// The range intents that a read at `as_of` has to wait for.
auto SeenAt(Timestamp as_of, TxnId self = {}) {
  return [=](const RangeIntents::Entry& one) {
    const LockHolder& holder = one.intent.holder;
    return holder.txn != self && (!as_of || holder.prepared <= as_of) &&
           !Planted(Plant::kRangeIntentUnseen);
  };
}

// Those that a command has to wait for.
auto HeldAgainst(TxnId self) {
  return [=](const RangeIntents::Entry& one) {
    return one.intent.holder.txn != self && !one.leaving && !Planted(Plant::kRangeIntentPassed);
  };
}

}  // namespace

Obstacle Locks::ObstacleOf(std::string_view key, const Held& held) {
  return {.key = std::string(key), .kind = held.kind, .holder = held.holder};
}

std::span<const Locks::Held> Locks::HeldAt(std::string_view key) const {
  const auto found = by_hash_.find(key);
  if (found == by_hash_.end()) return {};
  return found->second->second;
}

std::optional<Obstacle> Locks::IntentOn(std::string_view key, Timestamp as_of, TxnId self) const {
  if (empty()) return std::nullopt;
  std::shared_lock lock(mutex_);
  for (const Held& held : HeldAt(key)) {
    if (held.kind == LockKind::kShared || held.holder.txn == self) continue;
    if (as_of && held.holder.prepared > as_of) continue;
    return ObstacleOf(key, held);
  }
  return range_intents_.On(key, SeenAt(as_of, self));
}

std::optional<Obstacle> Locks::IntentIn(std::string_view start, std::string_view end,
                                        Timestamp as_of) const {
  if (empty()) return std::nullopt;
  std::shared_lock lock(mutex_);
  std::optional<Obstacle> range = range_intents_.In(start, end, SeenAt(as_of));
  if (range) end = range->key;
  for (auto one = keys_.lower_bound(start); one != keys_.end() && one->first < end; ++one) {
    for (const Held& held : one->second) {
      if (held.kind == LockKind::kShared) continue;
      if (as_of && held.holder.prepared > as_of) continue;
      return ObstacleOf(one->first, held);
    }
  }
  return range;
}

std::vector<Obstacle> Locks::IntentsIn(std::string_view start, std::string_view end,
                                       Timestamp as_of) const {
  std::vector<Obstacle> intents;
  if (empty()) return intents;
  std::shared_lock lock(mutex_);
  if (auto range = range_intents_.In(start, end, SeenAt(as_of)))
    intents.push_back(*std::move(range));
  for (auto one = keys_.lower_bound(start); one != keys_.end() && one->first < end; ++one) {
    for (const Held& held : one->second) {
      if (held.kind == LockKind::kShared || (as_of && held.holder.prepared > as_of)) continue;
      intents.push_back(ObstacleOf(one->first, held));
    }
  }
  return intents;
}

std::optional<TxnRecord> Locks::Record(std::string_view anchor, TxnId txn) const {
  std::shared_lock lock(mutex_);
  if (const TxnRecord* const own = OwnRecord(anchor, txn)) return *own;
  const auto commit = commits_.find(txn);
  if (commit == commits_.end()) return std::nullopt;
  return TxnRecord{.state = TxnState::kCommitted,
                   .timestamp = commit->second.at,
                   .valid_until_ms = entries_.find(commit->second.entry)->second.valid_until_ms,
                   .resolved = true};
}

bool Locks::Holds(TxnId txn) const {
  if (empty()) return false;
  std::shared_lock lock(mutex_);
  return txns_.contains(txn);
}

Timestamp Locks::ReleasedAt(TxnId txn) const {
  std::shared_lock lock(mutex_);
  const auto found = receipts_.lower_bound({txn, ""});
  return found != receipts_.end() && found->second.txn == txn ? found->second.prepared
                                                              : Timestamp();
}

bool Locks::IsFree(std::string_view key) const {
  if (empty()) return true;
  std::shared_lock lock(mutex_);
  return !AgainstWrite(key, {}).has_value();
}

std::optional<Obstacle> Locks::ObstacleTo(const CommandView& command) const {
  if (empty() || Planted(Plant::kPlainWritesPass)) return std::nullopt;
  std::shared_lock lock(mutex_);
  std::optional<Obstacle> found;
  AnySpan(command, [&](const KeySpan& span, bool written) {
    if (!written && Planted(Plant::kBranchPassesIntents)) return false;
    if (span.is_range) {
      // A deletion in a hashed keyspace also meets the locks between the slots' parts of the range.
      const UserRange keys(command.keyspace, span.key, span.end);
      found = written ? AgainstWriteIn(keys.first(), keys.past_last(), TxnId())
                      : AgainstReadIn(keys.first(), keys.past_last(), TxnId(), &keys);
    } else {
      const std::string key = EncodeKey(command.keyspace, span.key);
      found = written ? AgainstWrite(key, TxnId()) : AgainstRead(key, TxnId());
    }
    return found.has_value();
  });
  return found;
}

bool Locks::in_use() const {
  std::shared_lock lock(mutex_);
  return !txns_.empty() || !open_.empty() || !receipts_.empty();
}

Timestamp Locks::CompleteUpTo() const {
  std::uint64_t first = UINT64_MAX;
  if (empty()) return Timestamp(first);
  std::shared_lock lock(mutex_);
  for (const auto& [txn, own] : txns_) {
    first = std::min(first, own.first_intent.Previous().value());
  }
  return Timestamp(first);
}

std::vector<Locks::Unresolved> Locks::UnresolvedBefore(std::uint64_t ms, std::size_t count) const {
  std::vector<Unresolved> found;
  std::shared_lock lock(mutex_);
  for (const auto& [txn, one] : open_) {
    if (found.size() >= count) break;
    if (one.record.valid_until_ms < ms) found.push_back({.anchor = one.anchor, .txn = txn});
  }
  return found;
}

std::vector<Obstacle> Locks::Holders(std::size_t count) const {
  std::vector<Obstacle> found;
  if (empty()) return found;
  std::shared_lock lock(mutex_);
  for (const auto& [txn, own] : txns_) {
    if (found.size() >= count) break;
    Obstacle one;
    if (!own.keys.empty()) {
      const std::span<const Held> held = HeldAt(*own.keys.begin());
      const auto mine = std::find_if(held.begin(), held.end(),
                                     [&](const Held& each) { return each.holder.txn == txn; });
      one = ObstacleOf(*own.keys.begin(), *mine);
    } else if (own.ranges.empty()) {
      const auto is_own = [&](const auto& each) { return each.intent.holder.txn == txn; };
      one = range_intents_.In("", kKeysEnd, is_own).value_or(one);
    } else {
      one.key = *own.ranges.begin();
      one.holder = ranges_.find({one.key, txn})->second.holder;
    }
    found.push_back(std::move(one));
  }
  for (const auto& [place, holder] : receipts_) {
    if (found.size() >= count) break;
    if (!txns_.contains(holder.txn)) found.push_back({.key = place.second, .holder = holder});
  }
  return found;
}

// ---- apply strand -----------------------------------------------------------------------------

std::optional<Obstacle> Locks::AgainstWrite(std::string_view key, TxnId self) const {
  if (empty()) return std::nullopt;
  for (const Held& held : HeldAt(key)) {
    if (held.kind == LockKind::kShared && Planted(Plant::kReadersPassed)) continue;
    if (held.holder.txn != self && !held.leaving) return ObstacleOf(key, held);
  }
  for (const auto& [place, range] : ranges_) {
    if (place.first > key || Planted(Plant::kReadersPassed)) break;
    if (range.holder.txn == self || range.leaving || key >= range.end) continue;
    return Obstacle{.key = place.first, .kind = LockKind::kShared, .holder = range.holder};
  }
  return range_intents_.On(key, HeldAgainst(self));
}

std::optional<Obstacle> Locks::AgainstWriteIn(std::string_view start, std::string_view end,
                                              TxnId self) const {
  if (empty()) return std::nullopt;
  for (auto one = keys_.lower_bound(start); one != keys_.end() && one->first < end; ++one) {
    for (const Held& held : one->second) {
      if (held.holder.txn != self && !held.leaving) return ObstacleOf(one->first, held);
    }
  }
  for (const auto& [place, range] : ranges_) {
    if (place.first >= end) break;
    if (range.holder.txn == self || range.leaving || start >= range.end) continue;
    return Obstacle{.key = place.first, .kind = LockKind::kShared, .holder = range.holder};
  }
  return range_intents_.In(start, end, HeldAgainst(self));
}

std::optional<Obstacle> Locks::AgainstRead(std::string_view key, TxnId self) const {
  for (const Held& held : HeldAt(key)) {
    const bool intent = held.kind != LockKind::kShared && !held.leaving;
    if (intent && held.holder.txn != self) return ObstacleOf(key, held);
  }
  return range_intents_.On(key, HeldAgainst(self));
}

std::optional<Obstacle> Locks::AgainstReadIn(std::string_view start, std::string_view end,
                                             TxnId self, const UserRange* only) const {
  for (auto one = keys_.lower_bound(start); one != keys_.end() && one->first < end; ++one) {
    if (only != nullptr && only->PlaceOf(one->first) != UserRange::Place::kInside) continue;
    if (auto obstacle = AgainstRead(one->first, self)) return obstacle;
  }
  return range_intents_.In(start, end, HeldAgainst(self));
}

bool Locks::HasIntent(std::string_view key, TxnId txn) const {
  return std::ranges::any_of(HeldAt(key), [&](const Held& held) {
    return held.kind != LockKind::kShared && held.holder.txn == txn && !held.leaving;
  });
}

std::optional<LockHolder> Locks::PartAt(std::string_view first, TxnId txn,
                                        std::uint32_t part) const {
  for (const Held& held : HeldAt(first)) {
    if (held.holder.txn == txn && held.holder.part == part && !held.leaving) return held.holder;
  }
  const auto receipt = receipts_.find({txn, std::string(first)});
  if (receipt != receipts_.end() && receipt->second.part == part) return receipt->second;
  const RangeIntent* const deletion = range_intents_.Find(first, txn);
  if (deletion != nullptr && deletion->holder.part == part) return deletion->holder;
  const auto range = ranges_.find({std::string(first), txn});
  if (range == ranges_.end() || range->second.leaving || range->second.holder.part != part) {
    return std::nullopt;
  }
  return range->second.holder;
}

std::optional<std::uint64_t> Locks::FenceAt(std::string_view key, TxnId txn) const {
  const auto found = fences_.find({std::string(key), txn});
  return found == fences_.end() ? std::nullopt : std::optional(found->second);
}

bool Locks::IsSealed(std::uint64_t lease, Timestamp since) const {
  const Place first(SealKey(lease), TxnId(since.value()));
  const auto found = seals_.lower_bound(first);
  return found != seals_.end() && found->first.first == first.first;
}

const TxnRecord* Locks::OwnRecord(std::string_view anchor, TxnId txn) const {
  for (const Records* const records : {&open_, &ended_}) {
    const auto found = Find(*records, anchor, txn);
    if (found != records->end()) return &found->second.record;
  }
  return nullptr;
}

void Locks::AddLock(std::string_view key, LockKind kind, LockHolder holder) {
  std::unique_lock lock(mutex_);
  const auto [place, first] = keys_.try_emplace(std::string(key));
  auto& [kept_key, held] = *place;
  if (first) by_hash_.emplace(kept_key, place);
  Txn& txn = txns_[holder.txn];
  if (kind != LockKind::kShared) txn.first_intent = std::min(txn.first_intent, holder.prepared);
  const auto own = std::find_if(held.begin(), held.end(),
                                [&](const Held& one) { return one.holder.txn == holder.txn; });
  if (own != held.end()) {
    *own = {.kind = kind, .holder = std::move(holder)};
    return;
  }
  held.push_back({.kind = kind, .holder = std::move(holder)});
  txn.keys.insert(kept_key);
  ++count_;
  ++added_;
}

void Locks::AddRange(std::string_view start, std::string_view end, const LockHolder& holder) {
  std::unique_lock lock(mutex_);
  const bool added = ranges_
                         .insert_or_assign(Place{std::string(start), holder.txn},
                                           Range{.end = std::string(end), .holder = holder})
                         .second;
  if (!added) return;
  txns_[holder.txn].ranges.emplace(start);
  ++count_;
}

void Locks::SetRangeIntent(RangeIntent intent) {
  std::unique_lock lock(mutex_);
  Txn& txn = txns_[intent.holder.txn];
  txn.first_intent = std::min(txn.first_intent, intent.holder.prepared);
  if (!range_intents_.Set(std::move(intent))) return;
  ++txn.range_intents;
  ++count_;
  ++added_;
}

void Locks::AddReceipt(std::string_view first, const LockHolder& holder) {
  std::unique_lock lock(mutex_);
  if (receipts_.insert_or_assign({holder.txn, std::string(first)}, holder).second) ++count_;
}

std::vector<std::string> Locks::TakeReceipts(TxnId txn, std::string_view first,
                                             std::string_view last) {
  std::vector<std::string> keys;
  if (receipts_.empty()) return keys;
  std::unique_lock lock(mutex_);
  for (auto one = receipts_.lower_bound({txn, std::string(first)});
       one != receipts_.end() && one->second.txn == txn && one->first.second <= last;
       one = receipts_.erase(one)) {
    keys.push_back(one->first.second);
    --count_;
  }
  return keys;
}

Locks::Records::const_iterator Locks::Find(const Records& records, std::string_view anchor,
                                           TxnId txn) {
  const auto [first, last] = records.equal_range(txn);
  const auto found =
      std::find_if(first, last, [&](const auto& one) { return one.second.anchor == anchor; });
  return found == last ? records.end() : found;
}

Locks::Records::iterator Locks::Find(Records& records, std::string_view anchor, TxnId txn) {
  const auto [first, last] = records.equal_range(txn);
  const auto found =
      std::find_if(first, last, [&](const auto& one) { return one.second.anchor == anchor; });
  return found == last ? records.end() : found;
}

void Locks::DropRecord(std::string_view anchor, TxnId txn) {
  if (const auto open = Find(open_, anchor, txn); open != open_.end()) open_.erase(open);
  const auto ended = Find(ended_, anchor, txn);
  if (ended == ended_.end()) return;
  expiring_.erase(
      {ended->second.record.valid_until_ms, LockTag::kRecord, {std::string(anchor), txn}});
  ended_.erase(ended);
}

void Locks::SetRecord(std::string_view anchor, TxnId txn, TxnRecord record) {
  std::unique_lock lock(mutex_);
  DropRecord(anchor, txn);
  // Of one that was aborted nothing need be known: it is aborted anew.
  const bool ends = record.resolved || record.state == TxnState::kAborted ||
                    Planted(Plant::kRecordForgottenEarly);
  if (ends) expiring_.emplace(record.valid_until_ms, LockTag::kRecord, Place(anchor, txn));
  (ends ? ended_ : open_).emplace(txn, Recorded{std::string(anchor), std::move(record)});
}

void Locks::AddCommit(Timestamp entry, std::uint64_t valid_until_ms, TxnId txn, Timestamp at) {
  std::unique_lock lock(mutex_);
  TxnCommits& all = entries_[entry];
  all.valid_until_ms = std::max(all.valid_until_ms, valid_until_ms);
  all.commits.emplace_back(txn, at);
  commits_.insert_or_assign(txn, Commit{.at = at, .entry = entry});
}

const TxnCommits* Locks::EndCommits(Timestamp entry) {
  const auto found = entries_.find(entry);
  if (found == entries_.end()) return nullptr;
  expiring_.emplace(found->second.valid_until_ms, LockTag::kCommits,
                    Place("", TxnId(entry.value())));
  return &found->second;
}

void Locks::SetFence(std::string_view key, TxnId txn, std::uint64_t valid_until_ms) {
  RemoveFence(key, txn);
  const Place place(key, txn);
  fences_.emplace(place, valid_until_ms);
  expiring_.emplace(valid_until_ms, LockTag::kFence, place);
}

void Locks::SetSeal(std::string_view key, TxnId ended, std::uint64_t valid_until_ms) {
  RemoveSeal(key, ended);
  const Place place(key, ended);
  seals_.emplace(place, valid_until_ms);
  expiring_.emplace(valid_until_ms, LockTag::kSeal, place);
}

void Locks::RemoveSeal(std::string_view key, TxnId ended) {
  const auto seal = seals_.extract({std::string(key), ended});
  if (seal) expiring_.erase({seal.mapped(), LockTag::kSeal, seal.key()});
}

void Locks::RemoveLock(std::string_view key, TxnId txn) {
  std::unique_lock lock(mutex_);
  const auto found = by_hash_.find(key);
  if (found == by_hash_.end()) return;
  for (Held& held : found->second->second) {
    if (held.holder.txn != txn) continue;
    held.leaving = true;
    keys_leaving_.emplace_back(key, txn);
  }
}

void Locks::RemoveRange(std::string_view start, TxnId txn) {
  std::unique_lock lock(mutex_);
  const auto found = ranges_.find({std::string(start), txn});
  if (found == ranges_.end()) return;
  found->second.leaving = true;
  ranges_leaving_.emplace_back(start, txn);
}

void Locks::RemoveRangeIntent(std::string_view start, TxnId txn) {
  std::unique_lock lock(mutex_);
  range_intents_.MarkLeaving(start, txn);
}

void Locks::RemoveRecord(std::string_view anchor, TxnId txn) {
  std::unique_lock lock(mutex_);
  DropRecord(anchor, txn);
}

void Locks::RemoveCommits(Timestamp entry) {
  std::unique_lock lock(mutex_);
  const auto found = entries_.find(entry);
  if (found == entries_.end()) return;
  for (const auto& [txn, at] : found->second.commits) commits_.erase(txn);
  expiring_.erase(
      {found->second.valid_until_ms, LockTag::kCommits, Place("", TxnId(entry.value()))});
  entries_.erase(found);
}

void Locks::RemoveFence(std::string_view key, TxnId txn) {
  const auto found = fences_.find({std::string(key), txn});
  if (found == fences_.end()) return;
  expiring_.erase({found->second, LockTag::kFence, found->first});
  fences_.erase(found);
}

std::vector<Locks::Needless> Locks::NeedlessAt(std::uint64_t now_ms, std::size_t count) const {
  std::vector<Needless> needless;
  for (const auto& [until_ms, tag, place] : expiring_) {
    if (until_ms >= now_ms || needless.size() >= count) break;
    needless.push_back({.tag = tag, .key = place.first, .txn = place.second});
  }
  return needless;
}

Locks::Own Locks::Of(TxnId txn, std::string_view first, std::string_view last, std::size_t count,
                     std::optional<std::uint32_t> part) const {
  const auto counts = [&](const auto& one) {
    return one.holder.txn == txn && !one.leaving && (!part || one.holder.part == *part);
  };
  Own own;
  const auto found = txns_.find(txn);
  if (found == txns_.end()) return own;
  const Txn& all = found->second;
  for (const auto& [intent, leaving] : range_intents_.entries()) {
    const bool is_own = intent.holder.txn == txn && (!part || intent.holder.part == *part);
    if (is_own && !leaving && first <= intent.start && intent.start <= last)
      own.range_intents.push_back(intent);
  }
  for (auto key = all.keys.lower_bound(first); key != all.keys.end() && *key <= last; ++key) {
    if (own.keys.size() >= count) return own;
    for (const Held& held : HeldAt(*key)) {
      if (counts(held)) own.keys.emplace_back(*key, held.kind);
    }
  }
  for (const std::string& start : all.ranges) {
    if (own.keys.size() + own.ranges.size() >= count) return own;
    if (start < first || start > last) continue;
    if (counts(ranges_.find({start, txn})->second)) own.ranges.push_back(start);
  }
  return own;
}

std::vector<TxnId> Locks::Publish() {
  std::vector<TxnId> gone;
  if (keys_leaving_.empty() && ranges_leaving_.empty() && range_intents_.entries().empty())
    return gone;
  std::unique_lock lock(mutex_);
  const auto left = [&](auto own) {
    --count_;
    const Txn& held = own->second;
    if (!held.keys.empty() || !held.ranges.empty() || held.range_intents > 0) return;
    gone.push_back(own->first);
    txns_.erase(own);
  };
  for (const auto& [key, txn] : std::exchange(keys_leaving_, {})) {
    const auto found = by_hash_.find(key);
    if (found == by_hash_.end()) continue;
    const Keys::iterator place = found->second;
    auto& held = place->second;
    const auto leaving = std::ranges::find_if(
        held, [id = txn](const Held& one) { return one.holder.txn == id && one.leaving; });
    if (leaving == held.end()) continue;  // named twice, or locked anew
    held.erase(leaving);
    const auto own = txns_.find(txn);
    own->second.keys.erase(key);
    left(own);
    if (!held.empty()) continue;
    by_hash_.erase(found);
    keys_.erase(place);
  }
  for (const Place& place : std::exchange(ranges_leaving_, {})) {
    const auto found = ranges_.find(place);
    if (found == ranges_.end() || !found->second.leaving) continue;
    ranges_.erase(found);
    const auto own = txns_.find(place.second);
    own->second.ranges.erase(place.first);
    left(own);
  }
  for (const TxnId txn : range_intents_.RemoveLeaving()) {
    const auto own = txns_.find(txn);
    --own->second.range_intents;
    left(own);
  }
  return gone;
}

void Locks::Become(Locks&& other) {
  std::unique_lock lock(mutex_);
  keys_ = std::move(other.keys_);
  by_hash_ = std::move(other.by_hash_);
  ranges_ = std::move(other.ranges_);
  range_intents_ = std::move(other.range_intents_);
  txns_ = std::move(other.txns_);
  receipts_ = std::move(other.receipts_);
  open_ = std::move(other.open_);
  ended_ = std::move(other.ended_);
  commits_ = std::move(other.commits_);
  entries_ = std::move(other.entries_);
  fences_ = std::move(other.fences_);
  seals_ = std::move(other.seals_);
  expiring_ = std::move(other.expiring_);
  keys_leaving_.clear();
  ranges_leaving_.clear();
  count_.store(other.count_.load());
  ++added_;
}

}  // namespace flotilla::kv
