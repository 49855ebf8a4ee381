// Reads through the version index: they agree with those of the versions, and cost what they
// return.
#include <absl/cleanup/cleanup.h>
#include <gtest/gtest.h>
#include <rocksdb/perf_context.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "kv/apply/index_writer.h"
#include "kv/format/row_block.h"
#include "tests/kv/machine.h"

namespace flotilla::kv {
namespace {

class IndexedMachine : public Machine {
 public:
  static constexpr KeyspaceId kKeyspace{5 | kRevisionsBit};
  using Rows = std::map<std::string, std::string>;

  explicit IndexedMachine(std::size_t chunk_rows, std::size_t change_index_bytes = 0,
                          std::size_t memtable_bytes = 16 << 10)
      : Machine(OptionsWith(chunk_rows, change_index_bytes, memtable_bytes)) {
    Control(kParent, SetRange{.start = KeyspaceStart(kKeyspace), .end = KeyspaceEnd(kKeyspace)});
  }

  void Index() {
    for (int slices = 0; store().IndexSlice(); ++slices) ASSERT_LT(slices, 100'000);
  }
  Timestamp Apply(std::vector<WriteOp> ops, GroupId group = kParent, std::uint64_t advance_ms = 1) {
    return Write(group, {{.keyspace = kKeyspace, .ops = std::move(ops)}}, advance_ms)
        .at(0)
        .timestamp;
  }
  void SplitOff(std::string_view key) {
    Control(kParent, Split{.child = kChild, .split_key = EncodeKey(kKeyspace, key)});
  }
  void MergeBack() {
    Control(kParent, FreezeFor(kChild));
    Remove(kChild);
  }
  // Collects all history, and the tombstones.
  Timestamp Collect(GroupId group = kParent) {
    const Timestamp now = Apply({Delete(group == kParent ? "!" : "~")}, group, 2 * kTxnAgeMsMax);
    store(group).Flush([](const StatusOr<raft::Index>&) {});
    VacuumPass pass;
    pass.thorough = true;
    for (int i = 0; i < 100 && store(group).CollectSlice(pass).value(); ++i) continue;
    return now;
  }
  void Restart() {
    Kill();
    ASSERT_TRUE(Replay(kParent).ok());
  }

  std::uint64_t Count(Timestamp at, std::string start = "", std::string end = "") {
    AggregateRequest request{.keyspace = kKeyspace,
                             .start = std::move(start),
                             .end = std::move(end),
                             .as_of = at,
                             .count_only = true};
    AggregatePage total{.more = true};
    for (; total.more; request.resume = total.resume) {
      EXPECT_TRUE(AddPage(store().Aggregate(request, &obstacle_).value(), total).ok());
    }
    return total.keys;
  }
  Rows List(Timestamp at, bool keys_only = false) {
    ScanRequest request{.keyspace = kKeyspace, .as_of = at, .keys_only = keys_only};
    Rows rows;
    for (bool more = true; more;) {
      const ScanPage page = store().Scan(request, &obstacle_).value();
      for (const ScanRow& row : page.rows) EXPECT_TRUE(rows.emplace(row.key, row.value).second);
      more = page.more;
      request.start = page.resume_key;
    }
    return rows;
  }
  std::vector<Change> Changes(Timestamp after, Timestamp as_of, std::size_t page_bytes = 64 << 10,
                              bool previous_values = false) {
    ChangesRequest request{.start = KeyspaceStart(kKeyspace),
                           .end = KeyspaceEnd(kKeyspace),
                           .after = after,
                           .as_of = as_of,
                           .previous_values = previous_values,
                           .page_bytes = page_bytes};
    std::vector<Change> all;
    while (request.after < as_of) {
      const ChangesPage page = store().Changes(request, &obstacle_).value();
      EXPECT_EQ(page.end, request.end);
      all.insert(all.end(), page.changes.begin(), page.changes.end());
      request.after = page.through;
    }
    return all;
  }
  Status Verify(std::uint64_t page_bytes) {
    const CaptureId id(1);
    Captures& captures = store().captures();
    captures.Expect(id);
    const absl::Cleanup release = [&] { captures.Release(id); };
    Control(kParent, Capture{id});
    const CaptureSummary summary = captures.Summary(id).value().value_or(CaptureSummary());
    DigestRequest request{.horizon = summary.safe_point, .bytes_max = page_bytes};
    do {
      ASSIGN_OR_RETURN(const DigestPage page, captures.Digest(id, request));
      request.start = page.resume;
    } while (!request.start.empty());
    return absl::OkStatus();
  }
  // The disk calls of a read on empty caches.
  template <class Read>
  std::uint64_t ColdCallsOf(Read read) {
    store().Flush([](const StatusOr<raft::Index>&) {});
    Restart();
    const std::uint64_t before = disk().calls();
    read();
    return disk().calls() - before;
  }

 private:
  static StoreOptions OptionsWith(std::size_t chunk_rows, std::size_t change_index_bytes,
                                  std::size_t memtable_bytes) {
    StoreOptions options;
    options.memtable_bytes = memtable_bytes;
    options.index_chunk_rows = chunk_rows;
    options.change_index_bytes = change_index_bytes;
    return options;
  }

  std::optional<Obstacle> obstacle_;
};

// RocksDB's counters of what `work` does on this thread.
template <class Work>
rocksdb::PerfContext CountsOf(Work work) {
  const rocksdb::PerfLevel level = rocksdb::GetPerfLevel();
  rocksdb::SetPerfLevel(rocksdb::kEnableCount);
  rocksdb::get_perf_context()->Reset();
  work();
  rocksdb::SetPerfLevel(level);
  return *rocksdb::get_perf_context();
}

TEST(DeletedRuns, RangeDeletionsAndListsAgreeWithAModel) {
  Random random(1);
  IndexedMachine machine(16);
  machine.Index();
  IndexedMachine::Rows model;
  std::vector<std::pair<Timestamp, IndexedMachine::Rows>> history;
  for (int step = 0; step < 1000; ++step) {
    const int first = static_cast<int>(random.Below(60));
    const std::string start = Key(first), key = Key(static_cast<int>(random.Below(60)));
    const std::string end = Key(first + 1 + static_cast<int>(random.Below(39)));
    std::vector<WriteOp> ops{{.key = key, .value = "v"}};
    model[key] = "v";
    if (random.Chance(0.4)) {
      ops.push_back({.kind = WriteKind::kDeleteRange, .key = start, .end = end});
      model.erase(model.lower_bound(start), model.lower_bound(end));
    }
    history.emplace_back(machine.Apply(ops, kParent, 1 + random.Below(2)), model);
    for (const auto& [at, rows] : {history.back(), history[random.Below(history.size())]}) {
      ASSERT_EQ(machine.List(at), rows) << step;
    }
  }
}

TEST(DeletedRuns, TheTombstonesOfARangeAreWalkedOnce) {
  IndexedMachine machine(16, 0, 8 << 20);
  for (int i = 0; i < 500; ++i) machine.Apply({{.key = Key(i)}});
  const WriteOp removal{.kind = WriteKind::kDeleteRange, .key = "!"};
  machine.Apply({removal});
  machine.Apply({removal});
  const rocksdb::PerfContext counts = CountsOf([&] {
    EXPECT_EQ(machine.List(machine.Apply({removal, {.key = Key(250)}}, kParent, 2)).size(), 1U);
  });
  EXPECT_GT(counts.next_on_memtable_count, 0U);
  EXPECT_LT(counts.next_on_memtable_count, 20U);
}

TEST(WrittenRows, ACreationLooksItsKeyUpOnceAndAnUpdateNotAtAll) {
  IndexedMachine machine(16, 0, 8 << 20);
  machine.Index();
  machine.Apply({Put("first", "v")});
  const auto seeks_of_put = [&](ConditionKind condition, const std::string& value) {
    const auto put = [&] { machine.Apply({{.key = "k", .value = value, .condition = condition}}); };
    return CountsOf(put).seek_on_memtable_count;
  };
  EXPECT_EQ(seeks_of_put(ConditionKind::kAbsent, "v"), 1U);
  EXPECT_EQ(seeks_of_put(ConditionKind::kExists, std::string(1000, 'v')), 0U);
  EXPECT_EQ(seeks_of_put(ConditionKind::kExists, "v"), 0U);
}

TEST(WrittenRows, AListTakesFromTheCacheOnlyThoseOfItsTimestamp) {
  constexpr int kKeys = 100;
  IndexedMachine machine(16, 0, 8 << 20);
  machine.Index();
  IndexedMachine::Rows rows;
  Timestamp at;
  for (int i = 0; i < kKeys; ++i) at = machine.Apply({Put(Key(i), rows[Key(i)] = Key(i) + "v")});
  const auto list = [&] { EXPECT_EQ(machine.List(at), rows); };
  machine.Apply({Put(Key(50), "later")});
  EXPECT_EQ(CountsOf(list).get_from_memtable_count, 1U);
  // Without the rows in the cache, a scan of the versions is cheaper than lookups.
  for (int i = 20; i < kKeys; ++i) machine.Apply({Put(Key(i), "later")});
  EXPECT_LT(CountsOf(list).get_from_memtable_count, 5U);
}

// One of the two machines never builds an index.
TEST(VersionIndex, ReadsAgreeWithThoseOfTheVersions) {
  for (std::uint64_t seed = 1; seed <= 6; ++seed) {
    SCOPED_TRACE(seed);
    Random random(seed);
    IndexedMachine indexed(seed), plain(seed);
    const auto any_key = [&] { return Key(static_cast<int>(random.Below(30))); };
    std::vector<Timestamp> times;
    for (int step = 0; step < 400; ++step) {
      const std::string key = any_key(), other = key + "0", end = key.substr(0, 3) + "~";
      const std::string value = std::to_string(step) +
                                std::string(random.Chance(0.1) ? 40'000 * random.Below(3) : 0, 'v');
      const std::vector<std::vector<WriteOp>> choices{{Put(key, value)},
                                                      {Put(key, value), Put(other, "")},
                                                      {Put(key, value), Delete(key)},
                                                      {Delete(key), Put(key, value)},
                                                      {Delete(key)},
                                                      {Put(key, value, random.Below(20))},
                                                      {DeleteRange(key, end)}};
      const std::vector<WriteOp>& ops = choices[random.Below(choices.size())];
      for (IndexedMachine* machine : {&indexed, &plain}) {
        const bool splits = step % 150 == 149;
        if (splits) machine->SplitOff(key);
        times.push_back(machine->Apply(ops, splits ? kChild : kParent));
        if (splits) machine->MergeBack();
        if (step == 200) times = {machine->Collect()};
        if (step % 20 == 0) ASSERT_EQ(machine->Verify(100 * seed), Status()) << step;
      }
      if (step % 90 == 89) indexed.Restart();
      for (int slice = 0; step > 40 && slice < 8; ++slice) indexed.store().IndexSlice();
      const Timestamp at =
          times[times.size() - 1 -
                random.Below(std::min<std::size_t>(times.size(), random.Chance(0.8) ? 10 : 1000))];
      const std::string start = random.Chance(0.5) ? any_key() : "";
      const std::string limit = random.Chance(0.5) ? std::max(start, any_key()) + "0" : "";
      ASSERT_EQ(indexed.Count(at, start, limit), plain.Count(at, start, limit)) << step;
      if (step % 5 != 0) continue;
      ASSERT_EQ(indexed.List(at, step % 2 == 0), plain.List(at, step % 2 == 0)) << step;
      ASSERT_EQ(indexed.Changes(at, times.back(), 100'000),
                plain.Changes(at, times.back(), 100'000))
          << step;
    }
  }
}

TEST(VersionIndex, AKeyThatWasDeletedInAnotherGroupDoesNotComeBack) {
  IndexedMachine machine(2);
  machine.Index();
  machine.Apply({Put("a", ""), Put("y", ""), Put("z", "")});
  machine.store().Flush([](const StatusOr<raft::Index>&) {});
  machine.SplitOff("m");
  machine.Apply({Delete("y")}, kChild);
  const Timestamp now = machine.Collect(kChild);
  machine.MergeBack();
  EXPECT_EQ(machine.Count(now), 2u);
  machine.Index();
  EXPECT_EQ(machine.Count(now), 2u);
}

TEST(VersionIndex, VerifyFollowsCreationsAndDeletions) {
  IndexedMachine machine(16);
  machine.Apply({Put("a", "before the index")});
  machine.Index();
  machine.Apply({Put("a", "1"), Put("b", "1"), Delete("c")});
  machine.Apply({Delete("a"), Delete("b"), Put("b", "2")});
  machine.Apply({Put("a", "2")});
  EXPECT_EQ(machine.Verify(1), Status());
}

TEST(VersionIndex, ItCountsInTheSizeOfItsShard) {
  IndexedMachine indexed(16), plain(16);
  indexed.Index();
  for (IndexedMachine* machine : {&indexed, &plain}) {
    for (int i = 0; i < 1000; ++i) machine->Apply({Put(std::to_string(i), "")});
    machine->Collect();
    machine->Restart();
  }
  EXPECT_GT(indexed.store().Sizes().disk_bytes, plain.store().Sizes().disk_bytes + 4 * 1000);
}

TEST(VersionIndex, RestoredKeysAreIndexed) {
  IndexedMachine machine(2);
  machine.Index();
  const std::string key = EncodeKey(IndexedMachine::kKeyspace, "b");
  std::string rows;
  AppendBlockRow(rows, {.key = std::string_view(key).substr(kKeyspaceBytes),
                        .timestamp = Timestamp(1),
                        .value = "1"});
  const std::string block = CompressBlock(rows);
  const TxnIngest ingest{.last = key, .valid_until_ms = UINT32_MAX, .block = block};
  const Timestamp at = machine.Step(kParent, {{key, machine.Begin(), ingest}}).at(0).timestamp;
  EXPECT_EQ(machine.Count(at), 1u);
  machine.Index();
  EXPECT_EQ(machine.Count(at), 1u);
}

TEST(VersionIndex, ACachedCountIsNotUsedOnceItsHistoryIsCollected) {
  IndexedMachine machine(2);
  machine.Index();
  EXPECT_EQ(machine.Count(machine.Apply({Put("a", ""), Put("b", ""), Put("c", "")})), 3u);
  machine.Apply({Delete("a")});
  EXPECT_EQ(machine.Count(machine.Collect()), 2u);
}

TEST(VersionIndex, AnExpiryIsFoundAlthoughItsTombstoneIsLater) {
  IndexedMachine machine(2);
  machine.Index();
  const Timestamp put = machine.Apply({Put("a", "", 10), Put("b", "")});
  const Timestamp later = machine.Apply({Put("c", "")}, kParent, 100);
  EXPECT_EQ(machine.Changes(put, later.Previous()).size(), 1u);
}

TEST(VersionIndex, ReadsCostWhatTheyReturn) {
  constexpr std::size_t kKeys = 200;
  IndexedMachine machine(64, 0, 64 << 10);
  const std::string value(20'000, 'v');  // Each fills a block.
  std::vector<Timestamp> times;
  for (std::size_t i = 0; i < 10 * kKeys; ++i)
    times.push_back(machine.Apply({Put(Key(static_cast<int>(i % kKeys)), value)}));
  const Timestamp now = times.back();
  const auto count = [&] { EXPECT_EQ(machine.Count(now), kKeys); };
  const auto keys = [&] { EXPECT_EQ(machine.List(now, true).size(), kKeys); };
  const auto list = [&] { EXPECT_EQ(machine.List(now).size(), kKeys); };
  const auto catch_up = [&] { EXPECT_EQ(machine.Changes(times[500], times[510]).size(), 10u); };
  EXPECT_GT(machine.ColdCallsOf(count), 10 * kKeys);
  machine.Index();
  EXPECT_LT(machine.ColdCallsOf(count), kKeys / 2);
  EXPECT_LT(machine.ColdCallsOf(keys), kKeys / 2);
  EXPECT_LT(machine.ColdCallsOf(list), 3 * kKeys);
  EXPECT_LT(machine.ColdCallsOf(catch_up), kKeys);
}

TEST(VersionIndex, AShardIsSplitBetweenPathsIfBothSidesGetEnough) {
  for (const std::size_t bytes : {10u, 30'000u, 100'000u}) {
    for (const int small : {2, 40}) {
      IndexedMachine machine(64);
      machine.Apply({Put("compact_rev_key", "")});
      for (int i = 0; i < 200; ++i) {
        const std::string path = i < small ? "/registry/a/"
                                 : i < 110 ? "/registry/b/x/"
                                           : "/registry/b/y/";
        machine.Apply({Put(path + Key(i), std::string(bytes, 'v'))});
      }
      machine.store().Flush([](const StatusOr<raft::Index>&) {});
      EXPECT_EQ(UserKeyAt(machine.store().MiddleKey().value()),
                small == 2 ? "/registry/b/x0" : "/registry/b/")
          << bytes;
    }
  }
}

// A compaction may choose its tables before a flush, and learn the safe point after it.
TEST(VersionIndex, ACompactionBetweenSlicesRevivesNoKey) {
  const std::string path = testing::TempDir() + "index-" + std::to_string(SeedFromSystem());
  const absl::Cleanup remove = [&] { std::filesystem::remove_all(path); };
  const auto collector = std::make_shared<CollectorState>();
  StoreOptions options;
  options.index_chunk_rows = 1;
  const auto database =
      Database::Open(path, options, MakeStoreResources(rocksdb::Env::Default(), {}), collector,
                     {[] {}, [](auto) {}, [](const auto&) {}, [](bool) {}})
          .value();
  constexpr KeyspaceId kKeyspace = IndexedMachine::kKeyspace;
  rocksdb::WriteBatch batch;
  for (const std::uint64_t at : {1u, 2u}) {
    std::string key = EncodeKey(kKeyspace, "k");
    AppendVersionSuffix(key, Timestamp(at));
    batch.Put(database->versions(), key,
              std::string_view(VersionHeader(at == 1 ? kPutVersion : kTombstoneVersion, 0, 0)));
  }
  ASSERT_TRUE(database->Write(batch).ok());
  ShardRange range;
  range.start = KeyspaceStart(kKeyspace);
  range.end = KeyspaceEnd(kKeyspace);
  IndexWriter writer;
  ASSERT_TRUE(writer.Build(*database, {range, Timestamp(3), Timestamp()}).ok());
  ASSERT_TRUE(database->db().Flush({}, database->index()).ok());
  ASSERT_TRUE(writer.Build(*database, {range, Timestamp(3), Timestamp()}).ok());
  ASSERT_TRUE(database->indexed_since());
  collector->safe_point = collector->tombstone_point = 3;
  rocksdb::ColumnFamilyMetaData tables;
  database->db().GetColumnFamilyMetaData(database->index(), &tables);
  ASSERT_TRUE(database->db()
                  .CompactFiles({}, database->index(), {tables.levels[0].files.at(0).name}, 1)
                  .ok());
  const auto heads = database->IterateHeads({});
  heads->Seek(range.start);
  VersionView newest;
  EXPECT_TRUE(heads->Decode(newest) && newest.tombstone);
}

TEST(VersionIndex, RecentChangesFromMemoryAgreeWithThoseOfTheVersions) {
  IndexedMachine cached(64, 1 << 20), plain(64);
  Random random(1);
  plain.Apply({Put("a", "")});
  Timestamp after = cached.Apply({Put("a", "")});
  for (int step = 0; step < 1'000; ++step) {
    const std::string values[] = {Key(step), Key(step + 1), Key(step + 2)};
    std::vector<CommandView> commands(1 + random.Below(3), {.keyspace = IndexedMachine::kKeyspace});
    for (CommandView& command : commands) {
      for (auto ops = 1 + random.Below(3); ops > 0; --ops) {
        const std::string_view key = std::string_view("abcd").substr(random.Below(4), 1);
        command.ops.push_back(random.Chance(0.2)
                                  ? Delete(key)
                                  : Put(key, values[random.Below(3)], random.Chance(0.1) ? 2 : 0));
      }
    }
    plain.Write(kParent, commands);
    const Timestamp now = cached.Write(kParent, commands).back().timestamp;
    for (const bool previous : {true, false}) {
      ASSERT_TRUE(cached.Changes(after, now, 1 << 20, previous) ==
                  plain.Changes(after, now, 1 << 20, previous))
          << step;
    }
    after = now;
  }
}

TEST(VersionIndex, CatchingUpOnOneKeyIsLinearWithAndWithoutIt) {
  constexpr std::size_t kUpdates = 1000;
  IndexedMachine machine(64);
  const Timestamp first = machine.Apply({Put("a", "")});
  Timestamp last;
  for (std::size_t i = 0; i < kUpdates; ++i)
    last = machine.Apply({Put("a", std::string(5'000, 'v'))});
  const auto catch_up = [&] { EXPECT_EQ(machine.Changes(first, last).size(), kUpdates); };
  EXPECT_LT(machine.ColdCallsOf(catch_up), 6 * kUpdates);
  machine.Index();
  EXPECT_LT(machine.ColdCallsOf(catch_up), 6 * kUpdates);
}

}  // namespace
}  // namespace flotilla::kv
