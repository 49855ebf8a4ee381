// The log acknowledges nothing after its files have changed under it.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <numeric>
#include <string>

#include "tests/raft/log/log_harness.h"
#include "tests/sim/world/sim_file_stamps.h"

namespace flotilla::raft {
namespace {

class SegmentGuardTest : public ::testing::Test, public LogHarness {
 protected:
  void SetUp() override {
    options.stamp_file = [this](const std::string& path) -> StatusOr<FileStamp> {
      if (stat_is_refused) return Error(Reason::kInternal, "permission denied");
      return stamps.Stamp(files, path);
    };
    ExpectOk(Open());
    ExpectOk(WriteNext());
  }

  Status WriteNext(std::size_t bytes = 100) {
    ++last;
    return Write(MakeWrite(1, last, last, 1, bytes));
  }
  void ExpectRefusal(const std::string& how, std::size_t bytes = 100) {
    const Status written = WriteNext(bytes);
    EXPECT_EQ(ReasonOf(written), Reason::kDataDamaged);
    EXPECT_THAT(std::string(MessageOf(written)), testing::HasSubstr(how));
    EXPECT_TRUE(fatal.has_value());
  }

  std::string Segment() { return options.directory + "/" + Segments().back(); }
  std::string Content(const std::string& path) {
    std::string content;
    EXPECT_TRUE(rocksdb::ReadFileToString(&files, path, &content).ok());
    return content;
  }
  void Store(const std::string& path, const std::string& content) {
    EXPECT_TRUE(rocksdb::WriteStringToFile(&files, content, path, true).ok());
  }
  void MoveDirectoryAway() {
    ASSERT_TRUE(files.RenameFile(options.directory, "/node/old", {}, nullptr).ok());
  }
  void ReplaceDirectoryByCopy() {
    const std::vector<std::string> names = Names("");
    MoveDirectoryAway();
    ASSERT_TRUE(files.CreateDir(options.directory, {}, nullptr).ok());
    for (const std::string& name : names) {
      Store(options.directory + "/" + name, Content("/node/old/" + name));
    }
  }
  void PauseAndTouch() {
    stamps.TouchAll();
    const MonoTime end = clock.Now() + std::chrono::milliseconds(10);
    while (clock.Now() < end) {
    }
  }

  sim::SimFileStamps stamps;
  bool stat_is_refused = false;
  std::uint64_t last = 0;
};

TEST_F(SegmentGuardTest, DeletedSegment) {
  ASSERT_TRUE(files.DeleteFile(Segment(), {}, nullptr).ok());
  ExpectRefusal("is gone");
}

TEST_F(SegmentGuardTest, RenamedDirectory) {
  MoveDirectoryAway();
  ExpectRefusal("is gone");
}

TEST_F(SegmentGuardTest, DirectoryReplacedByCopy) {
  ReplaceDirectoryByCopy();
  ExpectRefusal("was replaced");
}

TEST_F(SegmentGuardTest, DirectoryReplacedJustBeforeTheNextSegment) {
  ExpectOk(WriteNext(40 << 10));
  ReplaceDirectoryByCopy();
  ExpectRefusal("was replaced", 40 << 10);
}

TEST_F(SegmentGuardTest, TruncatedSegment) {
  ASSERT_TRUE(files.Truncate(Segment(), 0, {}, nullptr).ok());
  ExpectRefusal("was truncated");
}

TEST_F(SegmentGuardTest, SegmentOverwrittenInPlaceByOlderCopy) {
  const std::string older = Content(Segment());
  ExpectOk(WriteNext());
  Store(Segment(), older);
  PauseAndTouch();
  ExpectRefusal("was overwritten");
}

TEST_F(SegmentGuardTest, HarmlessChangesStopNothing) {
  for (int i = 0; i < 30; ++i) {
    PauseAndTouch();
    stat_is_refused = i % 3 == 0;
    ExpectOk(WriteNext(10 << 10));
    if (i % 8 == 7) log->Release(GroupId(1), Index(last), Term(1));
  }
  EXPECT_FALSE(fatal.has_value());
}

TEST_F(SegmentGuardTest, SyncLatencyHistogramCountsEverySync) {
  const LogStats before = log->Stats();
  files.SetSyncHook([this] { PauseAndTouch(); });  // a little over 10 ms
  ExpectOk(WriteNext());
  const LogStats after = log->Stats();
  static_assert(kSyncLatencyBounds[7] == std::chrono::milliseconds(25));
  EXPECT_EQ(after.sync_latency_counts[7], before.sync_latency_counts[7] + 1);
  const auto& counts = after.sync_latency_counts;
  EXPECT_EQ(std::accumulate(counts.begin(), counts.end(), std::uint64_t{0}), after.syncs);
}

}  // namespace
}  // namespace flotilla::raft
