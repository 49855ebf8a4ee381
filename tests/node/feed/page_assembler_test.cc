#include "node/feed/page_assembler.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

namespace flotilla {
namespace {

constexpr std::size_t kAssembledBytes = 50'000;
constexpr Timestamp kLargeAt{5};

kv::Change LargePut(Timestamp timestamp, int key) {
  return {.timestamp = timestamp, .key = std::to_string(key), .value = std::string(70'000, 'x')};
}

// The positions [first, first + count) of 100 keys, which are not in key order, as when hashed.
kv::ChangesPage PartOfLarge(int first, int count) {
  kv::ChangesPage part{.through = kLargeAt};
  for (int i = first; i < first + count; ++i) {
    part.changes.push_back(LargePut(kLargeAt, 100 + i * 37 % 100));
  }
  std::ranges::sort(part.changes, &kv::Change::Precedes);
  return part;
}

TEST(PageAssembler, ReadersHoldOneCopyWhileTheyRead) {
  const SharedChanges shared;
  PageAssembler first(&shared, Timestamp(9), kAssembledBytes);
  PageAssembler second(&shared, Timestamp(9), kAssembledBytes);
  for (int at = 0; at < 100; at += 10) {
    for (int i = at; i < at + 10; i += 2) first.Add(PartOfLarge(i, 2));
    second.Add(PartOfLarge(at, 10));
    ASSERT_EQ(second.bytes(), first.bytes());
    ASSERT_EQ(shared.held_bytes(), first.bytes());
  }
  const SharedPage page = std::move(first).Finish();
  EXPECT_EQ(page.through, kLargeAt);
  ASSERT_EQ(page.changes.size(), 100U);
  for (std::size_t i = 0; i < 100; ++i) EXPECT_EQ(page.changes[i]->key, std::to_string(100 + i));
  EXPECT_EQ(std::move(second).Finish().changes, page.changes);
}

TEST(PageAssembler, AnEarlierChangeInALaterPartReplacesALargeTimestamp) {
  const SharedChanges shared;
  PageAssembler all(&shared, Timestamp(9), kAssembledBytes);
  all.Add(PartOfLarge(0, 10));
  const kv::Change earlier{.timestamp = Timestamp(3), .key = "z"};
  all.Add({.changes = {earlier, LargePut(kLargeAt, 999)}, .through = kLargeAt});
  EXPECT_EQ(shared.held_bytes(), 0U);
  const SharedPage page = std::move(all).Finish();
  EXPECT_EQ(page.through, Timestamp(3));
  ASSERT_EQ(page.changes.size(), 1U);
  EXPECT_EQ(*page.changes.front(), earlier);
}

TEST(PageAssembler, APartThatEndsEarlierDropsALargeTimestamp) {
  const SharedChanges shared;
  PageAssembler all(&shared, Timestamp(9), kAssembledBytes);
  all.Add(PartOfLarge(0, 10));
  all.Add({.through = Timestamp(4)});
  const SharedPage page = std::move(all).Finish();
  EXPECT_EQ(page.through, Timestamp(4));
  EXPECT_TRUE(page.changes.empty());
}

}  // namespace
}  // namespace flotilla
