#include "client/internal/routing/topology_watcher.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "flotilla/v1/directory.pb.h"
#include "tests/client/fake_world.h"

namespace flotilla::client {
namespace {

// Nothing listens: the test passes the events to the watcher.
class TopologyWatcherTest : public testing::Test {
 protected:
  TopologyWatcherTest() { connector.has_directory = true; }

  void ServedBy(std::uint64_t node) { watcher.OnServedByLeader("a:1", group, NodeId(node), now); }
  void Hint(std::uint64_t node) { watcher.OnLeaderHint("a:1", group, NodeId(node), now); }
  void ChangeDirectory(const std::string& text) {
    v1::WatchDirectoryResponse change;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &change));
    watcher.OnDirectory(change);
  }

  const GroupId group{2};
  MonoTime now{std::chrono::seconds(1000)};
  FakeConnector connector;
  Routes routes{{"a:1"}, Random(1)};
  TopologyWatcher watcher{&connector, std::chrono::seconds(2), &routes,
                          [] { return std::weak_ptr<TopologyWatcher::Listener>(); }};
};

TEST_F(TopologyWatcherTest, WatchesOnlyAfterTheRespondingNodeHasChangedTwice) {
  for (const std::uint64_t node : {1, 1, 2, 2}) ServedBy(node);
  EXPECT_TRUE(connector.watches.empty());
  for (const std::uint64_t node : {1, 2, 1}) ServedBy(node);
  ASSERT_EQ(connector.watches.size(), 1u);
  watcher.Stop();
  EXPECT_TRUE(connector.watches[0]->close_asked);
}

TEST_F(TopologyWatcherTest, ReopensABrokenStreamAfterASecondButNotAnUnsupportedOne) {
  Hint(0);
  watcher.OnDirectoryClosed(Error(Reason::kUnreachable, "broken"));
  Hint(0);
  EXPECT_EQ(connector.watches.size(), 1u);
  now += std::chrono::seconds(1);
  Hint(0);
  EXPECT_EQ(connector.watches.size(), 2u);
  watcher.OnDirectoryClosed(Error(Reason::kUnimplemented, "no directory"));
  now += std::chrono::seconds(10);
  Hint(0);
  EXPECT_EQ(connector.watches.size(), 2u);
}

TEST_F(TopologyWatcherTest, AsksForTheAddressOfAnUnknownLeaderAtALimitedRate) {
  ServedBy(5);
  now += std::chrono::seconds(1);
  ServedBy(5);
  EXPECT_EQ(connector.member_questions.size(), 1u) << "one is open";
  watcher.OnMembers(Error(Reason::kUnreachable, "broken"));
  ServedBy(5);
  watcher.OnMembers(std::vector<MemberAddress>{{.node = NodeId(5), .address = "e:1"}});
  EXPECT_EQ(routes.ForLeader(now), "e:1");
  ServedBy(6);
  EXPECT_EQ(connector.member_questions.size(), 2u) << "too soon for a third";
}

TEST_F(TopologyWatcherTest, TheDirectoryUpdatesShardsMembersAndLeaders) {
  ChangeDirectory(R"(
      whole: true
      keyspaces { id: 1 name: "default" partitioning: PARTITIONING_RANGE }
      shards { group_id: 2 keyspace_id: 1 }
      nodes { node_id: 1 address: "a:1" }
      nodes { node_id: 2 address: "b:1" })");
  EXPECT_EQ(watcher.shard_map().Locate("", "key"), group);
  Hint(2);
  EXPECT_EQ(routes.AddressOfLeader(group), "b:1");
  ChangeDirectory(R"(nodes { node_id: 2 address: "c:1" })");
  EXPECT_EQ(routes.AddressOfLeader(group), "c:1");
  EXPECT_EQ(routes.Members().size(), 2u);
  ChangeDirectory("erased_shards: 2");
  EXPECT_EQ(routes.AddressOfLeader(group), "");
}

}  // namespace
}  // namespace flotilla::client
