// Sizes are true with large values, and a vacuum gives space back.

#include <gtest/gtest.h>
#include <rocksdb/convenience.h>
#include <rocksdb/db.h>
#include <rocksdb/perf_context.h>

#include <memory>
#include <string>
#include <vector>

#include "base/timestamp.h"
#include "kv/engine/engine_version.h"
#include "kv/format/version_codec.h"
#include "tests/kv/machine.h"
#include "tests/kv/store_bench.h"

namespace flotilla::kv {
namespace {

constexpr std::uint64_t kLargeBytes = 100'000;
constexpr int kLargeKeys = 40;
constexpr std::uint64_t kAllBytes = kLargeKeys * kLargeBytes;
// For tables, manifests and headers.
constexpr std::uint64_t kSlackBytes = 2 * kLargeBytes;

StoreOptions NoRetention() {
  StoreOptions options;
  options.retention_ms = 0;
  options.memtable_bytes = 1 << 20;
  return options;
}

std::string Noise(int seed, std::size_t bytes = kLargeBytes) {
  Random random(static_cast<std::uint64_t>(seed));
  std::string value(bytes, ' ');
  for (char& byte : value) byte = static_cast<char>(random.Next());
  return value;
}

void FlushAndMeasure(Store& store) {
  store.Flush([](const StatusOr<raft::Index>& flushed) { EXPECT_TRUE(flushed.ok()); });
  store.MeasureSizes();
}

// What a node's automatic vacuum does with the store.
Status Reclaim(Store& store) {
  constexpr int kRounds = 3;
  for (int round = 0; round < kRounds; ++round) {
    store.MeasureSizes();
    store.Flush([](const StatusOr<raft::Index>&) {});
    VacuumPass pass;
    for (bool more = true; more;) {
      ASSIGN_OR_RETURN(more, store.CollectSlice(pass));
    }
  }
  store.MeasureSizes();
  return absl::OkStatus();
}

void ExpectNothingToReclaim(Store& store) {
  const Reclaimable left = store.Versions().reclaimable;
  EXPECT_EQ(left.excess_bytes, 0U);
  EXPECT_FALSE(left.needs_flush);
  EXPECT_LT(BytesDue(left.hidden, Timestamp(UINT64_MAX)), kReclaimBytesMin);
}

void ExpectSize(Store& store, std::uint64_t values) {
  EXPECT_NEAR(static_cast<double>(store.Sizes().disk_bytes),
              static_cast<double>(values * kLargeBytes), kLargeBytes / 2.0);
}

// The parameter is the step between the keys of consecutive writes.
class LargeValues : public testing::TestWithParam<int> {
 protected:
  LargeValues() { Fill(machine_); }

  static void Fill(Machine& machine) {
    for (int i = 1; i <= kLargeKeys; ++i) {
      machine.Write(Put(Key(i * GetParam() % kLargeKeys), Noise(i)));
    }
    FlushAndMeasure(machine.store());
  }
  void AdvanceTime() { machine_.Write(kParent, std::vector<CommandView>{{}}, 10); }
  Machine& machine() { return machine_; }

