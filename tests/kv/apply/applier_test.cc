#include "kv/apply/applier.h"

#include <gtest/gtest.h>

#include <vector>

#include "tests/kv/store_parts.h"

namespace flotilla::kv {
namespace {

using ApplierTest = StorePartsTest;

TEST_F(ApplierTest, StopsBeforeAControlEntry) {
  std::vector<raft::AppliedEntry> entries;
  entries.push_back(StoreParts::CommandAt(1, EncodeCommand({.ops = {{.key = "a", .value = "1"}}})));
  entries.push_back(StoreParts::EntryAt(2, raft::EntryKind::kNoop, {}));
  entries.push_back(StoreParts::EntryAt(3, raft::EntryKind::kControl, {}));
  std::size_t committed = 0;
  ASSERT_TRUE(parts_.applier.ApplyCommands(entries, committed).ok());
  EXPECT_EQ(committed, 2u);
  EXPECT_EQ(parts_.applied.index(), raft::Index(2));
  EXPECT_EQ(parts_.applied.visible_timestamp(), StoreParts::TimeOf(1));
  EXPECT_EQ(parts_.applier.applied_commands(), 1u);
}

TEST_F(ApplierTest, TracksTheEarliestExpiry) {
  parts_.Write("late", "v", /*ttl_ms=*/9000);
  parts_.Write("early", "v", /*ttl_ms=*/500);
  EXPECT_EQ(parts_.applier.next_expiry_ms(), 2500u);
  parts_.Write("other", "v");
  EXPECT_EQ(parts_.applier.next_expiry_ms(), 10'000u);
}

TEST_F(ApplierTest, ReloadUndoesWhatWasNotWritten) {
  parts_.Write("a", "1");
  const std::uint64_t hash = *parts_.applier.StateHash();
  parts_.applied.set_last_timestamp(StoreParts::TimeOf(7));
  parts_.locks.AddLock("key", LockKind::kShared, {.txn = TxnId(5)});
  ASSERT_TRUE(parts_.applier.Reload().ok());
  EXPECT_TRUE(parts_.locks.empty());
  EXPECT_EQ(*parts_.applier.StateHash(), hash);
}

TEST_F(ApplierTest, TheAppliedStateIsPublishedOnlyAfterTheWrite) {
  raft::Configuration members;
  members.voters = {NodeId(1)};
  const raft::Entry entry = StoreParts::EntryAt(1, raft::EntryKind::kConfiguration,
                                                Bytes(raft::EncodeConfiguration(members)))
                                .entry;
  EXPECT_FALSE(parts_.applied.NoteConfiguration(entry));
  parts_.applied.set_last_timestamp(StoreParts::TimeOf(1));
  rocksdb::WriteBatch batch;
  ASSERT_TRUE(parts_.applier.Write(batch, entry).ok());
  EXPECT_EQ(parts_.applied.index(), raft::Index());
  EXPECT_EQ(parts_.applied.visible_timestamp(), Timestamp());

  ASSERT_TRUE(parts_.applier.FinishWrite(batch, entry).ok());
  EXPECT_EQ(parts_.applied.index(), raft::Index(1));
  const auto record = ReadAppliedRecord(parts_.engine.strand_database(), "here");
  ASSERT_TRUE(record.ok());
  EXPECT_EQ(record->mark, parts_.applied.mark());
  EXPECT_EQ(record->mark.configuration, members);
  EXPECT_EQ(record->last_timestamp, parts_.applied.visible_timestamp());
}

}  // namespace
}  // namespace flotilla::kv
