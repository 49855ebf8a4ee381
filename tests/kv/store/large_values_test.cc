// Large versions (kv/format/large_version.h): what reads their values, and what does not.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "kv/format/large_version.h"
#include "tests/kv/closed_replica.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

void FlushGroup(Machine& machine, GroupId group = kParent) {
  machine.store(group).Flush([](const StatusOr<raft::Index>& done) { EXPECT_TRUE(done.ok()); });
}

void VacuumOnce(Machine& machine) {
  FlushGroup(machine);
  VacuumPass pass;
  pass.thorough = true;
  while (machine.store().CollectSlice(pass).value()) continue;
  machine.store().MeasureSizes();
}

// The parameter says whether half of the keys come from a merge, and so are not in blob files.
class LargeValues : public testing::TestWithParam<bool> {
 protected:
  static constexpr int kKeys = 6;
  static constexpr std::size_t kValueBytes = 100'000;

  // Each key gets three versions.
  void SetUp() override {
    if (GetParam()) machine_.Control(kParent, SplitAt(Key(kKeys / 2)));
    std::string value(kValueBytes, ' ');
    for (int i = 0; i < 3 * kKeys; ++i) {
      for (char& byte : value) byte = static_cast<char>(random_.Below(256));
      const std::string key = Key(i % kKeys);
      const WriteResult put = machine_.Write(machine_.Holder(key), Put(key, value, 3'600'000));
      if (i == kKeys - 1) first_round_ = put.timestamp;
    }
    if (GetParam()) machine_.Control(kParent, machine_.FreezeFor(kChild));
    FlushGroup(machine_);
  }

  // How many values `work` reads from the disk, with empty caches.
  std::uint64_t ValuesRead(const std::function<void(Store&)>& work) {
    machine_.Kill();
    std::uint64_t bytes = 0;
    machine_.disk().SetCallHook([&bytes](const sim::DiskCall& call) {
      if (call.operation == sim::DiskOperation::kRead) bytes += call.bytes;
      return rocksdb::IOStatus::OK();
    });
    work(machine_.store());
    machine_.disk().SetCallHook(nullptr);
    return bytes / kValueBytes;
  }

  Machine machine_;
  Random random_{1};
  Timestamp first_round_;
};

TEST_P(LargeValues, DeletesAndConditionsReadNone) {
  EXPECT_EQ(0, ValuesRead([&](Store&) {
              const std::string key = Key(kKeys - 2);
              WriteOp absent = Put(key, "small");
              absent.condition = ConditionKind::kAbsent;
              EXPECT_EQ(machine_.Write(absent).outcome, WriteOutcome::kConditionFailed);
              EXPECT_EQ(machine_.Write(Delete(Key(kKeys - 1))).affected, 1);
              EXPECT_EQ(machine_.Write(DeleteRange(Key(0), Key(kKeys))).affected, kKeys - 1);
            }));
}

TEST_P(LargeValues, KeysOnlyReadsAndCountsReadNone) {
  EXPECT_EQ(0, ValuesRead([&](Store& store) {
              const ScanPage page = store.Scan({.keys_only = true}).value();
              ASSERT_EQ(page.rows.size(), kKeys);
              EXPECT_NE(page.rows.back().expires_at_ms, 0);
              const std::string key = Key(kKeys - 1);
              const Store::GetRules rules{.keys_only = true};
              EXPECT_TRUE(store.BatchGet(kDefaultKeyspace, {key}, rules)->front().found);
              EXPECT_EQ(store.Aggregate({})->bytes, kKeys * (key.size() + kValueBytes));
            }));
}

TEST_P(LargeValues, ReadsSkipTheValuesOfOtherVersions) {
  EXPECT_EQ(1, ValuesRead([&](Store& store) {
              EXPECT_EQ(store.Get(kDefaultKeyspace, Key(4), first_round_)->value.size(),
                        kValueBytes);
            }));
  EXPECT_EQ(2, ValuesRead([&](Store& store) {
              EXPECT_EQ(store.Scan({.start = Key(2), .limit = 2})->rows.size(), 2);
            }));
}

TEST_P(LargeValues, AValueIsCached) {
  EXPECT_EQ(1, ValuesRead([&](Store& store) {
              for (int i = 0; i < 3; ++i) EXPECT_TRUE(store.Get(kDefaultKeyspace, Key(4))->found);
            }));
}

TEST_P(LargeValues, ReverseScansSkipBlobs) {
  EXPECT_EQ(0, ValuesRead([&](Store& store) {
              const ScanRequest scan{.end = Key(kKeys / 2), .reverse = true, .keys_only = true};
              EXPECT_EQ(store.Scan(scan)->rows.size(), kKeys / 2);
            }));
}

INSTANTIATE_TEST_SUITE_P(Merged, LargeValues, testing::Bool());

