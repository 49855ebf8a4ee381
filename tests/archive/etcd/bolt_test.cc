#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "archive/etcd/bolt_reader.h"
#include "tests/archive/etcd/files.h"

namespace flotilla::archive::test {
namespace {

constexpr std::size_t kPage = BoltWriter::kPageBytes;

StatusOr<Buckets> BucketsOf(std::string_view file) {
  Buckets buckets;
  const auto add = [&](std::string_view bucket, std::string_view key, std::string_view value) {
    buckets[std::string(bucket)].emplace(key, value);
    return absl::OkStatus();
  };
  ASSIGN_OR_RETURN(const auto names, ReadBolt(file, add));
  for (const std::string_view name : names) buckets[std::string(name)];
  return buckets;
}

// Each value takes a leaf of its own.
Buckets BucketOfLeaves(int leaves) {
  Buckets buckets{{"b", {}}};
  for (int i = 0; i < leaves; ++i) buckets["b"][fmt::format("{:05}", i)].assign(8200, 'v');
  return buckets;
}

// The offsets of the branch pages.
std::vector<std::size_t> BranchesOf(const std::string& file) {
  std::vector<std::size_t> offsets;
  for (std::size_t at = 0; at < file.size(); at += kPage * (1 + LoadFixed32(&file[at + 12]))) {
    if (file[at + 8] == static_cast<char>(bolt::PageKind::kBranch)) offsets.push_back(at);
  }
  return offsets;
}

std::string WhyUnreadable(std::string_view file) {
  const Status status = BucketsOf(file).status();
  EXPECT_EQ(ReasonOf(status), Reason::kBackupDamaged);
  return std::string(MessageOf(status));
}

TEST(BoltTest, TreesOfAnySizeAreReadBackAndNoBranchHasOneChild) {
  for (const int leaves : {0, 1, 2, 120, 121, 122, 123, 241, 242}) {
    const Buckets buckets = BucketOfLeaves(leaves);
    const std::string file = BoltFileOf(buckets);
    EXPECT_TRUE(BucketsOf(file).value() == buckets) << leaves;
    for (const std::size_t at : BranchesOf(file)) EXPECT_GE(LoadFixed32(&file[at + 8]) >> 16, 2u);
  }
}

TEST(BoltTest, KeepsEmptyBucketsAndValuesOfAnySize) {
  const Buckets buckets{{"a", {}}, {"b", {{"empty", ""}, {"huge", std::string(8 << 20, 'h')}}}};
  EXPECT_TRUE(BucketsOf(BoltFileOf(buckets)).value() == buckets);
}

TEST(BoltTest, NamesTheKindOfCorruption) {
  using ::testing::HasSubstr;
  const std::string file = BoltFileOf(BucketOfLeaves(3));
  const std::size_t branch = BranchesOf(file).front();
  const auto with_byte = [&](std::size_t at, std::size_t byte) {
    std::string changed = file;
    changed[at] = static_cast<char>(byte);
    return WhyUnreadable(changed);
  };
  EXPECT_THAT(WhyUnreadable(""), HasSubstr("empty"));
  EXPECT_THAT(WhyUnreadable("key,value\n"), HasSubstr("not an etcd snapshot"));
  EXPECT_THAT(WhyUnreadable(file.substr(0, 100)), HasSubstr("truncated"));
  EXPECT_THAT(WhyUnreadable(file.substr(0, file.size() - 1)), HasSubstr("truncated"));
  EXPECT_THAT(with_byte(kPage + 32, 99), HasSubstr("page 1 has a wrong checksum"));
  EXPECT_THAT(with_byte(branch + 24, branch / kPage), HasSubstr("used twice"));
  EXPECT_THAT(with_byte(branch + 24, 200), HasSubstr("does not exist"));
  EXPECT_THAT(with_byte(branch + 10, 2), HasSubstr("out of place"));
  EXPECT_THAT(with_byte(3 * kPage + 15, 1), HasSubstr("page 3 has an invalid header"));
  EXPECT_THAT(with_byte(3 * kPage + 31, 1), HasSubstr("out of place"));
  EXPECT_THAT(with_byte(3 * kPage + 32, '9'), HasSubstr("out of order"));
}

}  // namespace
}  // namespace flotilla::archive::test
