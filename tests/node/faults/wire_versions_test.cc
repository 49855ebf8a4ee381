// Which form of the peer calls whole nodes send before, during and after an upgrade to version 3.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <set>

#include "node/wire_v1/translator.h"
#include "tests/node/system/node_world.h"

namespace flotilla {
namespace {

using std::chrono::seconds;
using ::testing::IsEmpty;
using ::testing::IsSupersetOf;
using enum raft::PeerMethod;

class WireVersions : public ::testing::Test {
 protected:
  // The methods that were sent in each form since the previous call.
  struct Sent {
    std::set<raft::PeerMethod> legacy;
    std::set<raft::PeerMethod> protobuf;
  };
  Sent TakeSent() {
    const wire_v1::Translator translator;
    Sent sent;
    for (const std::uint32_t method : world_.network().TakeMethodsSent()) {
      if (const raft::LegacyForm* form = translator.FindByLegacyMethod(method)) {
        sent.legacy.insert(static_cast<raft::PeerMethod>(form->method));
      } else if (translator.FindByMethod(method) != nullptr) {
        sent.protobuf.insert(static_cast<raft::PeerMethod>(method));
      }
    }
    return sent;
  }

  void Install(int node, ClusterVersion binary) {
    if (world_.cluster().running(node)) world_.cluster().Kill(node);
    world_.cluster().SetBinary(node, binary);
    ASSERT_TRUE(world_.cluster().Start(node)) << world_.cluster().failure();
    ASSERT_EQ(world_.cluster().binary(node), binary);
  }
  void InstallAndWait(int node, ClusterVersion binary) {
    Install(node, binary);
    ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  }

  // Starts an operation with a deadline and a callback, and returns its result.
  template <class Result, class Start>
  Result Run(Start start) {
    const auto result = std::make_shared<std::optional<Result>>();
    start(world_.loop().now() + seconds(5), [result](Result given) { *result = std::move(given); });
    CHECK(world_.Await([&] { return result->has_value(); }));
    return std::move(**result);
  }

  // Makes every founder call the others.
  void Exercise() {
    for (int i = 0; i < 3; ++i) {
      Node& node = world_.node(i);
      const std::string value = std::to_string(++writes_);
      EXPECT_TRUE(world_.Put(i, "key", value).status.ok());
      EXPECT_EQ(world_.Read((i + 1) % 3, "key"), value);
      const auto members = Run<StatusOr<std::vector<MemberInfo>>>(
          [&](MonoTime deadline, auto done) { node.ListMembers(deadline, done); });
      EXPECT_TRUE(members.ok()) << members.status();
      const auto lost = Run<LostListing>(
          [&](MonoTime deadline, auto done) { node.ListLostWrites(deadline, done); });
      EXPECT_THAT(lost.silent, IsEmpty());
      EXPECT_TRUE(world_.Change(i, SurveyCall()).status.ok());
    }
    world_.RunFor(seconds(3));
  }

  // Founds a cluster of three nodes.
  void Found(ClusterVersion first, ClusterVersion others) {
    for (int i = 0; i < 3; ++i) Install(i, i == 0 ? first : others);
    ASSERT_TRUE(world_.Await([&] { return world_.AllReady(); }));
  }

  NodeWorld world_{{}, 3, 1, /*old_founders=*/false, /*start=*/false};
  int writes_ = 0;
};

TEST_F(WireVersions, OnlyTheOldFormIsSentUntilTheUpgradeIsFinalized) {
  const std::set exercised{kForwardRequests, kForwardAnswers, kAdmin, kNodeStats,
                           kLostWrites,      kSurvey,         kHello};
  ASSERT_NO_FATAL_FAILURE(Found(kVerifiedPeersVersion, kProtobufVersion));
  Exercise();
  InstallAndWait(0, kProtobufVersion);
  InstallAndWait(1, kVerifiedPeersVersion);  // a rollback
  Exercise();
  InstallAndWait(1, kProtobufVersion);
  Exercise();
  const Sent before = TakeSent();
  EXPECT_THAT(before.protobuf, IsEmpty());
  EXPECT_THAT(before.legacy, IsSupersetOf(exercised));

  const auto finalized = Run<StatusOr<UpgradeStatus>>([&](MonoTime deadline, auto done) {
    world_.node(0).Upgrade(/*finalize=*/true, deadline, done);
  });
  ASSERT_TRUE(finalized.ok()) << finalized.status();
  ASSERT_GE(finalized->active, kProtobufVersion);
  world_.RunFor(seconds(1));
  TakeSent();
  InstallAndWait(2, kProtobufVersion);
  Exercise();
  const Sent after = TakeSent();
  EXPECT_THAT(after.legacy, IsEmpty());
  EXPECT_THAT(after.protobuf, IsSupersetOf(exercised));
}

TEST_F(WireVersions, Release010RunsBesideNewNodes) {
  ASSERT_NO_FATAL_FAILURE(Found(kFirstClusterVersion, kProtobufVersion));
  Exercise();
  EXPECT_THAT(TakeSent().protobuf, IsEmpty());
}

TEST_F(WireVersions, ANewNodeJoinsInTheOldFormAndThenSwitches) {
  ASSERT_NO_FATAL_FAILURE(Found(kProtobufVersion, kProtobufVersion));
  world_.RunFor(seconds(1));
  TakeSent();
  InstallAndWait(3, kProtobufVersion);
  EXPECT_EQ(TakeSent().legacy, (std::set{kHello, kJoin}));
  EXPECT_TRUE(world_.Put(3, "key", "value").status.ok());
  world_.RunFor(seconds(3));
  EXPECT_THAT(TakeSent().legacy, IsEmpty());
}

}  // namespace
}  // namespace flotilla
