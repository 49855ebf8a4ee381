// Revocations on whole nodes, each with the AccessControl of kvd, under partitions and crashes.

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <memory>
#include <string>
#include <vector>

#include "server/auth/access_control.h"
#include "tests/node/auth/policies.h"
#include "tests/node/system/node_world.h"

namespace flotilla::auth {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr int kNodes = 3;
constexpr Duration kRevocationBound = seconds(1);

// What kvd adds to a node, and one stream that stays open for as long as the process lives.
struct FrontEnd {
  FrontEnd(Node* node, sim::SimProcess* process)
      : audit(process, [](const std::string&, bool) {}),
        control({.tls = true, .staleness_max = kRevocationBound},
                {.executor = process,
                 .clock = process,
                 .audit = &audit,
                 .directory = std::bind_front(&Node::DirectoryView, node),
                 .refresh = std::bind_front(&Node::RefreshDirectory, node)}) {
    control.Start();
  }
  std::shared_ptr<Caller> NewCaller() {
    return control.Identify({.tls = true, .common_name = "alice"}, "KV.Get");
  }

  AuditLog audit;
  AccessControl control;
  const std::shared_ptr<Caller> stream = NewCaller();
};

std::string KeyOfGrant(std::size_t number) { return fmt::format("{:06}", number); }

Status Read(const Caller& caller, std::size_t grant) {
  const Permit permit = caller.permit();
  RETURN_IF_ERROR(permit.CheckCurrent());
  return permit.CheckKey(Permission::kRead, "default", KeyOfGrant(grant));
}

// Gives alice grant `number`, and revokes all earlier ones. It is safe to repeat.
ChangeAccessCall MoveToGrant(std::size_t number) {
  const auto change = [key = KeyOfGrant(number)](Policy& policy) {
    if (policy.roles_size() > 0 && policy.roles(0).name() >= key) return absl::OkStatus();
    if (policy.users().empty()) PutUser(policy, "alice");
    if (policy.roles_size() > 0) {
      RETURN_IF_ERROR(DeleteRole(policy, std::string(policy.roles(0).name())));
    }
    policy.set_enabled(true);
    PutRole(policy, key, {GrantOf(kReadGrant, "default", key)});
    return AddUserRole(policy, **EditUser(policy, "alice"), key);
  };
  return {[change](const DirectoryImage& image) { return EditPolicy(image, change, {"key"}); }};
}

class Revocation : public ::testing::Test {
 protected:
  Revocation() {
    for (int node = 0; node < kNodes; ++node) Start(node);
  }
  // The nodes hold callbacks into the front ends and into this fixture.
  ~Revocation() override { world_.cluster().CrashAll(); }

  FrontEnd& front(int node) { return *fronts_[static_cast<std::size_t>(node)]; }
  void Start(int node) {
    ASSERT_TRUE(world_.cluster().Start(node)) << world_.cluster().failure();
    auto& front = fronts_[static_cast<std::size_t>(node)];
    if (front) return;
    front = std::make_unique<FrontEnd>(&world_.node(node), world_.cluster().process(node));
  }
  void Crash(int node) {
    world_.cluster().Crash(node);
    fronts_[static_cast<std::size_t>(node)] = nullptr;
    if (changing_at_ == node) changing_at_ = -1;
  }
  void Heal() {
    world_.network().HealAll();
    for (int node = 0; node < kNodes; ++node) Start(node);
  }

  void BeginChange(int node) {
    if (changing_at_ >= 0 || !world_.cluster().running(node)) return;
    changing_at_ = node;
    world_.node(node).ChangeDirectory(MoveToGrant(acknowledged_.size()),
                                      world_.cluster().process(node)->Now() + seconds(3),
                                      [this](const DirectoryAnswer& answer) {
                                        changing_at_ = -1;
                                        if (answer.status.ok()) {
                                          acknowledged_.push_back(world_.loop().now());
                                        }
                                      });
  }
  void Change(int node) {
    const std::size_t before = acknowledged_.size();
    ASSERT_TRUE(world_.Await([&] {
      if (acknowledged_.size() == before) BeginChange(node);
      return acknowledged_.size() > before;
    }));
  }

  // No running node may allow a grant whose revocation was acknowledged more than the bound ago.
  void Check() {
    const MonoTime long_ago = world_.loop().now() - kRevocationBound;
    for (int node = 0; node < kNodes; ++node) {
      if (!world_.cluster().running(node)) continue;
      for (const auto& caller : {front(node).NewCaller(), front(node).stream}) {
        const Status current = caller->permit().CheckCurrent();
        if (ReasonOf(current) == Reason::kNoQuorum) ++stale_;
        if (!current.ok()) continue;
        ++served_;
        const Permit permit = caller->permit();
        const KeySet& readable = permit.rights().Keys("default", Permission::kRead);
        for (std::size_t next = 1; next < acknowledged_.size(); ++next) {
          ASSERT_FALSE(acknowledged_[next] < long_ago && readable.Contains(KeyOfGrant(next - 1)))
              << "node " << node << " allows grant " << next - 1 << " to a "
              << (caller == front(node).stream ? "stream" : "new call") << ", "
              << InSeconds(world_.loop().now() - acknowledged_[next]) << " s after its revocation";
        }
      }
    }
  }
  void RunAndCheck(Duration time, Random* workload = nullptr) {
    const MonoTime end = world_.loop().now() + time;
    while (world_.loop().now() < end && !HasFatalFailure()) {
      if (workload != nullptr && workload->Chance(0.2)) {
        BeginChange(static_cast<int>(workload->Below(kNodes)));
      }
      world_.RunFor(milliseconds(20));
      Check();
    }
  }
  bool AllServeTheLastGrant() {
    return world_.Await([this] {
      return std::ranges::all_of(fronts_, [this](const auto& one) {
        return Read(*one->stream, acknowledged_.size() - 1).ok();
      });
    });
  }

