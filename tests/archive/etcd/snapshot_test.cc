#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "archive/etcd/snapshot_reader.h"
#include "archive/etcd/snapshot_writer.h"
#include "tests/archive/etcd/files.h"

namespace flotilla::archive::test {
namespace {

using ::testing::ElementsAre;
using ::testing::Pair;

std::unique_ptr<EtcdSnapshotWriter> NewSnapshotWriter() {
  return EtcdSnapshotWriter::Open({.directory = ::testing::TempDir(),
                                   .revision = 5000,
                                   .revision_origin = Timestamp(77),
                                   .sort_bytes = 64 << 10})
      .value();
}

std::string FinishSnapshot(EtcdSnapshotWriter& writer) {
  while (!writer.Measure().value()) continue;
  const std::uint64_t announced = writer.remaining_bytes();
  std::string file;
  for (std::string piece; !(piece = writer.Read().value()).empty();) file += piece;
  EXPECT_EQ(file.size(), announced + 32);
  EXPECT_EQ(writer.remaining_bytes(), 0u);
  return file;
}

TEST(EtcdSnapshotTest, AnEmptyOneKeepsItsRevision) {
  const std::string file = FinishSnapshot(*NewSnapshotWriter());
  const EtcdSnapshot read = ReadEtcdSnapshot(file, HashCheck::kRequire).value();
  EXPECT_EQ(read.revision, 5000);
  EXPECT_EQ(read.revision_origin, Timestamp(77));
  EXPECT_TRUE(read.pairs.empty());
}

TEST(EtcdSnapshotTest, SortsManyRunsWithSharedRevisions) {
  constexpr std::size_t kKeys = 5000;
  const auto pair_at = [](std::size_t i) {
    return PairOf(fmt::format("{:05}", i), std::string(i % 1000 == 1 ? 700'000 : i % 300, 'v'),
                  static_cast<std::int64_t>(2 + i * 7919 % 997));
  };
  const auto writer = NewSnapshotWriter();
  for (std::size_t i = 0; i < kKeys; ++i) ASSERT_TRUE(writer->Add(pair_at(i)).ok());
  const std::string file = FinishSnapshot(*writer);
  const EtcdSnapshot read = ReadEtcdSnapshot(file, HashCheck::kRequire).value();
  ASSERT_EQ(read.pairs.size(), kKeys);
  for (std::size_t i = 0; i < kKeys; ++i) {
    const mvccpb::KeyValue given = pair_at(i);
    const EtcdSnapshot::Pair& found = read.pairs[i];
    ASSERT_TRUE(found.key == given.key() && found.value == given.value() &&
                found.mod_revision == given.mod_revision() && found.version == given.version())
        << i;
  }
}

TEST(EtcdSnapshotTest, EveryLeasedKeyHasALease) {
  const auto writer = NewSnapshotWriter();
  writer->AddLease(-1, 10);
  const std::int64_t taken = NewSnapshotWriter()->LeaseForTtl(30);
  writer->AddLease(taken, 20);
  const std::int64_t for_ttl = writer->LeaseForTtl(30);
  EXPECT_EQ(writer->LeaseForTtl(30), for_ttl);
  ASSERT_TRUE(writer->Add(PairOf("live", "", 2, -1)).ok());
  ASSERT_TRUE(writer->Add(PairOf("ended", "", 2, 5)).ok());
  const std::string file = FinishSnapshot(*writer);
  EXPECT_THAT(ReadEtcdSnapshot(file, HashCheck::kRequire).value().leases,
              ElementsAre(Pair(-1, 10), Pair(5, 2), Pair(taken, 20), Pair(for_ttl, 30)));
}

TEST(EtcdSnapshotTest, NamesADirectoryThatCannotBeUsed) {
  const Status status = EtcdSnapshotWriter::Open({.directory = "/no/such"}).status();
  EXPECT_THAT(std::string(MessageOf(status)), ::testing::HasSubstr("/no/such"));
}

TEST(EtcdSnapshotTest, ReducesHistoryToItsLastRevision) {
  const std::string file = BoltFileOf(EtcdWithHistory());
  EXPECT_EQ(ReasonOf(ReadEtcdSnapshot(file, HashCheck::kRequire).status()), Reason::kBadRequest);
  const EtcdSnapshot read = ReadEtcdSnapshot(file, HashCheck::kSkip).value();
  EXPECT_EQ(read.revision, 100);
  ASSERT_EQ(read.pairs.size(), 2u);
  EXPECT_EQ(read.pairs[0].value, "new");
  EXPECT_EQ(read.pairs[0].lease, 7);
  EXPECT_EQ(read.pairs[1].value, "orphan");
  EXPECT_EQ(read.pairs[1].lease, 0);
  EXPECT_EQ(read.orphaned_keys, 1u);
  EXPECT_EQ(read.users.size(), 1u);
}

TEST(EtcdSnapshotTest, RefusesInvalidRecords) {
  const std::tuple<const char*, std::string, std::string> records[] = {
      {"key", "short", ""},
      {"key", RevisionBytes(-1), ""},
      {"key", RevisionBytes(9), "\xff"},
      {"key", RevisionBytes(9), PairOf("k", "v", 8).SerializeAsString()},
      {"key", RevisionBytes(9) + 't', "\x18\x09"},
      {"lease", NumberBytes(9), ""},
      {"meta", "scheduledCompactRev", "x"}};
  for (const auto& [bucket, key, value] : records) {
    Buckets buckets = EtcdWithHistory();
    buckets[bucket][key] = value;
    EXPECT_EQ(ReasonOf(ReadEtcdSnapshot(BoltFileOf(buckets), HashCheck::kSkip).status()),
              Reason::kBackupDamaged);
  }
  EXPECT_FALSE(ReadEtcdSnapshot(BoltFileOf({{"other", {}}}), HashCheck::kSkip).ok());
}

TEST(EtcdSnapshotTest, TheHashCoversEveryPart) {
  const std::string file = FinishSnapshot(*NewSnapshotWriter());
  for (std::size_t at = file.size() - 1; at < file.size(); at -= 509) {
    std::string changed = file;
    changed[at] ^= 1;
    EXPECT_EQ(ReasonOf(ReadEtcdSnapshot(changed, HashCheck::kRequire).status()),
              Reason::kBackupDamaged);
    EXPECT_FALSE(ReadEtcdSnapshot(file.substr(0, at), HashCheck::kRequire).ok());
  }
}

}  // namespace
}  // namespace flotilla::archive::test
