#include "node/auth/key_set.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace flotilla::auth {
namespace {

bool KeyBeforeEnd(std::string_view key, std::string_view end) { return end.empty() || key < end; }

bool EndsNoLater(std::string_view end, std::string_view other) {
  return other.empty() || (!end.empty() && end <= other);
}

}  // namespace

KeyRange KeyRange::OfPrefix(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (!end.empty()) end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  return {std::string(prefix), std::move(end)};
}

KeySet::KeySet(const std::vector<std::string_view>& prefixes, std::vector<KeyRange> ranges) {
  for (const std::string_view prefix : prefixes) ranges.push_back(KeyRange::OfPrefix(prefix));
  std::ranges::sort(ranges, {}, &KeyRange::start);
  for (KeyRange& range : ranges) {
    if (!KeyBeforeEnd(range.start, range.end)) continue;
    if (ranges_.empty() || (!ranges_.back().end.empty() && ranges_.back().end < range.start)) {
      ranges_.push_back(std::move(range));
    } else if (!EndsNoLater(range.end, ranges_.back().end)) {
      ranges_.back().end = std::move(range.end);
    }
  }
}

const KeyRange* KeySet::RangeOf(std::string_view key) const {
  const auto after = std::ranges::partition_point(
      ranges_, [key](const KeyRange& range) { return range.start <= key; });
  if (after == ranges_.begin() || !KeyBeforeEnd(key, std::prev(after)->end)) return nullptr;
  return &*std::prev(after);
}

bool KeySet::Covers(std::string_view start, std::string_view end) const {
  const KeyRange* const range = RangeOf(start);
  return range != nullptr && EndsNoLater(end, range->end);
}

bool KeySet::Includes(const KeySet& other) const {
  return std::ranges::all_of(other.ranges_,
                             [this](const KeyRange& one) { return Covers(one.start, one.end); });
}

std::optional<KeyRange> KeySet::Narrow(std::string_view start, std::string_view end) const {
  std::optional<KeyRange> narrowed;
  for (const KeyRange& range : ranges_) {
    if (!KeyBeforeEnd(range.start, end) || !KeyBeforeEnd(start, range.end)) continue;
    if (!narrowed) narrowed.emplace().start = std::max<std::string_view>(start, range.start);
    narrowed->end = EndsNoLater(end, range.end) ? end : std::string_view(range.end);
  }
  return narrowed;
}

std::optional<KeyRange> KeySet::FirstRange(std::string_view start, std::string_view end) const {
  std::optional<KeyRange> first = KeyBeforeEnd(start, end) ? Narrow(start, end) : std::nullopt;
  if (!first) return first;
  const KeyRange* const range = RangeOf(first->start);
  if (range != nullptr && EndsNoLater(range->end, first->end)) first->end = range->end;
  return first;
}

}  // namespace flotilla::auth
