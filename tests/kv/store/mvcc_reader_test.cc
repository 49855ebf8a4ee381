#include "kv/store/mvcc_reader.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

using MvccReaderTest = StorePartsTest;

TEST_F(MvccReaderTest, ReadsOldVersionsDownToTheSafePoint) {
  parts_.Write("a", "1");
  parts_.Write("a", "2");
  EXPECT_EQ(parts_.Read("a"), "2");
  EXPECT_EQ(parts_.Read("a", StoreParts::TimeOf(1)), "1");
  parts_.safe_point.RaiseTo(StoreParts::TimeOf(2));
  EXPECT_EQ(parts_.Read("a", StoreParts::TimeOf(1)), "refused");
  const auto history = parts_.reader.History({.key = "a"}, nullptr);
  ASSERT_TRUE(history.ok());
  EXPECT_EQ(history->versions.size(), 2u);
  EXPECT_EQ(history->complete_since, StoreParts::TimeOf(2));
}

TEST_F(MvccReaderTest, KeepsToTheRange) {
  parts_.Write("a", "1");
  parts_.Write("z", "2");
  {
    const WriterMutexLock lock(parts_.engine.mutex());
    parts_.engine.SetRange({.end = EncodeKey(kDefaultKeyspace, "m")});
  }
  EXPECT_EQ(parts_.Read("z"), "refused");
  const auto page = parts_.reader.Scan({}, nullptr);
  ASSERT_TRUE(page.ok());
  EXPECT_EQ(page->rows.size(), 1u);
  EXPECT_EQ(page->resume_key, "m");
  EXPECT_EQ(parts_.reader.Aggregate({}, nullptr)->keys, 1u);
}

TEST_F(MvccReaderTest, ReportsIgnoresOrReadsAnIntent) {
  parts_.Write("a", "old");
  const std::string key = EncodeKey(kDefaultKeyspace, "a");
  const TxnId txn(StoreParts::TimeOf(1).value() + 1);
  const TxnPrepare prepare{
      .anchor = key, .valid_until_ms = 60'000, .writes = {{.key = key, .value = "new"}}};
  const std::string command = EncodeTxnCommand({.key = key, .txn = txn, .step = prepare});
  ASSERT_TRUE(parts_.Apply(StoreParts::CommandAt(2, command)).ok());

  std::optional<Obstacle> obstacle;
  const auto waiting = parts_.reader.BatchGet(kDefaultKeyspace, {"a"}, {.obstacle = &obstacle});
  ASSERT_EQ(ReasonOf(waiting.status()), Reason::kLockTimeout);
  EXPECT_EQ(obstacle->holder.txn, txn);
  EXPECT_EQ(parts_.Read("a"), "old");
  EXPECT_EQ(parts_.reader.ProvisionalGet(kDefaultKeyspace, {"a"}, nullptr)->front().value, "new");
}

TEST_F(MvccReaderTest, IsNotReadyWithoutADatabase) {
  parts_.CloseDatabase();
  EXPECT_EQ(parts_.Read("a"), "refused");
  EXPECT_EQ(ReasonOf(parts_.reader.Scan({}, nullptr).status()), Reason::kNotReady);
}

}  // namespace
}  // namespace flotilla::kv
