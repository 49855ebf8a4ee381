// A replica that catches up applies much of the log at a time: it ends where the others are, and
// takes no more memory than they do.

#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>

#include <set>

#include "kv/mvcc/expiry_index.h"
#include "tests/kv/store_bench.h"

namespace flotilla::kv {
namespace {

// With memtables that hold all that a test writes.
StoreOptions Roomy() {
  StoreOptions options;
  options.memtable_bytes = 64 << 20;
  return options;
}

std::vector<std::string> Keys(const std::string& prefix, int count) {
  std::vector<std::string> keys;
  for (int i = 0; i < count; ++i) keys.push_back(fmt::format("{}{:06}", prefix, i));
  return keys;
}

CommandView PutAll(const std::vector<std::string>& keys, std::uint64_t ttl_ms = 0) {
  CommandView command;
  for (const std::string& key : keys) {
    command.ops.push_back({.key = key, .value = "v", .ttl_ms = ttl_ms});
  }
  return command;
}

std::uint64_t Sequence(Bench& bench) {
  std::uint64_t sequence = 0;
  bench.WithMeta([&](rocksdb::DB& db, rocksdb::ColumnFamilyHandle*) {
    sequence = db.GetLatestSequenceNumber();
  });
  return sequence;
}

TEST(Replay, EachKeyExpiresOnce) {
  Bench bench(Roomy());
  const std::vector<std::string> keys = Keys("k", 1'000);
  bench.Write({PutAll(keys, 10)});
  Bench replica(Roomy());
  replica.TakeLog(bench);
  replica.Replay(10);
  const std::uint64_t before = Sequence(replica);
  for (int i = 0; i < 1'000; ++i) bench.Write({}, 20);
  replica.TakeLog(bench);
  replica.Replay(10'000);
  EXPECT_LT(Sequence(replica), before + 5'000);
  EXPECT_EQ(replica.MetaRows(kExpiryPrefix), 0u);
  EXPECT_EQ(replica.Hash(), bench.Hash());
}

// Both versions share a row in the index of what expires.
TEST(Replay, AKeyThatWasRenewedJustBeforeExpiresAllTheSame) {
  Bench bench;
  const WriteOp renewed{.key = "k", .value = "v", .ttl_ms = kHourMs};
  bench.Write({.key = "other", .value = "v"});
  bench.Write(renewed);
  Bench replica;
  replica.TakeLog(bench);
  replica.Replay(10);
  bench.Write({.kind = WriteKind::kDelete, .key = "other"});
  bench.Write({CommandView{.ops = {renewed}}}, 1'000);
  bench.Write({}, kHourMs - 10);
  replica.TakeLog(bench);
  replica.Replay(10);
  EXPECT_EQ(replica.Get("k"), "v");
  EXPECT_EQ(replica.store().next_expiry_ms(), bench.store().next_expiry_ms());
  bench.Write({}, 20);
  replica.TakeLog(bench);
  replica.Replay(10);
  const auto history = replica.store().History({.key = "k"}, nullptr);
  ASSERT_TRUE(history.ok()) << history.status();
  EXPECT_EQ(history->versions.front().kind, VersionKind::kExpired);
}

// What has expired leaves rows behind until it is compacted: nobody steps over all of them with
// each write.
TEST(Replay, WhatHasExpiredIsNotSteppedThrough) {
  Bench bench(Roomy());
  for (int i = 0; i < 100; ++i) bench.Write({PutAll(Keys(fmt::format("{}/", i), 50), 1'000)});
  bench.Write({.key = "k", .value = "v"});
  std::uint64_t most = 0;
  for (int i = 0; i < 15; ++i) {
    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
    rocksdb::get_perf_context()->Reset();
    bench.Write({PutAll({"k"})}, i == 0 ? 2'000 : 1);
    rocksdb::SetPerfLevel(rocksdb::PerfLevel::kDisable);
    most = std::max(most, rocksdb::get_perf_context()->internal_delete_skipped_count);
  }
  EXPECT_GT(most, 0u);
  EXPECT_LT(most, 1'000u);
}

// Notes how far the state had come when its entry was answered.
class Noting final : public WriteProposal {
 public:
  Noting(const Store* store, std::set<raft::Index>* seen) : store_(store), seen_(seen) {}
  void Complete(std::vector<WriteResult>) override { seen_->insert(store_->applied()); }
  void Fail(const Status&) override { ADD_FAILURE() << "a proposal failed"; }

 private:
  const Store* const store_;
  std::set<raft::Index>* const seen_;
};

// Each takes a few bytes of the log.
TEST(Replay, ManyDeletionsOfRangesAreNotWrittenAtOnce) {
  constexpr int kRanges = 30;
  Bench bench(Roomy());
  std::vector<std::string> starts;
  for (int i = 0; i < kRanges; ++i) {
    starts.push_back(fmt::format("{:02}", i));
    bench.Write({PutAll(Keys(starts.back() + std::string(5'000, 'k'), 100))});
  }
  Bench replica(Roomy());
  replica.TakeLog(bench);
  replica.Replay(1);
  for (const std::string& start : starts) {
    bench.Write({.kind = WriteKind::kDeleteRange, .key = start, .end = start + "l"});
  }
  std::set<raft::Index> seen;
  std::vector<raft::AppliedEntry> entries;
  for (std::size_t i = kRanges; i < bench.log().size(); ++i) {
    raft::AppliedEntry& one = entries.emplace_back();
    one.entry = bench.log()[i];
    one.proposal = std::make_unique<Noting>(&replica.store(), &seen);
  }
  ASSERT_TRUE(replica.store().Apply(entries).ok());
  EXPECT_GT(seen.size(), 1u);
  EXPECT_EQ(replica.Hash(), bench.Hash());
}

// As many as a command may put, and as many as it may delete.
TEST(Replay, ARangeIsDeletedWithWhatTheSameCommandHasPutThere) {
  Bench bench(Roomy());
  bench.Write({.kind = WriteKind::kDelete, .key = "z"});
  for (int i = 0; i < 50; ++i) bench.Write({PutAll(Keys(fmt::format("a{:02}/", i), 1'000))});
  const std::vector<std::string> own = Keys("a/", 60'000);
  CommandView command = PutAll(own);
  command.ops.push_back({.kind = WriteKind::kDeleteRange, .key = "a", .end = "b"});
  EXPECT_EQ(bench.Write({command}).front().affected, 110'000u);
  const auto page = bench.store().Scan({});
  ASSERT_TRUE(page.ok()) << page.status();
  EXPECT_TRUE(page->rows.empty());
  Bench replica(Roomy());
  replica.TakeLog(bench);
  replica.Replay(100);
  EXPECT_EQ(replica.Hash(), bench.Hash());
}

}  // namespace
}  // namespace flotilla::kv
