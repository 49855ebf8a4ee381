// The parts of a node that follow the directory, report to it, and serve calls about it.

#include <gtest/gtest.h>

#include <optional>
#include <vector>

#include "node/control/directory_reporter.h"
#include "node/control/directory_service.h"
#include "node/control/directory_sync.h"
#include "node/control/health_prober.h"
#include "node/control/join_service.h"
#include "node/control/load_reporter.h"
#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class ControlPartsTest : public ReplicaBench {
 protected:
  DirectoryAnswer Execute(const DirectoryCall& call) {
    std::optional<DirectoryAnswer> answer;
    OnControl([&] {
      scope_.Spawn(service_.Execute(call, process_.Now() + std::chrono::seconds(2),
                                    [&](DirectoryAnswer one) { answer = std::move(one); }));
    });
    EXPECT_TRUE(TickUntil([&] { return answer.has_value(); }));
    return answer.value_or(DirectoryAnswer());
  }
  StatusOr<Bytes> CallByAddress(raft::PeerMethod method, std::string body) {
    StatusOr<Bytes> response;
    joins_.OnCall(static_cast<std::uint32_t>(method), Bytes(std::move(body)),
                  [&](StatusOr<Bytes> one) { response = std::move(one); });
    RunFor(kBenchTick);
    return response;
  }

  ControlPlane plane_{{.balance = false, .balancer = {}},
                      {.executor = &process_,
                       .clock = &process_,
                       .scope = &scope_,
                       .calls = &calls_,
                       .identity = storage_.identity(),
                       .addresses = &addresses_,
                       .gossip = &gossip_,
                       .directory = &directory_,
                       .editor = &editor_,
                       .admin = &admin_,
                       .replicas = &replicas_}};
  DirectoryCallService service_{/*replicas_max=*/3,
                                {.clock = &process_,
                                 .identity = storage_.identity(),
                                 .addresses = &addresses_,
                                 .gossip = &gossip_,
                                 .directory = &directory_,
                                 .editor = &editor_,
                                 .control_plane = &plane_,
                                 .timestamps = &oracle_.client()}};
  LoadSampler sampler_{{.executor = &process_,
                        .store_clock = &oracle_.store_clock(),
                        .data = storage_.data(),
                        .directory = &directory_,
                        .replicas = &replicas_}};
  LoadReporter load_{{.control = control_.get(),
                      .calls = &calls_,
                      .identity = storage_.identity(),
                      .lifecycle = &lifecycle_,
                      .gossip = &gossip_,
                      .replicas = &replicas_,
                      .ticker = &ticker_,
                      .sampler = &sampler_,
                      .control_plane = &plane_,
                      .on_sample = [] {}}};
  PeerTransport peer_transport_{&transport_, &process_};
  VersionTracker versions_{kNewestClusterVersion,
                           {.control = control_.get(),
                            .disk = storage_.disk(),
                            .data = storage_.data(),
                            .identity = storage_.identity(),
                            .lifecycle = &lifecycle_,
                            .directory = &directory_,
                            .logger = NullLogger(),
                            .on_active = [](ClusterVersion) {}}};
  Bootstrapper bootstrapper_{BootstrapperWorld()};
  PeerVerifier verifier_{{}, {}};
  JoinService joins_{{.address = "node-1", .newest_version = kNewestClusterVersion},
                     {.clock = &process_,
                      .control = control_.get(),
                      .identity = storage_.identity(),
                      .lifecycle = &lifecycle_,
                      .addresses = &addresses_,
                      .bootstrapper = &bootstrapper_,
                      .verifier = &verifier_,
                      .versions = &versions_}};
};

TEST_F(ControlPartsTest, ObserversSeeEveryDirectoryChangeAndTheNodeReactsOnce) {
  int observed = 0;
  int reactions = 0;
  DirectorySync sync(control_.get(), &lifecycle_, [&] { ++reactions; });
  const DirectorySync::ObserverId id = sync.AddObserver([&] { ++observed; });
  sync.copy()->OnRows({}, Timestamp(1));
  sync.copy()->OnRows({}, Timestamp(2));
  RunFor(kBenchTick);
  sync.RemoveObserver(id);
  lifecycle_.BeginStop();
  sync.copy()->OnRows({}, Timestamp(3));
  RunFor(kBenchTick);
  EXPECT_EQ(observed, 2);
  EXPECT_EQ(reactions, 1);
}

