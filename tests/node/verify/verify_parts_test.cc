#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/env.h>

#include "kv/format/key_codec.h"
#include "node/verify/comparison.h"
#include "node/verify/findings.h"
#include "node/verify/schedule.h"
#include "shard/datadir/small_file.h"

namespace flotilla {
namespace {

std::string ComparedKey(int number) {
  return kv::EncodeKey(kv::kDefaultKeyspace, fmt::format("key{:03}", number));
}
ReplicaDifference ComparedKeys(int first, int last, std::uint64_t count) {
  return {.first = ComparedKey(first), .last = ComparedKey(last), .count = count};
}

TEST(ReplicaComparison, BoundsTheRangesAndStillCoversEveryKey) {
  const NodeId bad(2);
  ReplicaComparison comparison({NodeId(1), bad, NodeId(3)});
  for (int key = 0; key < 100; ++key) {
    comparison.Compare(StatePart::kKeys, ComparedKey(key),
                       {{NodeId(1), 0}, {bad, key % 2}, {NodeId(3), 0}});
  }
  comparison.Exclude(bad, Error(Reason::kUnreachable, "down"));
  const ReplicaReport report = comparison.Reports()[1];
  EXPECT_EQ(report.verdict, ReplicaVerdict::kDiffers);
  ASSERT_EQ(report.differences.size(), ReplicaComparison::kRangesMax);
  EXPECT_EQ(report.differences.front(), ComparedKeys(1, 1, 1));
  EXPECT_EQ(report.differences.back(), ComparedKeys(31, 99, 35));
}

TEST(ReplicaComparison, AGroupOfOneIsEqualAndASurvivorIsNot) {
  EXPECT_EQ(ReplicaComparison({NodeId(1)}).Reports().at(0).verdict, ReplicaVerdict::kEqual);
  ReplicaComparison two({NodeId(1), NodeId(2)});
  two.Exclude(NodeId(2), Error(Reason::kDataDamaged, "bad block"));
  EXPECT_EQ(two.Reports().at(0).verdict, ReplicaVerdict::kNotChecked);
  EXPECT_EQ(two.Reports().at(1).verdict, ReplicaVerdict::kCorrupt);
}

TEST(VerifySchedule, AGroupStaysDueUntilSomeNodeHasCheckedIt) {
  const GroupId group(5);
  const auto at = [](int minute) {
    const std::chrono::minutes time(minute);
    return VerifySchedule::Time{MonoTime(time), std::chrono::hours(500'000) + time};
  };
  VerifySchedule schedule(std::chrono::minutes(160), MonoTime());
  EXPECT_EQ(schedule.TakeDue({{group, true}}, at(0)), std::nullopt);
  EXPECT_EQ(schedule.TakeDue({{group, false}}, at(160)), std::nullopt);
  EXPECT_EQ(schedule.TakeDue({{group, true}}, at(161)), group);
  EXPECT_EQ(schedule.TakeDue({{group, true}}, at(170)), std::nullopt);
  EXPECT_EQ(schedule.TakeDue({{group, true}}, at(171)), group);
  schedule.NoteChecked(group, at(200));
  EXPECT_EQ(schedule.TakeDue({{group, true}}, at(200)), std::nullopt);
  EXPECT_EQ(schedule.TakeDue({{group, true}}, at(360)), group);
}

TEST(VerifyFindings, AreStoredAndACorruptFileAddsNone) {
  const std::unique_ptr<rocksdb::Env> memory(rocksdb::NewMemEnv(rocksdb::Env::Default()));
  rocksdb::FileSystem& files = *memory->GetFileSystem();
  VerifyFindings stored;
  stored.Set(GroupId(5), NodeId(3), "differs");
  ASSERT_EQ(stored.Store(files, "/data"), absl::OkStatus());

  VerifyFindings loaded;
  ASSERT_EQ(loaded.Load(files, "/data"), absl::OkStatus());
  NodeHealth health;
  loaded.AddTo(health);
  ASSERT_EQ(health.problems.size(), 1u);
  EXPECT_EQ(health.problems[0].group, GroupId(5));
  EXPECT_EQ(health.problems[0].node, NodeId(3));
  EXPECT_EQ(health.problems[0].message, "differs");

  ASSERT_EQ(ReplaceSmallFile(files, "/data", "FINDINGS", WithChecksum("cut")), absl::OkStatus());
  VerifyFindings none;
  EXPECT_EQ(ReasonOf(none.Load(files, "/data")), Reason::kDataDamaged);
  EXPECT_FALSE(none.needs_upkeep());
}

}  // namespace
}  // namespace flotilla
