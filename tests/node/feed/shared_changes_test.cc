#include "node/feed/shared_changes.h"

#include <gtest/gtest.h>

#include <string>

namespace flotilla {
namespace {

TEST(SharedChanges, ReadersOfALargeTimestampShareWhatIsEqual) {
  const auto put = [](const char* key, char letter) {
    return kv::Change{.timestamp = Timestamp(5), .key = key, .value = std::string(100'000, letter)};
  };
  const SharedChanges shared;
  auto first = shared.Share({put("b", 'x'), put("c", 'x')});
  auto second = shared.Share({put("a", 'x'), put("b", 'x'), put("c", 'y')});
  EXPECT_EQ(second[0]->key, "a");
  EXPECT_EQ(second[1], first[0]);
  EXPECT_EQ(second[2]->value.front(), 'y');
  EXPECT_EQ(shared.held_bytes(), 4 * first[0]->bytes());
  first.clear();
  second.clear();
  EXPECT_EQ(shared.held_bytes(), 0U);
}

}  // namespace
}  // namespace flotilla
