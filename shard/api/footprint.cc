#include "shard/api/footprint.h"

#include <algorithm>
#include <iterator>

namespace flotilla {
namespace {

bool HasKeyIn(const KeySet& set, const KeySet::Range& range, KeySet::Access access) {
  for (auto one = set.keys.lower_bound({range.keyspace, range.start});
       one != set.keys.end() && range.Contains(one->first); ++one) {
    if ((one->second & access) != 0) return true;
  }
  return false;
}

}  // namespace

void KeySet::Add(kv::KeyspaceId keyspace, const kv::KeySpan& span, Access access) {
  if (!span.is_range) {
    keys[{keyspace, std::string(span.key)}] |= access;
  } else if (span.end.empty() || span.key < span.end) {
    ranges.insert({keyspace, std::string(span.key), std::string(span.end)});
  }
}

void KeySet::Add(const KeySet& other) {
  for (const auto& [key, access] : other.keys) keys[key] |= access;
  ranges.insert(other.ranges.begin(), other.ranges.end());
}

KeySet KeySet::Without(const KeySet& other) const {
  KeySet rest;
  for (const auto& [key, access] : keys) {
    const auto found = other.keys.find(key);
    if (found == other.keys.end() || (access & ~found->second) != 0) rest.keys.emplace(key, access);
  }
  std::ranges::set_difference(ranges, other.ranges, std::inserter(rest.ranges, rest.ranges.end()));
  return rest;
}

bool KeySet::Blocks(const KeySet& other) const {
  for (const auto& [key, access] : other.keys) {
    const auto found = keys.find(key);
    if (found != keys.end() && (found->second & kWrite) != 0) return true;
  }
  for (const Range& wanted : other.ranges) {
    const auto overlaps = [&wanted](const Range& own) {
      return own.Contains({wanted.keyspace, wanted.start}) ||
             wanted.Contains({own.keyspace, own.start});
    };
    if (HasKeyIn(*this, wanted, kWrite) || std::ranges::any_of(ranges, overlaps)) return true;
  }
  return std::ranges::any_of(
      ranges, [&](const Range& own) { return HasKeyIn(other, own, kRead | kWrite); });
}

}  // namespace flotilla
