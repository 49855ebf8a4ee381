#include "kv/cache/change_table.h"

#include <gtest/gtest.h>

#include <string>

namespace flotilla::kv {
namespace {

std::string TableKey(int i) { return "key-" + std::to_string(i); }

TEST(ChangeTable, KnowsNothingOfTheTimeBeforeItBegan) {
  ChangeTable changes;
  EXPECT_FALSE(changes.IsUnchangedAfter("key", Timestamp(5)));
  changes.Begin(Timestamp(10));
  EXPECT_FALSE(changes.IsUnchangedAfter("key", Timestamp(9)));
  EXPECT_TRUE(changes.IsUnchangedAfter("key", Timestamp(10)));
}

TEST(ChangeTable, NeverCallsUnchangedWhatHasChanged) {
  ChangeTable changes;
  changes.Begin(Timestamp(10));
  for (int i = 0; i < 100'000; ++i) changes.Note(TableKey(i), Timestamp(11 + i));
  for (int i = 0; i < 100'000; ++i) {
    ASSERT_FALSE(changes.IsUnchangedAfter(TableKey(i), Timestamp(10 + i))) << i;
  }
}

TEST(ChangeTable, OfAThousandChangesFewAreTakenForThoseOfOthers) {
  ChangeTable changes;
  changes.Begin(Timestamp(10));
  for (int i = 0; i < 1'000; ++i) changes.Note(TableKey(i), Timestamp(11));
  int looks = 0;
  for (int i = 1'000; i < 101'000; ++i) {
    looks += changes.IsUnchangedAfter(TableKey(i), Timestamp(10)) ? 0 : 1;
  }
  EXPECT_LT(looks, 1'000) << "of 100,000";
}

TEST(ChangeTable, AfterAResetItBeginsAnew) {
  ChangeTable changes;
  changes.Begin(Timestamp(10));
  changes.Reset();
  EXPECT_FALSE(changes.IsUnchangedAfter("key", Timestamp(20)));
}

}  // namespace
}  // namespace flotilla::kv