std::string AnyRead(Store& store, Random random, Timestamp as_of) {
  const KeyspaceId keyspace = random.Chance(0.3) ? kHashed : kDefaultKeyspace;
  const std::string key = Key(static_cast<int>(random.Below(30)));
  ScanRequest scan{.keyspace = keyspace, .reverse = random.Chance(0.5), .as_of = as_of, .limit = 9};
  scan.keys_only = random.Chance(0.3);
  (scan.reverse ? scan.end : scan.start) = key;
  const ScanPage page = store.Scan(scan).value();
  std::string text = page.resume_key + store.Get(keyspace, key, as_of)->value;
  for (const ScanRow& row : page.rows) {
    text += fmt::format(" {} {} {}", row.key, row.value, row.expires_at_ms);
  }
  const AggregateRequest count{
      .keyspace = keyspace, .filter = ValueFilter::kContains, .filter_value = "a"};
  return fmt::format("{} {}", text, store.Aggregate(count)->bytes);
}

TEST(LargeVersions, GiveTheSameResultsAsSingleRows) {
  StoreOptions options;
  options.memtable_bytes = 8 << 10;
  options.large_value_bytes = 100;
  options.retention_ms = 200;
  Machine plain(options);
  Machine mixed(options);
  plain.SeparateValues(false);
  Random random(7);
  std::vector<Timestamp> timestamps;
  for (int i = 0; i < 1500; ++i) {
    mixed.SeparateValues(i % 400 > 50);
    const std::string key = Key(static_cast<int>(random.Below(30)));
    const std::string value(random.Below(3) * 100, static_cast<char>('a' + random.Below(2)));
    WriteOp op = random.Chance(0.15) ? Delete(key) : Put(key, value, random.Below(2) * 60);
    if (random.Chance(0.2)) {
      op.condition = ConditionKind::kValueIs;
      op.condition_value = value;
    }
    const std::vector<CommandView> commands{{.ops = {op}}, {.keyspace = kHashed, .ops = {op}}};
    const WriteResult result = plain.Write(kParent, commands).front();
    ASSERT_EQ(mixed.Write(kParent, commands).front().outcome, result.outcome) << i;
    timestamps.push_back(result.timestamp);
    if (i % 250 == 249) VacuumOnce(mixed);
    const Timestamp as_of = i > 100 && i % 2 == 0 ? *(timestamps.end() - 1 - i % 100) : Timestamp();
    const Random choice = random.Fork();
    ASSERT_EQ(AnyRead(mixed.store(), choice, as_of), AnyRead(plain.store(), choice, as_of)) << i;
  }
  EXPECT_EQ(mixed.Hash(), plain.Hash());
}

TEST(LargeVersions, CountAsOneVersionAndAreCollectedWhole) {
  StoreOptions options;
  options.large_value_bytes = 100;
  options.retention_ms = 0;
  Machine machine(options);
  for (int i = 0; i < 40; ++i) machine.Write(Put(Key(i % 4), std::string(1000, 'v')));
  machine.Write(kParent, std::vector<CommandView>{{}}, 10);
  FlushGroup(machine);
  machine.store().MeasureSizes();
  EXPECT_EQ(machine.store().Versions().versions, 40);
  EXPECT_GT(machine.store().Versions().dead, 20);
  EXPECT_GT(machine.store().Versions().dead_bytes, 1000 * machine.store().Versions().dead);
  VacuumOnce(machine);
  EXPECT_EQ(machine.store().Versions().versions, 4);
  EXPECT_EQ(machine.store().Versions().dead_bytes, 0);
  EXPECT_EQ(machine.Get(kParent, Key(3)), std::string(1000, 'v'));
}

// A compaction can take some of a version's rows without the others.
TEST(VersionIterator, SkipsBodiesWithoutHeadsAndReportsHeadsWithoutBodies) {
  const auto disk = std::make_shared<sim::SimFileSystem>();
  const std::unique_ptr<rocksdb::Env> env = rocksdb::NewCompositeEnv(disk);
  ASSERT_TRUE(env->CreateDir("/group").ok());
  ClosedReplica replica(env.get(), "/group", /*simulated=*/false);
  std::vector<std::string> keys;
  for (std::uint64_t timestamp = 4; timestamp > 0; --timestamp) {
    AppendVersionSuffix(keys.emplace_back(Encoded("k")), Timestamp(timestamp));
    ForEachRow(keys.back(), VersionHeader(kPutVersion, 0, 0), std::to_string(timestamp), true,
               [&](std::string_view key, std::string_view first, std::string_view second) {
                 replica.Put(replica.database().versions(), key,
                             fmt::format("{}{}", first, second));
               });
  }
  replica.Erase(keys[1]);
  replica.Erase(PartKey(keys[2], VersionPart::kBody));
  replica.Erase(PartKey(keys[2], VersionPart::kTail));
  rocksdb::ReadOptions options;
  options.total_order_seek = true;
  const auto rows = replica.database().IterateVersions(options);
  std::string seen;
  const auto read = [&] {
    VersionView version;
    ASSERT_TRUE(rows->Decode(version));
    const Status status = rows->ReadValue(version);
    seen += ReasonOf(status) == Reason::kDataDamaged ? "-" : version.value;
    EXPECT_EQ(rows->ReadValueIfKept(version).value(), status.ok());
  };
  for (rows->SeekToFirst(); rows->Valid(); rows->Next()) read();
  for (rows->SeekToLast(); rows->Valid(); rows->Prev()) read();
  EXPECT_EQ(seen, "4-11-4");
}

}  // namespace
}  // namespace flotilla::kv