  NodeWorld world_;
  std::array<std::unique_ptr<FrontEnd>, kNodes> fronts_;
  // When each grant, and with it the revocation of the one before, was acknowledged.
  std::vector<MonoTime> acknowledged_;
  // The node that has a change in flight, or -1.
  int changing_at_ = -1;
  int served_ = 0;
  int stale_ = 0;
};

TEST_F(Revocation, ReachesOpenStreams) {
  Change(0);
  ASSERT_TRUE(AllServeTheLastGrant());
  int losses = 0;
  for (const auto& one : fronts_) one->stream->Monitor(nullptr, [&](const Permit&) { ++losses; });
  Change(0);
  RunAndCheck(kRevocationBound + milliseconds(40));
  EXPECT_EQ(losses, kNodes);
}

TEST_F(Revocation, ALeaderThatIsCutOffStopsServing) {
  Change(0);
  ASSERT_TRUE(AllServeTheLastGrant());
  const int leader = world_.AwaitLeader(-1, kDirectoryGroup);
  world_.CutOff(leader);
  Change(world_.AwaitLeader(leader, kDirectoryGroup));
  RunAndCheck(seconds(2));
  EXPECT_EQ(ReasonOf(Read(*front(leader).stream, 0)), Reason::kNoQuorum);
  Heal();
  EXPECT_TRUE(AllServeTheLastGrant());
}

// The node has applied the change that turns authentication on, but has not stored that it did.
TEST_F(Revocation, APowerCutDoesNotTurnAuthenticationOff) {
  const int leader = world_.AwaitLeader(-1, kDirectoryGroup);
  const int node = (leader + 1) % kNodes;
  world_.RunFor(seconds(2));
  world_.node(node).TriggerSnapshot(kDirectoryGroup, NodeId(), world_.loop().now() + seconds(5),
                                    [](const auto&) {});
  world_.RunFor(seconds(2));
  BeginChange(leader);
  ASSERT_TRUE(world_.Await([&] { return front(node).control.policy()->enabled(); }));
  Crash(node);
  world_.CutOff(node);
  Start(node);
  ASSERT_FALSE(world_.node(node).DirectoryView()->shards().empty());
  world_.RunFor(seconds(2));
  ASSERT_FALSE(front(node).control.policy()->enabled()) << "the power cut lost nothing";
  EXPECT_EQ(ReasonOf(Read(*front(node).NewCaller(), 1)), Reason::kNotReady);
  Heal();
  EXPECT_TRUE(AllServeTheLastGrant());
}

class RevocationUnderFaults : public Revocation, public ::testing::WithParamInterface<int> {
 protected:
  void Strike(Random& random) {
    const int node = static_cast<int>(random.Below(kNodes));
    const int other = (node + 1) % kNodes;
    switch (random.Below(6)) {
      case 0:
        return world_.CutOff(node);
      case 1:
        return world_.CutOff(world_.Leader(-1, kDirectoryGroup).value_or(node));
      case 2:
        return world_.Part(node, other);
      case 3:
        return world_.network().Cut(NodeWorld::IdOf(node), NodeWorld::IdOf(other));
      case 4:
        return Crash(node);
      default:
        Crash(node);
        world_.CutOff(node);
        return Start(node);
    }
  }
};

TEST_P(RevocationUnderFaults, TakesEffectWithinASecond) {
  Random random(static_cast<std::uint64_t>(GetParam()));
  world_.network().SetWeather({.loss = 0.01, .duplication = 0.01, .late = 0.02});
  Change(0);
  ASSERT_TRUE(AllServeTheLastGrant());
  for (int round = 0; round < 12 && !HasFatalFailure(); ++round) {
    Strike(random);
    RunAndCheck(milliseconds(random.Between(500, 8000)), &random);
    Heal();
    RunAndCheck(milliseconds(random.Between(0, 2000)), &random);
  }
  if (HasFatalFailure()) return;
  Change(0);
  EXPECT_TRUE(AllServeTheLastGrant());
  EXPECT_GT(acknowledged_.size(), 20u);
  EXPECT_GT(stale_, 0);
  EXPECT_GT(served_, stale_);
}

INSTANTIATE_TEST_SUITE_P(Seeds, RevocationUnderFaults, ::testing::Range(1, 9));

}  // namespace
}  // namespace flotilla::auth
