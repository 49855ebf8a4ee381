// KeySet against a model that compares every key with every prefix.

#include "node/auth/key_set.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"

namespace flotilla::auth {
namespace {

// All strings of these bytes up to a length, sorted.
std::vector<std::string> AllStrings(std::string_view bytes, std::size_t length) {
  std::vector<std::string> all{""};
  for (std::size_t i = 0; all[i].size() < length; ++i) {
    for (const char byte : bytes) all.push_back(all[i] + byte);
  }
  std::ranges::sort(all);
  return all;
}

class KeySetModel : public ::testing::Test {
 protected:
  using Prefixes = std::vector<std::string_view>;

  std::string_view Draw() { return bounds_[random_.Below(bounds_.size())]; }
  Prefixes DrawPrefixes() {
    Prefixes prefixes(random_.Below(7));
    std::ranges::generate(prefixes, [this] { return Draw(); });
    return prefixes;
  }
  static bool Has(const Prefixes& prefixes, std::string_view key) {
    return std::ranges::any_of(prefixes, [&](auto prefix) { return key.starts_with(prefix); });
  }
  static bool Within(std::string_view key, std::string_view start, std::string_view end) {
    return start <= key && (end.empty() || key < end);
  }

  Random random_{1};
  const std::vector<std::string> bounds_ = AllStrings({"\x00\x01\xfe\xff", 4}, 2);
  // They also have the byte that follows 01, so every gap between two prefixes holds a key.
  const std::vector<std::string> keys_ = AllStrings({"\x00\x01\x02\xfe\xff", 5}, 3);
};

TEST_F(KeySetModel, ContainsAndIncludesAgree) {
  for (int round = 0; round < 2000; ++round) {
    const Prefixes mine = DrawPrefixes();
    const Prefixes other = DrawPrefixes();
    const KeySet set(mine);
    bool includes = true;
    bool whole = true;
    for (const std::string& key : keys_) {
      ASSERT_EQ(set.Contains(key), Has(mine, key)) << "round " << round;
      includes = includes && (Has(mine, key) || !Has(other, key));
      whole = whole && Has(mine, key);
    }
    ASSERT_EQ(set.Includes(KeySet(other)), includes) << "round " << round;
    ASSERT_EQ(set.whole(), whole) << "round " << round;
    ASSERT_EQ(set.empty(), mine.empty());
  }
}

TEST_F(KeySetModel, CoversAndNarrowAgree) {
  int covered = 0;
  for (int round = 0; round < 5000; ++round) {
    SCOPED_TRACE(round);
    const Prefixes prefixes = DrawPrefixes();
    const std::string_view start = Draw();
    const std::string_view end = Draw();
    if (!Within(start, start, end)) continue;
    bool covers = true;
    std::optional<KeyRange> narrowed;
    for (auto key = keys_.begin(); key != keys_.end(); ++key) {
      if (!Within(*key, start, end)) continue;
      covers = covers && Has(prefixes, *key);
      if (!Has(prefixes, *key)) continue;
      if (!narrowed) narrowed.emplace().start = *key;
      narrowed->end = key + 1 == keys_.end() ? "" : key[1];
    }
    const KeySet set(prefixes);
    ASSERT_EQ(set.Covers(start, end), covers);
    ASSERT_EQ(set.Narrow(start, end), narrowed);
    covered += covers;
  }
  EXPECT_GT(covered, 100);
}

// The ranges may overlap, touch, be empty or have no end.
TEST_F(KeySetModel, RangesJoinPrefixes) {
  for (int round = 0; round < 2000; ++round) {
    SCOPED_TRACE(round);
    const Prefixes prefixes(random_.Below(2), Draw());
    std::vector<KeyRange> ranges(random_.Below(4));
    for (KeyRange& range : ranges) range = {std::string(Draw()), std::string(Draw())};
    const KeySet set(prefixes, ranges);
    const std::string_view start = Draw();
    const std::string_view end = Draw();
    bool covers = true;
    for (const std::string& key : keys_) {
      const auto holds = [&](const KeyRange& one) { return Within(key, one.start, one.end); };
      const bool has = Has(prefixes, key) || std::ranges::any_of(ranges, holds);
      ASSERT_EQ(set.Contains(key), has);
      covers = covers && (has || !Within(key, start, end));
    }
    if (Within(start, start, end)) ASSERT_EQ(set.Covers(start, end), covers);
  }
}

TEST(KeyRangeOfPrefix, CarriesOverTheLastByteValue) {
  EXPECT_EQ(KeyRange::OfPrefix("a/"), (KeyRange{"a/", "a0"}));
  EXPECT_EQ(KeyRange::OfPrefix("a\x7f"), (KeyRange{"a\x7f", "a\x80"}));
  EXPECT_EQ(KeyRange::OfPrefix("a\xff\xff"), (KeyRange{"a\xff\xff", "b"}));
  EXPECT_EQ(KeyRange::OfPrefix("\xff"), (KeyRange{"\xff", ""}));
  EXPECT_EQ(KeyRange::OfPrefix(""), KeyRange());
}

}  // namespace
}  // namespace flotilla::auth
