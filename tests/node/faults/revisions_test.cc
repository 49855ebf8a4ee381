// Keyspaces with revisions, on whole simulated nodes.
#include "base/revisions.h"

#include <gtest/gtest.h>

#include <string>

#include "tests/node/system/shards.h"

namespace flotilla {
namespace {

class WithRevisions : public Shards {
 protected:
  WithRevisions() : Shards(3) {}

  void Create() {
    keyspace_ = Make({.name = "r",
                      .retention = std::chrono::hours(1),
                      .split_keys = {"m"},
                      .revision_origin = Timestamp()});
  }
  Timestamp Write(const std::vector<std::pair<std::string, std::string>>& rows) {
    const GatewayAnswer answer = Ask(0, Puts(keyspace_, rows));
    EXPECT_TRUE(answer.status.ok()) << answer.status;
    return answer.origin.timestamp;
  }
  GatewayAnswer ReadAt(int node, Timestamp at) {
    return Ask(node, GetCall{.keyspace = keyspace_, .key = "a", .as_of = at});
  }

  kv::KeyspaceId keyspace_{0};
};

TEST_F(WithRevisions, EachStoredPutCountsOnce) {
  Create();
  const Timestamp created = Write({{"a", "1"}, {"a", "2"}});
  Write({{"a", "3"}, {"z", "in another shard"}});
  const Timestamp last = Write({{"a", "4"}, {"a", std::string(100'000, '5')}});
  for (int node = 0; node < 3; ++node) {
    EXPECT_TRUE(std::get<kv::GetResult>(ReadAt(node, created).result).metadata.empty());
    EXPECT_EQ(std::get<kv::GetResult>(ReadAt(node, last).result).metadata,
              (kv::KeyMetadata{.created = created, .updates = 2}));
  }
}

TEST_F(WithRevisions, CompactionReleasesExactlyTheHistoryThatNoWatchNeeds) {
  Create();
  const Timestamp released = Write({{"a", "1"}});
  world_.RunFor(std::chrono::seconds(5));
  const Timestamp compacted = Write({{"a", "2"}});
  const auto write_for_a_while = [&] {
    for (int i = 0; i < 30; ++i) {
      Write({{"a", "later"}});
      world_.RunFor(std::chrono::seconds(1));
    }
  };
  write_for_a_while();
  EXPECT_TRUE(ReadAt(1, released).status.ok());
  const Revisions revisions(world_.node(0).DirectoryView()->Find(keyspace_)->revision_origin);
  ASSERT_TRUE(
      Change(1, AlterKeyspaceCall{.name = "r", .compact_to = revisions.Of(compacted)}).status.ok());
  write_for_a_while();
  EXPECT_EQ(ReasonOf(ReadAt(1, released).status), Reason::kTimestampTooOld);
  EXPECT_TRUE(ReadAt(1, compacted.Previous()).status.ok());
  EXPECT_EQ(ReasonOf(Change(1, AlterKeyspaceCall{.name = "default", .compact_to = 1}).status),
            Reason::kBadRequest);
}

class HeavyWrites : public Shards {
 protected:
  HeavyWrites() : Shards(3, Options()) {}
  static NodeOptions Options() {
    NodeOptions options;
    options.balancer.split_write_load.bytes_per_s = 50'000;
    return options;
  }
};

TEST_F(HeavyWrites, SplitAShardBetweenPaths) {
  const kv::KeyspaceId keyspace = Make({.name = "r", .revision_origin = Timestamp()});
  for (int i = 0; i < 20'000 && ShardsOf(0, keyspace) == 1; ++i) {
    const std::string path = i % 5 == 0 ? "/registry/leases/" : "/registry/pods/";
    world_.Begin(0, Puts(keyspace, {{path + std::to_string(i % 97), std::string(200, 'v')}}));
    world_.RunFor(std::chrono::milliseconds(2));
  }
  const GroupId pods = Ask(0, Puts(keyspace, {{"/registry/pods/0", ""}})).origin.group;
  EXPECT_EQ(kv::UserKeyAt(world_.node(0).DirectoryView()->Find(pods)->start), "/registry/pods/");
}

TEST(Revisions, StayBelowTwoToThe53ForSeventeenYears) {
  const std::chrono::years origin(56);
  const Revisions revisions(TimestampAt(origin));
  EXPECT_LT(revisions.Of(TimestampAt(origin + std::chrono::years(17))), std::int64_t{1} << 53);
  EXPECT_EQ(revisions.TimestampOf(INT64_MIN), TimestampAt(origin));
  EXPECT_GT(revisions.TimestampOf(INT64_MAX), TimestampAt(origin + std::chrono::years(100)));
}

}  // namespace
}  // namespace flotilla