TEST_F(ControlPartsTest, ANodeRecordsItselfInTheDirectory) {
  FoundCluster();
  DirectoryReporter reporter({.address = "moved", .labels = {{"zone", "a"}}, .weight = 50},
                             {.clock = &process_,
                              .scope = &scope_,
                              .identity = storage_.identity(),
                              .directory = &directory_,
                              .editor = &editor_,
                              .logger = NullLogger()});
  Identity identity = storage_.identity()->Get();
  identity.uuid = NodeUuid(1);
  storage_.identity()->Set(identity);
  OnControl([&] { reporter.ReportNode((5ull << 30) + 1); });
  ASSERT_TRUE(TickUntil([&] { return directory_.image()->Find(kMe)->address == "moved"; }));
  EXPECT_EQ(directory_.image()->Find(kMe)->disk_bytes, 5ull << 30);
  EXPECT_EQ(directory_.image()->Find(kMe)->weight, 50u);
}

TEST(RoughCapacity, IgnoresSmallChangesAndAnUnknownCapacity) {
  EXPECT_EQ(RoughCapacity(0, 7), 7u);
  EXPECT_EQ(RoughCapacity(1, 0), 1ull << 30);
  EXPECT_EQ(RoughCapacity(105ull << 30, 100ull << 30), 100ull << 30);
  EXPECT_EQ(RoughCapacity(120ull << 30, 100ull << 30), 120ull << 30);
}

TEST_F(ControlPartsTest, AKeyspaceIsCreatedOnlyWithinTheReplicaLimit) {
  FoundCluster();
  KeyspaceSpec spec{.name = "wide", .replicas = 1, .split_keys = {"a", "b", "c", "d"}};
  spec.retention = std::chrono::minutes(1);
  EXPECT_EQ(ReasonOf(Execute(CreateKeyspaceCall{spec}).status), Reason::kBadRequest);
  spec.split_keys.clear();
  EXPECT_EQ(Execute(CreateKeyspaceCall{spec}).status, absl::OkStatus());
  EXPECT_NE(directory_.image()->FindKeyspace("wide"), nullptr);
}

TEST_F(ControlPartsTest, ASurveyNeedsALeaderAndShowsItsOwnReport) {
  EXPECT_EQ(ReasonOf(Execute(SurveyCall()).status), Reason::kNotLeader);
  FoundCluster();
  OnControl([this] { load_.Start(); });
  EXPECT_EQ(sampler_.node_load().replicas, 1u);
  EXPECT_EQ(sampler_.node_load().leaders, 1u);
  const DirectoryAnswer answer = Execute(SurveyCall());
  ASSERT_EQ(answer.shards.size(), 1u);
  EXPECT_EQ(answer.shards[0].leader, kMe);
}

TEST_F(ControlPartsTest, AnIdleFollowerMostlyReportsThatNothingHasChanged) {
  FoundCluster(3);
  replicas_.Find(kDirectoryGroup)
      ->Receive({{.from = kPeer, .to = kMe, .term = raft::Term(2), .body = raft::Heartbeat()}});
  RunFor(kBenchTick);
  OnControl([this] { load_.Start(); });
  RunFor(std::chrono::seconds(11));
  std::vector<bool> same;
  for (const raft::Call& call : transport_.calls) {
    same.push_back(DecodeNodeStats(call.body.view())->same);
  }
  EXPECT_EQ(same, (std::vector{false, true, true, true, true, false}));
}

TEST_F(ControlPartsTest, SizeMeasurementsThatWaitAreBounded) {
  int measured = 0;
  for (int i = 0; i < 100; ++i) sampler_.MeasureSizes({}, [&] { ++measured; });
  RunFor(kBenchTick);
  EXPECT_EQ(measured, LoadSampler::kMeasurementsMax);
}

