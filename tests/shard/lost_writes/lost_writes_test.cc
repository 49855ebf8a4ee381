#include "shard/lost_writes/lost_writes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/logger.h"
#include "base/random.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "tests/sim/world/sim_file_system.h"

namespace flotilla {
namespace {

using testing::HasSubstr;

constexpr GroupId kGroup{7};
constexpr raft::Term kTerm{3};

raft::Entry CommandEntry(std::uint64_t index, const std::vector<std::string>& commands) {
  kv::CommandBatchWriter batch(Timestamp(index * 100));
  for (const std::string& command : commands) batch.Add(command);
  return {.term = kTerm,
          .index = raft::Index(index),
          .kind = raft::EntryKind::kCommand,
          .payload = std::move(batch).Finish()};
}

std::string Put(std::string_view key, std::string_view value) {
  return kv::EncodeCommand({.ops = {{.key = key, .value = value}}});
}

// Entry 10 begins the term; 11 puts, 12 deletes, a range too, 13 is a transaction's.
std::vector<raft::Entry> Entries() {
  const std::string deletes = kv::EncodeCommand(
      {.keyspace = kv::KeyspaceId(2),
       .ops = {
           {.kind = kv::WriteKind::kDelete, .key = "b", .condition = kv::ConditionKind::kExists},
           {.kind = kv::WriteKind::kDeleteRange, .key = "c", .end = "f"}}});
  const std::string key = kv::EncodeKey(kv::kDefaultKeyspace, "t");
  kv::TxnPrepare whole{.anchor = key, .one_phase = true};
  whole.writes = {{.key = key, .value = "1", .ttl_ms = 9}};
  kv::TxnPrepare part = whole;
  part.one_phase = false;
  const auto step = [&](const kv::TxnPrepare& prepare) {
    return kv::EncodeTxnCommand({.key = key, .txn = kv::TxnId(5), .step = prepare});
  };
  return {{.term = kTerm, .index = raft::Index(10), .payload = {}},
          CommandEntry(11, {Put("a", "1"), Put("a", "2")}),
          CommandEntry(12, {deletes}),
          CommandEntry(13, {step(part), step(whole)})};
}

std::vector<LostWrite> Writes() {
  const kv::KeyspaceId first = kv::kDefaultKeyspace;
  const kv::KeyspaceId second(2);
  return {{.timestamp = Timestamp(1100), .keyspace = first, .key = "a", .value = "1"},
          {.timestamp = Timestamp(1101), .keyspace = first, .key = "a", .value = "2"},
          {.timestamp = Timestamp(1200),
           .keyspace = second,
           .kind = kv::WriteKind::kDelete,
           .key = "b",
           .conditional = true},
          {.timestamp = Timestamp(1200),
           .keyspace = second,
           .kind = kv::WriteKind::kDeleteRange,
           .key = "c",
           .end = "f"},
          {.timestamp = Timestamp(1301),
           .keyspace = first,
           .key = "t",
           .value = "1",
           .ttl_ms = 9,
           .conditional = true,
           .transaction = kv::TxnId(5)}};
}

class LostWritesTest : public testing::Test {
 protected:
  LostWritesTest() {
    EXPECT_TRUE(disk_->CreateDir("/data", {}, nullptr).ok());
    std::unique_ptr<rocksdb::FSDirectory> root;
    EXPECT_TRUE(disk_->NewDirectory("/", {}, &root, nullptr).ok());
    EXPECT_TRUE(root->Fsync({}, nullptr).ok());
    Open();
  }

  void Open(const LostWritesLimits& limits = {}) {
    auto opened = LostWrites::Open(disk_, "/data/lost-writes", NullLogger(), limits);
    ASSERT_TRUE(opened.ok()) << opened.status();
    lost_ = *std::move(opened);
  }
  Status Save(const std::vector<raft::Entry>& entries) { return lost_->Save(kGroup, entries); }
  std::vector<LostWrite> ReadAll(std::string_view name, std::size_t bytes_max) {
    std::vector<LostWrite> all;
    LostPage page;
    do {
      StatusOr<LostPage> read = lost_->Read(name, page.next, bytes_max);
      EXPECT_TRUE(read.ok()) << read.status();
      if (!read.ok()) break;
      page = *std::move(read);
      EXPECT_FALSE(page.writes.empty());
      all.insert(all.end(), page.writes.begin(), page.writes.end());
    } while (page.more);
    return all;
  }

