#include "cmd/kvctl/cluster/lost_keys.h"

#include <gtest/gtest.h>

namespace flotilla::kvctl {
namespace {

v1::LostWrite Write(v1::LostWriteKind kind, const std::string& key, const std::string& value = "") {
  v1::LostWrite write;
  write.set_timestamp(1'000ull << kTimestampCounterBits);
  write.set_keyspace("default");
  write.set_kind(kind);
  write.set_key(key);
  write.set_value(value);
  return write;
}
v1::LostWrite Put(const std::string& key, const std::string& value) {
  return Write(v1::LOST_WRITE_KIND_PUT, key, value);
}

const LostValue& Of(const LostKeys& lost, const std::string& key) {
  return lost.keys().at({"default", key});
}

TEST(LostKeys, TheLastWriteOfAKeyCounts) {
  LostKeys lost;
  lost.Add(Put("a", "1"));
  lost.Add(Put("b", "1"));
  lost.Add(Put("a", "2"));
  lost.Add(Write(v1::LOST_WRITE_KIND_DELETE, "b"));
  EXPECT_EQ(lost.keys().size(), 2u);
  EXPECT_EQ(Of(lost, "a").value, "2");
  EXPECT_EQ(Of(lost, "b").value, std::nullopt);
  EXPECT_TRUE(Of(lost, "b").certain);
}

TEST(LostKeys, WhatMayNotHaveTakenEffectIsForPeople) {
  LostKeys lost;
  lost.Add(Put("a", "1"));
  v1::LostWrite conditional = Put("a", "2");
  conditional.set_conditional(true);
  lost.Add(conditional);
  EXPECT_FALSE(Of(lost, "a").certain);
  lost.Add(Put("a", "3"));
  EXPECT_TRUE(Of(lost, "a").certain);
}

TEST(LostKeys, ARangesDeletionReachesWhatWasLostBeforeIt) {
  LostKeys lost;
  for (const char* key : {"a", "b", "c"}) lost.Add(Put(key, "1"));
  v1::LostWrite range = Write(v1::LOST_WRITE_KIND_DELETE_RANGE, "b");
  range.set_end("c");
  lost.Add(range);
  EXPECT_EQ(lost.range_deletions(), 1u);
  EXPECT_EQ(Of(lost, "a").value, "1");
  EXPECT_EQ(Of(lost, "b").value, std::nullopt);
  EXPECT_EQ(Of(lost, "c").value, "1");
}

TEST(LostKeys, AValueExpiresWhenItWouldHaveAndADroppedKeyspaceStaysSo) {
  LostKeys lost;
  v1::LostWrite brief = Put("a", "1");
  brief.mutable_ttl()->set_seconds(2);
  brief.mutable_ttl()->set_nanos(500'000'000);
  lost.Add(brief);
  EXPECT_EQ(Of(lost, "a").expires_at_ms, 3'500u);
  v1::LostWrite gone = Put("b", "1");
  gone.clear_keyspace();
  lost.Add(gone);
  EXPECT_EQ(lost.dropped(), 1u);
  EXPECT_EQ(lost.keys().size(), 1u);
}

TEST(LostKeys, WhatOthersHaveWrittenSinceIsLeftUnlessToldOtherwise) {
  const Timestamp oldest(100);
  const NewestVersion none{};
  const NewestVersion before{.timestamp = Timestamp(99), .exists = true};
  const NewestVersion since{.timestamp = Timestamp(100), .exists = true};
  const NewestVersion deleted_since{.timestamp = Timestamp(101), .exists = false};
  for (const auto& [mode, now, may] : {std::tuple(ReplayMode::kUnchanged, none, true),
                                       {ReplayMode::kUnchanged, before, true},
                                       {ReplayMode::kUnchanged, since, false},
                                       {ReplayMode::kUnchanged, deleted_since, false},
                                       {ReplayMode::kIfAbsent, none, true},
                                       {ReplayMode::kIfAbsent, before, false},
                                       {ReplayMode::kIfAbsent, deleted_since, true},
                                       {ReplayMode::kOverwrite, since, true}}) {
    EXPECT_EQ(MayReplay(mode, now, oldest), may)
        << static_cast<int>(mode) << " " << now.timestamp.value();
  }
}

}  // namespace
}  // namespace flotilla::kvctl
