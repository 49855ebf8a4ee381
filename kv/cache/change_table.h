// ChangeTable: tells, of most keys that have not changed lately, that they have not.
//
// Purpose: a commit asks of every key whether it has changed since the transaction began, which was
// a moment ago. The answer is nearly always no, and this knows it without a look at the database: a
// table of the last change by the key's hash, where others of the same hash cost a look and never a
// wrong answer.
//
// Nothing is kept before the first commit asks. Pure data; the apply strand's.
#pragma once

#include <algorithm>
#include <cstddef>
#include <functional>
#include <string_view>
#include <vector>

#include "base/types.h"

namespace flotilla::kv {

class ChangeTable {
 public:
  // From here on changes are noted; all that there were lie at or before `now`. Again: nothing.
  void Begin(Timestamp now) {
    if (begun_) return;
    begun_ = now;
    last_.assign(2 * kSlots, Timestamp());
  }
  // Changes have passed by it.
  void Reset() {
    begun_ = {};
    last_.clear();
  }

  void Note(std::string_view key, Timestamp at) {
    if (!begun_) return;
    const Places places = PlacesOf(key);
    last_[places.one] = std::max(last_[places.one], at);
    last_[places.other] = std::max(last_[places.other], at);
  }
  // True: nobody has written the key after `limit`. False: perhaps somebody has.
  bool IsUnchangedAfter(std::string_view key, Timestamp limit) const {
    if (!begun_ || limit < begun_) return false;
    const Places places = PlacesOf(key);
    return last_[places.one] <= limit || last_[places.other] <= limit;
  }

 private:
  static constexpr std::size_t kSlots = 1 << 14;  // 256 KiB of a group that has transactions

  struct Places {
    std::size_t one;
    std::size_t other;
  };
  static Places PlacesOf(std::string_view key) {
    const std::size_t hash = std::hash<std::string_view>()(key);
    return {.one = hash % kSlots, .other = kSlots + hash / kSlots % kSlots};
  }

  Timestamp begun_;
  std::vector<Timestamp> last_;
};

}  // namespace flotilla::kv