 private:
  Machine machine_{NoRetention()};
};

TEST_P(LargeValues, EachSideOfASplitReportsItsOwnSize) {
  ExpectSize(machine().store(), kLargeKeys);
  machine().Control(kParent, SplitAt(Key(13)));
  ExpectSize(machine().store(), 13);
  ExpectSize(machine().store(kChild), kLargeKeys - 13);
  EXPECT_NEAR(static_cast<double>(machine().store().Sizes().keys_estimate), 13, 2);
  machine().Kill();
  ExpectSize(machine().store(), 13);
  ExpectSize(machine().store(kChild), kLargeKeys - 13);
}

TEST_P(LargeValues, TheMiddleKeyHalvesTheBytes) {
  for (int i = 0; i < 200; ++i) machine().Write(Put("small" + Key(i), "v"));
  FlushAndMeasure(machine().store());
  EXPECT_EQ(machine().store().MiddleKey().value_or(""), Encoded(Key(kLargeKeys / 2)));
}

// Values just too small for blob files make every row expensive to step over.
TEST(MediumValues, OneReadCoversOnlyAPartOfTheGroup) {
  constexpr int kKeys = 400;
  constexpr std::size_t kBytes = 60'000;
  Machine machine{StoreOptions()};
  const std::string value = Noise(1, kBytes);
  machine.Write(Put(Key(0), "before"));
  ChangesRequest changes{.start = Encoded(""), .end = Encoded("z"), .page_bytes = 1 << 30};
  changes.after = machine.store().last_timestamp();
  for (int i = 0; i < kKeys; ++i) machine.Write(Put(Key(i), value));
  FlushAndMeasure(machine.store());

  rocksdb::SetPerfLevel(rocksdb::PerfLevel::kEnableCount);
  rocksdb::get_perf_context()->Reset();
  const std::string middle = machine.store().MiddleKey().value_or("");
  EXPECT_GT(rocksdb::get_perf_context()->internal_key_skipped_count, 0U);
  EXPECT_LT(rocksdb::get_perf_context()->internal_key_skipped_count, kKeys / 4U);
  EXPECT_GT(middle, Encoded(Key(kKeys * 45 / 100)));
  EXPECT_LT(middle, Encoded(Key(kKeys * 55 / 100)));

  for (const bool reverse : {false, true}) {
    ScanRequest request{.reverse = reverse, .limit = 2 * kKeys, .keys_only = true};
    const ScanPage first = machine.store().Scan(request).value();
    ASSERT_TRUE(first.more);
    (reverse ? request.end : request.start) = first.resume_key;
    EXPECT_EQ(first.rows.size() + machine.store().Scan(request).value().rows.size(), kKeys);
  }
  EXPECT_LT(machine.store().Changes(changes, nullptr).value().end, changes.end);
}

TEST_P(LargeValues, SpaceComesBackAfterASplit) {
  machine().Control(kParent, SplitAt(Key(kLargeKeys / 2)));
  for (const GroupId group : {kParent, kChild}) {
    Store& store = machine().store(group);
    const auto rows = machine().All(group);
    store.MeasureSizes();
    const Reclaimable found = store.Versions().reclaimable;
    EXPECT_TRUE(found.needs_flush || found.excess_bytes > 0);
    ASSERT_TRUE(Reclaim(store).ok());
    ExpectSize(store, kLargeKeys / 2);
    ExpectNothingToReclaim(store);
    EXPECT_LT(store.Versions().file_bytes, kAllBytes * 3 / 4);
    EXPECT_TRUE(machine().All(group) == rows);
  }
}

TEST_P(LargeValues, SpaceComesBackAfterASplitAndAMerge) {
  const auto rows = machine().All(kParent);
  machine().Control(kParent, SplitAt(Key(5)));
  machine().Control(kParent, machine().FreezeFor(kChild));
  machine().Remove(kChild);
  ASSERT_TRUE(Reclaim(machine().store()).ok());
  ExpectSize(machine().store(), kLargeKeys);
  ExpectNothingToReclaim(machine().store());
  EXPECT_LT(machine().disk().used_bytes(), kAllBytes * 3 / 2);
  EXPECT_TRUE(machine().All(kParent) == rows);
}

TEST_P(LargeValues, SpaceComesBackAfterARangeDelete) {
  machine().Write(DeleteRange("k", "l"));
  machine().store().MeasureSizes();
  // The deletions are in a memtable still.
  EXPECT_GE(BytesDue(machine().store().Versions().reclaimable.hidden, Timestamp(UINT64_MAX)),
            kAllBytes);
  AdvanceTime();
  ASSERT_TRUE(Reclaim(machine().store()).ok());
  ExpectSize(machine().store(), 0);
  EXPECT_LT(machine().disk().used_bytes(), kSlackBytes);
}

TEST_P(LargeValues, SpaceComesBackAfterOverwritesAndExpiry) {
  for (int i = 0; i < kLargeKeys; ++i) machine().Write(Put(Key(i), Noise(-i), /*ttl_ms=*/1'000));
  AdvanceTime();
  ASSERT_TRUE(Reclaim(machine().store()).ok());
  ExpectSize(machine().store(), kLargeKeys);
  EXPECT_LT(machine().disk().used_bytes(), kAllBytes * 3 / 2);
  machine().Write(kParent, std::vector<CommandView>{{}}, 2'000);
  AdvanceTime();
  ASSERT_TRUE(Reclaim(machine().store()).ok());
  EXPECT_LT(machine().disk().used_bytes(), kSlackBytes);
}

// Descending and scattered.
INSTANTIATE_TEST_SUITE_P(Space, LargeValues, testing::Values(kLargeKeys - 1, 17));

TEST(Space, ATableOfManyLargeValuesKeepsItsProfileSmall) {
  TableProfilerFactory factory;
  const std::unique_ptr<rocksdb::TablePropertiesCollector> collector(
      factory.CreateTablePropertiesCollector({}));
  constexpr std::uint64_t kRows = 5'000;
  // A reference to a blob of 1 MiB: type, file, offset, size, compression.
  const std::string reference("\x01\x07\x00\x80\x80\x40\x00", 7);
  for (std::uint64_t i = 0; i < kRows; ++i) {
    std::string key = Encoded(std::to_string(10'000 + i) + std::string(1'000, 'k'));
    AppendVersionSuffix(key, Timestamp(i + 1));
    ASSERT_TRUE(collector->AddUserKey(key, reference, rocksdb::kEntryBlobIndex, 0, 0).ok());
  }
  rocksdb::TableProperties properties;
  ASSERT_TRUE(collector->Finish(&properties.user_collected_properties).ok());
  const TableProfile profile = ProfileOf(properties);
  EXPECT_EQ(profile.oldest, Timestamp(1));
  EXPECT_EQ(profile.newest, Timestamp(kRows));
  EXPECT_EQ(profile.blobs, kRows);
  EXPECT_EQ(profile.blob_bytes >> 20, kRows + 5);  // with keys and headers
  EXPECT_LT(profile.buckets.size(), 70U);
  for (const TableBucket& bucket : profile.buckets) EXPECT_LT(bucket.rows, kRows / 20);
}

// Leaves what release 68d4c9f did after a split: tables without profiles, and blob files whose
// table was deleted without a compaction. Only the first `kept` values are still referred to.
void WriteUnaccountedBlobs(Bench& bench, int kept) {
  bench.Write(Put("small", "v"));
  bench.Close();
  const std::shared_ptr<rocksdb::FileSystem> disk(std::shared_ptr<void>(), &bench.disk());
  const std::unique_ptr<rocksdb::Env> env = rocksdb::NewCompositeEnv(disk);
  rocksdb::DBOptions options;
  options.env = env.get();
  rocksdb::ColumnFamilyOptions family;
  family.enable_blob_files = true;
  family.min_blob_size = kLargeBytes;
  std::vector<rocksdb::ColumnFamilyHandle*> handles;
  std::unique_ptr<rocksdb::DB> db;
  ASSERT_TRUE(
      OpenRocksDb(options, "/group/db",
                  {{"default", family}, {"versions", family}, {"locks", family}, {"meta", family}},
                  &handles, &db)
          .ok());
  for (int i = 0; i < kLargeKeys; ++i) {
    std::string key = Encoded(Key(i));
    AppendVersionSuffix(key, Timestamp(1));
    EXPECT_TRUE(db->Put({}, handles[1], key, VersionHeader(kPutVersion, 0, 0) + Noise(i)).ok());
    if (i + 1 != kept && i + 1 != kLargeKeys) continue;
    EXPECT_TRUE(db->Flush({}, handles[1]).ok());
    EXPECT_TRUE(db->CompactRange({}, handles[1], nullptr, nullptr).ok());
  }
  const std::string from = Encoded(Key(kept));
  const std::string to = Encoded("l");
  const rocksdb::Slice begin(from);
  const rocksdb::Slice end(to);
  EXPECT_TRUE(rocksdb::DeleteFilesInRange(db.get(), handles[1], &begin, &end).ok());
  for (rocksdb::ColumnFamilyHandle* const handle : handles) {
    EXPECT_TRUE(db->DestroyColumnFamilyHandle(handle).ok());
  }
}

TEST(Space, BlobGarbageOfAnOlderReleaseIsFreed) {
  for (const int kept : {10, 0}) {
    SCOPED_TRACE(kept);
    Bench bench(NoRetention());
    WriteUnaccountedBlobs(bench, kept);
    bench.Open();
    const std::uint64_t hash = bench.Hash();
    const Reclaimable found = bench.store().Versions().reclaimable;
    // Otherwise RocksDB has deleted the files itself.
    if (kept > 0 || kKeepsOrphanedBlobs) {
      EXPECT_TRUE(found.needs_flush || found.excess_bytes > 0);
      ASSERT_GT(bench.disk().used_bytes(), kAllBytes);
    }
    ASSERT_TRUE(Reclaim(bench.store()).ok());
    const auto kept_bytes = static_cast<std::uint64_t>(kept) * kLargeBytes;
    EXPECT_LT(bench.store().Sizes().disk_bytes, kept_bytes + kLargeBytes);
    EXPECT_LT(bench.disk().used_bytes(), kept_bytes + kSlackBytes);
    ExpectNothingToReclaim(bench.store());
    EXPECT_EQ(bench.Hash(), hash);
    bench.PowerCut(1);
    EXPECT_EQ(bench.Hash(), hash);
  }
}

TEST(Space, RowsOutsideTheRangeGoThoughTheirRangeDeletionWasLost) {
  Bench bench(NoRetention());
  for (int i = 0; i < kLargeKeys; ++i) bench.Write(Put(Key(i), Noise(i)));
  ShardRange range = bench.store().range();
  range.end = Encoded(Key(10));
  bench.WithMeta([&](rocksdb::DB& db, rocksdb::ColumnFamilyHandle* meta) {
    ASSERT_TRUE(db.Put({}, meta, "range", EncodeShardRange(range)).ok());
  });
  ASSERT_EQ(bench.store().range(), range);
  const std::uint64_t hash = bench.Hash();
  ASSERT_TRUE(Reclaim(bench.store()).ok());
  EXPECT_LT(bench.disk().used_bytes(), 10 * kLargeBytes + kSlackBytes);
  ExpectNothingToReclaim(bench.store());
  EXPECT_EQ(bench.Hash(), hash);
}

}  // namespace
}  // namespace flotilla::kv
