// Reads under MemoryOnlyReads, with any part of the data in the cache.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

class MemoryOnlyTest : public testing::Test {
 protected:
  static constexpr int kKeys = 600;

  // Leaves several versions of most keys, some of them blobs, in many tables of several levels.
  void SetUp() override {
    for (int i = 0; i < 4 * kKeys; ++i) {
      const std::string key = AnyKey();
      const std::string value(i % 97 == 0 ? 70'000 : 300, static_cast<char>('a' + i % 26));
      const WriteOp op = i % 11 == 0 ? Delete(key) : Put(key, value);
      const auto results =
          machine_.Write(kParent, {{.ops = {op}}, {.keyspace = kHashed, .ops = {op}}});
      if (i == 2 * kKeys) halfway_ = results.front().timestamp;
    }
    machine_.store().Flush([](const StatusOr<raft::Index>& done) { EXPECT_TRUE(done.ok()); });
    machine_.Kill();
    machine_.disk().SetCallHook([this](const sim::DiskCall& call) {
      if (call.operation == sim::DiskOperation::kRead) ++disk_reads_;
      return rocksdb::IOStatus::OK();
    });
  }

  std::string AnyKey() { return Key(static_cast<int>(random_.Below(kKeys))); }

  // A random read, whose result is text.
  std::function<StatusOr<std::string>()> AnyRead() {
    const Timestamp as_of = random_.Chance(0.5) ? halfway_ : Timestamp();
    const KeyspaceId keyspace = random_.Chance(0.1) ? kHashed : kDefaultKeyspace;
    const std::string key = AnyKey();
    const bool reverse = random_.Chance(0.5);
    const std::uint64_t kind = random_.Below(3);
    return [=, this]() -> StatusOr<std::string> {
      std::string text;
      if (kind == 0) {
        ASSIGN_OR_RETURN(const GetResult got, machine_.store().Get(keyspace, key, as_of));
        return fmt::format("{} {} {}", got.found, got.version.value(), got.value);
      }
      if (kind == 1) {
        ASSIGN_OR_RETURN(const HistoryPage page,
                         machine_.store().History({.keyspace = keyspace, .key = key}));
        for (const auto& one : page.versions) text += fmt::format("{} ", one.timestamp.value());
        return text;
      }
      ScanRequest scan{.keyspace = keyspace, .reverse = reverse, .as_of = as_of, .limit = 12};
      (reverse ? scan.end : scan.start) = key;
      ASSIGN_OR_RETURN(const ScanPage page, machine_.store().Scan(scan));
      for (const ScanRow& row : page.rows) text += fmt::format("{} {} ", row.key, row.value);
      return text + page.resume_key;
    };
  }

  int disk_reads_ = 0;
  Machine machine_{[] {
    StoreOptions options;
    options.memtable_bytes = 64 << 10;
    return options;
  }()};
  Random random_{1};
  Timestamp halfway_;
};

TEST_F(MemoryOnlyTest, AReadIsRightOrRefusedAndNeverTouchesTheDisk) {
  int refused = 0;
  int served = 0;
  for (int i = 0; i < 3000; ++i) {
    if (i % 150 == 0) machine_.Kill();
    const auto read = AnyRead();
    const int before = disk_reads_;
    const StatusOr<std::string> quick = [&] {
      const MemoryOnlyReads scope;
      return read();
    }();
    ASSERT_EQ(disk_reads_, before) << i;
    const StatusOr<std::string> full = read();
    ASSERT_EQ(full.status(), absl::OkStatus());
    if (quick.status() == NotInMemory()) {
      ++refused;
    } else {
      ASSERT_TRUE(quick == full) << i << ": " << quick.status();
      ++served;
    }
  }
  EXPECT_GT(refused, 300);
  EXPECT_GT(served, 300);
}

TEST_F(MemoryOnlyTest, ABatchServesTheKeysThatAreCachedAndListsTheOthers) {
  machine_.Write(Put("zz", "cached"));
  ASSERT_EQ(machine_.Get(kParent, "zz"), "cached");
  const std::string cold = Key(kKeys / 2);
  std::vector<std::size_t> missed;
  const MemoryOnlyReads scope;
  const auto results = machine_.store().BatchGet(kDefaultKeyspace, {"zz", cold},
                                                 {.one_moment = false, .not_in_memory = &missed});
  ASSERT_EQ(results.status(), absl::OkStatus());
  EXPECT_EQ(results->front().value, "cached");
  EXPECT_EQ(missed, std::vector<std::size_t>{1});
}

}  // namespace
}  // namespace flotilla::kv
