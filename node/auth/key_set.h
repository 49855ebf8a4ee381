// KeySet: the user keys that have one of a set of prefixes, or lie in one of a set of ranges. Plain
// data.
//
// In every range, the end is exclusive, and an empty end is the end of the keyspace.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace flotilla::auth {

struct KeyRange {
  std::string start;
  std::string end;

  static KeyRange OfPrefix(std::string_view prefix);
  bool operator==(const KeyRange&) const = default;
};

class KeySet {
 public:
  KeySet() = default;
  explicit KeySet(const std::vector<std::string_view>& prefixes, std::vector<KeyRange> ranges = {});

  bool Contains(std::string_view key) const { return RangeOf(key) != nullptr; }
  // Whether it contains `start` and every later key before `end`.
  bool Covers(std::string_view start, std::string_view end) const;
  bool Includes(const KeySet& other) const;
  bool empty() const { return ranges_.empty(); }
  bool whole() const { return Covers("", ""); }

  // The smallest range around this set's keys between `start` and `end`, if there are any.
  std::optional<KeyRange> Narrow(std::string_view start, std::string_view end) const;
  // The first stretch without a gap of this set's keys between `start` and `end`.
  std::optional<KeyRange> FirstRange(std::string_view start, std::string_view end) const;

 private:
  const KeyRange* RangeOf(std::string_view key) const;

  // Sorted, with a gap between any two.
  std::vector<KeyRange> ranges_;
};

}  // namespace flotilla::auth