  std::shared_ptr<sim::SimFileSystem> disk_ = std::make_shared<sim::SimFileSystem>();
  std::unique_ptr<LostWrites> lost_;
};

TEST_F(LostWritesTest, TellsWhatWasLostPageByPage) {
  ASSERT_TRUE(Save(Entries()).ok());
  const std::vector<LostSuffix> all = lost_->All();
  ASSERT_EQ(all.size(), 1u);
  EXPECT_EQ(NameOf(all[0]), "7-3-10");
  EXPECT_EQ(all[0].entries, 4u);
  EXPECT_EQ(all[0].writes, 5u);
  EXPECT_EQ(all[0].oldest, Timestamp(1100));
  EXPECT_EQ(all[0].newest, Timestamp(1301));
  EXPECT_EQ(lost_->Totals().writes, 5u);
  EXPECT_EQ(ReadAll("7-3-10", 1 << 20), Writes());
  EXPECT_EQ(ReadAll("7-3-10", 1), Writes());
  EXPECT_EQ(ReadAll("7-3-10", 3), Writes());
}

// In a response, the other fields of a small write take far more than its key and value.
TEST_F(LostWritesTest, APageOfSmallWritesIsBoundedByTheirNumber) {
  const kv::CommandView many{.ops = std::vector<kv::WriteOp>(10'001, {.key = "a"})};
  ASSERT_TRUE(Save({CommandEntry(10, {kv::EncodeCommand(many)})}).ok());
  EXPECT_EQ(lost_->Read("7-3-10", {}, 1 << 20).value().writes.size(), 10'000u);
  EXPECT_EQ(ReadAll("7-3-10", 1 << 20).size(), 10'001u);
}

TEST_F(LostWritesTest, WhatIsSavedInPartsIsOne) {
  const std::vector<raft::Entry> all = Entries();
  const std::vector<std::vector<raft::Entry>> parts = {{all[0], all[1]}, {all[2]}, {all[3]}};
  ASSERT_TRUE(Save(parts[0]).ok());
  ASSERT_TRUE(Save(parts[1]).ok());
  Open();  // after a crash it is begun again
  for (const std::vector<raft::Entry>& part : parts) ASSERT_TRUE(Save(part).ok());
  EXPECT_EQ(lost_->All(), std::vector<LostSuffix>{DescribeLost(kGroup, all)});
  EXPECT_EQ(lost_->Totals().suffixes, 1u);
  for (const std::size_t bytes_max : {1 << 20, 1, 3}) {
    EXPECT_EQ(ReadAll("7-3-10", bytes_max), Writes());
  }
  ASSERT_TRUE(lost_->Remove("7-3-10").ok());
  Open();
  EXPECT_TRUE(lost_->All().empty());
}

TEST_F(LostWritesTest, SurvivesALossOfPowerAtEachCall) {
  Random random(7);
  for (std::uint64_t calls = 0;; ++calls) {
    SCOPED_TRACE(calls);
    const std::uint64_t before = disk_->calls();
    disk_->SetCallHook([&](const sim::DiskCall& call) {
      if (call.number == before + 1 + calls) disk_->PowerOff();
      return rocksdb::IOStatus::OK();
    });
    const Status saved = Save(Entries());
    disk_->SetCallHook({});
    disk_->PowerCut(random);
    disk_->PowerOn();
    Open();
    // All of it or nothing; all of it if that was promised.
    if (saved.ok() || !lost_->All().empty()) EXPECT_EQ(ReadAll("7-3-10", 1 << 20), Writes());
    // As after the crash.
    ASSERT_TRUE(Save(Entries()).ok());
    EXPECT_EQ(lost_->All().size(), 1u);
    EXPECT_EQ(ReadAll("7-3-10", 1 << 20), Writes());
    ASSERT_TRUE(lost_->Remove("7-3-10").ok());
    if (saved.ok()) break;
  }
}

TEST_F(LostWritesTest, GoneIsGone) {
  ASSERT_TRUE(Save(Entries()).ok());
  ASSERT_TRUE(lost_->Remove("7-3-10").ok());
  Random random(1);
  disk_->PowerCut(random);
  disk_->PowerOn();
  Open();
  EXPECT_TRUE(lost_->All().empty());
  const Status again = lost_->Remove("7-3-10");
  EXPECT_EQ(ReasonOf(again), Reason::kBadRequest);
  EXPECT_THAT(std::string(MessageOf(again)), HasSubstr("no lost writes 7-3-10"));
  EXPECT_EQ(ReasonOf(lost_->Read("../IDENTITY", {}, 1).status()), Reason::kBadRequest);
}

TEST_F(LostWritesTest, ThereIsNoRoomForMoreThanTheLimits) {
  const auto save_others = [this] {
    return lost_->Save(GroupId(8), {CommandEntry(11, {Put("a", "1")})});
  };
  Open({.files_max = 1});
  ASSERT_TRUE(Save(Entries()).ok());
  const Status second = save_others();
  EXPECT_EQ(ReasonOf(second), Reason::kDiskFull);
  EXPECT_THAT(std::string(MessageOf(second)), HasSubstr("kvctl lost-writes"));
  EXPECT_TRUE(Save(Entries()).ok()) << "it is there already";
  ASSERT_TRUE(lost_->Remove("7-3-10").ok());
  EXPECT_TRUE(save_others().ok());
}

// Its replica would never be able to go on.
TEST_F(LostWritesTest, WhatIsLargerThanTheLimitNeedsADiskWithRoomForTwice) {
  Open({.bytes_max = 10});
  disk_->SetCapacity(1);
  EXPECT_EQ(ReasonOf(Save(Entries())), Reason::kDiskFull);
  EXPECT_TRUE(lost_->All().empty());
  disk_->SetCapacity(1 << 20);
  EXPECT_TRUE(Save(Entries()).ok());
  EXPECT_EQ(ReadAll("7-3-10", 1 << 20), Writes());
}

TEST_F(LostWritesTest, DamageIsToldAndHidesNothingBeforeIt) {
  ASSERT_TRUE(Save(Entries()).ok());
  std::uint64_t size = 0;
  ASSERT_TRUE(disk_->GetFileSize("/data/lost-writes/7-3-10", {}, &size, nullptr).ok());
  disk_->FlipBits("/data/lost-writes/7-3-10", size - 1);
  const StatusOr<LostPage> first = lost_->Read("7-3-10", {}, 1);
  ASSERT_TRUE(first.ok()) << first.status();
  EXPECT_EQ(first->writes.front(), Writes().front());
  EXPECT_EQ(ReasonOf(lost_->Read("7-3-10", {}, 1 << 20).status()), Reason::kDataDamaged);

  disk_->FlipBits("/data/lost-writes/7-3-10", 12);
  Open();
  ASSERT_EQ(lost_->All().size(), 1u);
  EXPECT_TRUE(lost_->All()[0].damaged);
  EXPECT_TRUE(lost_->Remove("7-3-10").ok());
}

}  // namespace
}  // namespace flotilla
