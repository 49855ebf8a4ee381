#include "kv/cache/change_index.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/timestamp.h"

namespace flotilla::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

class ChangeIndexValues : public ::testing::Test {
 protected:
  ChangeIndexValues() { Describe(); }

  static Timestamp At(std::uint64_t ms) { return Timestamp(ms << kTimestampCounterBits); }
  void Put(std::uint64_t ms, const std::string& key, std::size_t bytes) {
    now_ = std::max(now_, At(ms));
    index_.Add({.written = {{At(ms), key, std::string(bytes, 'v')}}, .expired = {}});
  }
  // The changed keys, with "=" after those that have a value.
  std::vector<std::string> Describe(bool with_previous = false) {
    ChangeIndex::Found found =
        index_.Find(At(1), now_, with_previous, [](std::string_view) { return true; }).value();
    for (const ChangeIndex::Entry& put : found.puts) found.keys.push_back(put.key + "=");
    return found.keys;
  }

  Timestamp now_ = At(1);
  ChangeIndex index_{2000, [this] { return now_; }};
};

TEST_F(ChangeIndexValues, TheOldestValuesGoFirstAndTheirKeysStay) {
  EXPECT_THAT(Describe(), IsEmpty());
  Put(10, "a", 400);
  Put(20, "b", 400);
  EXPECT_THAT(Describe(), ElementsAre("a=", "b="));
  EXPECT_THAT(Describe(/*with_previous=*/true), ElementsAre("a", "b"));
  Put(30, "c", 400);
  Put(5, "late", 1);
  EXPECT_THAT(Describe(), ElementsAre("late", "a", "b=", "c="));
  Put(2000, "d", 1);
  EXPECT_THAT(Describe(), ElementsAre("late", "a", "b", "c", "d="));
}

TEST_F(ChangeIndexValues, ThoseOfUndoneWritesAreNotReturned) {
  Put(10, "lost", 1);
  Put(20, "empty", 0);
  index_.RaiseFloor(At(1));
  Put(30, "kept", 1);
  EXPECT_THAT(Describe(), ElementsAre("lost", "empty", "kept="));
}

}  // namespace
}  // namespace flotilla::kv