TEST_F(ControlPartsTest, TheActiveVersionIsStoredAndAnUnsupportedOneIsFatal) {
  PutRow(ActiveVersion{.version = kNewestClusterVersion});
  OnControl([this] { versions_.Follow(); });
  RunFor(kBenchTick);
  EXPECT_EQ(storage_.data()->LoadIdentity().value()->cluster_version, kNewestClusterVersion);
  EXPECT_EQ(storage_.identity()->Get().data_version, kNewestClusterVersion);
  PutRow(ActiveVersion{.version = kNewestClusterVersion.Next()});
  OnControl([this] { versions_.Follow(); });
  EXPECT_EQ(ReasonOf(fatal_), Reason::kVersionMismatch);
}

TEST_F(ControlPartsTest, AnOldBinaryAndAnUnverifiedMoveMayNotJoin) {
  addresses_.ApplyRegistry(MembersUpTo(2), /*committed=*/true);
  OnControl([this] {
    versions_.Raise(kVerifiedPeersVersion, kVerifiedPeersVersion, [](const Status&) {});
  });
  RunFor(kBenchTick);
  for (const JoinCall& call :
       {JoinCall{.uuid = NodeUuid(9), .address = "new", .newest_version = kFirstClusterVersion},
        JoinCall{.uuid = NodeUuid(2), .address = "moved", .member = kPeer}}) {
    const Bytes response = CallByAddress(raft::PeerMethod::kJoin, EncodeJoinCall(call)).value();
    EXPECT_EQ(ReasonOf(DecodeAdmission(response.view())->status), Reason::kMembershipRefused);
  }
}

TEST_F(ControlPartsTest, AGreetingListsTheMembersAndAnUnknownMethodIsUnimplemented) {
  addresses_.ApplyRegistry(MembersUpTo(2), /*committed=*/true);
  const Bytes hello = CallByAddress(raft::PeerMethod::kHello, EncodeHello({})).value();
  EXPECT_EQ(DecodeHello(hello.view())->members.records.size(), 2u);
  EXPECT_EQ(ReasonOf(CallByAddress(raft::PeerMethod::kGossip, "").status()),
            Reason::kUnimplemented);
}

TEST_F(ControlPartsTest, TheProberReportsDeferredReplicasAtItsNextProbe) {
  addresses_.ApplyRegistry(MembersUpTo(1), /*committed=*/true);
  HealthMonitor health(15 * kBenchTick, NullLogger());
  DeferredGroups deferred;
  HealthProber prober(15 * kBenchTick, {.clock = &process_,
                                        .control = control_.get(),
                                        .transport = &peer_transport_,
                                        .health = &health,
                                        .identity = storage_.identity(),
                                        .lifecycle = &lifecycle_,
                                        .addresses = &addresses_,
                                        .gossip = &gossip_,
                                        .verifier = &verifier_,
                                        .versions = &versions_,
                                        .directory = &directory_,
                                        .replicas = &replicas_,
                                        .ticker = &ticker_,
                                        .deferred = &deferred,
                                        .recovery = storage_.recovery()});
  prober.Start();
  deferred.Add(GroupId(3), {});
  prober.OnTick();
  EXPECT_TRUE(health.Report().problems.empty());
  RunFor(LinkTable::kProbePeriod);
  prober.OnTick();
  EXPECT_EQ(health.Report().problems.size(), 1u);
}

TEST(MemberLinks, GossipVouchesForASilentPeerOnlyAtTheFirstVersion) {
  const std::vector<LinkStatus> links = {{.node = NodeId(2), .broken_for = std::chrono::seconds(9)},
                                         {.node = NodeId(3)}};
  const std::map<NodeId, std::string> members = {{NodeId(2), "node-2"}};
  const gossip::GossipView gossip{.members = {{.node = NodeId(2), .standing = {}}}};
  ASSERT_EQ(MemberLinks(links, members, kFirstClusterVersion, gossip).size(), 1u);
  EXPECT_TRUE(MemberLinks(links, members, kFirstClusterVersion, gossip)[0].direct());
  EXPECT_FALSE(MemberLinks(links, members, kVerifiedPeersVersion, gossip)[0].direct());
}

}  // namespace

}  // namespace flotilla
