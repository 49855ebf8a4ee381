#include "shard/routing/message_dispatcher.h"

#include <gtest/gtest.h>

#include <vector>

#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

using MessageDispatcherTest = ReplicaBench;

TEST_F(MessageDispatcherTest, MessagesReachTheirReplicaAndUnknownGroupsAreReportedOncePerRun) {
  FoundCluster(3);
  std::vector<GroupId> unknown;
  MessageDispatcher dispatcher({.calls = &calls_,
                                .replicas = &replicas_,
                                .on_unknown_group = [&](GroupId id) { unknown.push_back(id); },
                                .on_unreachable = nullptr});
  const raft::Message heartbeat{
      .from = kPeer, .to = kMe, .term = raft::Term(2), .body = raft::Heartbeat()};
  std::vector<raft::PeerMessage> messages;
  for (const GroupId group : {GroupId(8), GroupId(8), kFirstDataGroup, GroupId(9)}) {
    messages.push_back({.from = kPeer, .to = kMe, .payload = raft::GroupMessage{group, heartbeat}});
  }
  dispatcher.OnMessages(std::move(messages));
  RunFor(kBenchTick);
  EXPECT_EQ(unknown, (std::vector{GroupId(8), GroupId(9)}));
  EXPECT_EQ(replicas_.LeaderOf(kFirstDataGroup), kPeer);
  EXPECT_EQ(replicas_.LeaderOf(kDirectoryGroup), NodeId());
}

}  // namespace

}  // namespace flotilla
