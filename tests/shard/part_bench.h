// Fixtures for the parts of a node, in virtual time and on a simulated disk. Nothing happens by
// itself: there is no Node, no peer and no timer, and a test constructs the part that it examines.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "base/logger.h"
#include "kv/engine/inline_env.h"
#include "kv/format/key_codec.h"
#include "node/node_storage.h"
#include "raft/snapshot_transfer.h"
#include "shard/admin/admin.h"
#include "shard/directory/editor.h"
#include "shard/peers/address_book.h"
#include "shard/peers/bootstrapper.h"
#include "shard/peers/gossip_service.h"
#include "shard/replica/hosting/oracle_host.h"
#include "shard/replica/hosting/replica_opener.h"
#include "shard/replica/hosting/replica_ticker.h"
#include "shard/routing/request_router.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/world/sim_file_system.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla {

// An opened data directory of a node that is not a member yet.
class StorageBench : public testing::Test {
 protected:
  static constexpr NodeId kMe{1};
  static constexpr NodeId kPeer{2};

  class RecordingTransport final : public raft::IdleTransport {
   public:
    void SetPeers(const std::vector<raft::PeerAddress>& all) override { peers = all; }
    void Send(std::vector<raft::PeerMessage> messages) override {
      for (raft::PeerMessage& one : messages) {
        if (auto* call = std::get_if<raft::Call>(&one.payload)) calls.push_back(std::move(*call));
      }
    }
    std::vector<raft::PeerAddress> peers;
    std::vector<raft::Call> calls;
  };

  StorageBench() {
    lifecycle_.Start([this](const Status& status) { fatal_ = status; });
    recovered_ = storage_.Open(random_).value();
  }
  void TearDown() override { process_.Stop(); }

  static NodeOptions SmallOptions() {
    NodeOptions options;
    options.data_directory = "/data";
    options.log.segment_bytes = 64 << 10;
    options.store.inline_background_work = true;
    return options;
  }
  // The members 1 to `count`, at "node-1" and so on, with their ids as uuids.
  static Members MembersUpTo(std::uint64_t count) {
    Members members;
    members.next_node = NodeId(count + 1);
    for (std::uint64_t id = 1; id <= count; ++id) {
      members.records.push_back(
          {.node = NodeId(id), .uuid = NodeUuid(id), .address = "node-" + std::to_string(id)});
    }
    return members;
  }
  void BecomeMember() {
    Identity identity = storage_.identity()->Get();
    identity.cluster = ClusterId(7);
    identity.node = kMe;
    storage_.identity()->Set(identity);
    lifecycle_.set_state(NodeState::kServing);
  }
  // Changes this node's copy of the directory alone.
  void PutRow(const DirectoryRow& row) {
    directory_.OnRows({{.key = RowKey(row), .value = EncodeRow(row)}},
                      Timestamp(directory_.image()->version().value() + 1));
  }
  void RunFor(Duration time) { loop_.RunFor(time); }
  void OnControl(Closure closure) {
    control_->Post(std::move(closure));
    RunFor(std::chrono::milliseconds(1));
  }
  Bootstrapper::World BootstrapperWorld() {
    return {.clock = &process_,
            .control = control_.get(),
            .disk = storage_.disk(),
            .transport = &transport_,
            .log = storage_.log(),
            .data = storage_.data(),
            .identity = storage_.identity(),
            .lifecycle = &lifecycle_,
            .logger = NullLogger(),
            .note_founded = nullptr,
            .open_group = nullptr,
            .on_member = nullptr};
  }

  sim::EventLoop loop_;
  sim::SimProcess process_{&loop_, 1};
  const std::shared_ptr<sim::SimFileSystem> disk_ = std::make_shared<sim::SimFileSystem>();
  kv::InlineEnv env_{disk_, &process_};
  RecordingTransport transport_;
  const NodeOptions options_ = SmallOptions();
  const World world_{.executor = &process_,
                     .clock = &process_,
                     .transport = &transport_,
                     .env = &env_,
                     .logger = NullLogger(),
                     .inline_background_work = true,
                     .backup = {}};
  Random random_{1};
  Status fatal_;
  NodeLifecycle lifecycle_{NullLogger()};
  const std::unique_ptr<Strand> control_ = process_.NewStrand("control");
  std::function<void()> on_directory_change_ = [] {};
  Directory directory_{{.on_change = [this] { on_directory_change_(); },
                        .on_damage = [](const Status& status) { ADD_FAILURE() << status; }}};
  NodeStorage storage_{options_, world_, &lifecycle_};
  NodeStorage::Recovered recovered_;
  bool peers_are_needed_ = false;
  AddressBook addresses_{{.clock = &process_,
                          .identity = storage_.identity(),
                          .directory = &directory_,
                          .needed = [this](NodeId) { return peers_are_needed_; }}};
  raft::PeerCalls calls_{&transport_, &process_, control_.get()};
  GossipService gossip_{{.executor = &process_,
                         .clock = &process_,
                         .calls = &calls_,
                         .logger = NullLogger(),
                         .has_left = [] { return false; },
                         .on_liveness_change = [] {}}};
};

// A member that can open replicas and edit its directory.
class ReplicaBench : public StorageBench, private ReplicaHost {
 protected:
  static constexpr Duration kBenchTick = std::chrono::milliseconds(10);

  ReplicaBench() {
    BecomeMember();
    calls_.SetSelf(kMe);
    router_.SetSelf(kMe);
    admin_.SetSelf(kMe);
    on_directory_change_ = [this] {
      oracle_.OnDirectoryChange();
      control_->Post([this] { editor_.OnChange(); });
    };
  }
  void TearDown() override {
    process_.Stop();
    calls_.Stop();
    router_.Stop();
    oracle_.client().Stop();
    for (const auto& replica : replicas_.All()) replica->group().Abandon();
    for (const auto& replica : replicas_.AllRetired()) replica->group().Abandon();
  }

  // Opens the directory's group and the first data group with `voters` voters. If this node is the
  // only one, it waits until it leads both.
  void FoundCluster(std::uint64_t voters = 1) {
    const Founding founding{.cluster = ClusterId(7), .members = MembersUpTo(voters)};
    addresses_.ApplyRegistry(founding.members, /*committed=*/true);
    for (const FoundedGroup& group : FoundedGroups(founding)) {
      ASSERT_TRUE(storage_.log()->Append(FirstLogWrite(group), [](const Status&) {}).ok());
      RunFor(kBenchTick);
      ASSERT_EQ(opener_.Open(group.group, AsRecovered(group)), absl::OkStatus());
    }
    if (voters > 1) return;
    ASSERT_TRUE(TickUntil([this] {
      return replicas_.Find(kFirstDataGroup)->serving_leader() &&
             replicas_.Find(kDirectoryGroup)->serving_leader();
    }));
  }
  // Ticks all replicas until the condition holds, for at most five seconds.
  bool TickUntil(const std::function<bool()>& condition) {
    for (int i = 0; i < 500 && !condition(); ++i) {
      for (const auto& replica : replicas_.All()) replica->Tick();
      RunFor(kBenchTick);
    }
    return condition();
  }
  // The only shard of a keyspace of its own, with this node as its voter.
  static ShardDescriptor ShardOf(GroupId group, Epoch epoch) {
    ShardDescriptor shard;
    shard.group = group;
    shard.keyspace = kv::KeyspaceId(static_cast<std::uint32_t>(group.value()));
    shard.start = kv::KeyspaceStart(shard.keyspace);
    shard.end = kv::KeyspaceEnd(shard.keyspace);
    shard.epoch = epoch;
    shard.voters = {kMe};
    return shard;
  }

  Status room_;  // what the opener is told about the room for another replica
  std::vector<bool> housekeeping_rounds_;
  int ticks_ = 0;
  OracleHost oracle_{{.clock = &process_,
                      .control = control_.get(),
                      .calls = &calls_,
                      .directory = &directory_,
                      .replicas = &replicas_,
                      .logger = NullLogger(),
                      .self = [] { return kMe; }}};
  raft::SnapshotTransfer snapshots_{{},
                                    disk_.get(),
                                    &process_,
                                    &calls_,
                                    process_.NewBlockingStrand("snapshots"),
                                    [this](GroupId id) { return storage_.data()->incoming(id); },
                                    NullLogger()};
  ReplicaRegistry replicas_;
  RequestRouter router_{{},
                        &process_,
                        control_.get(),
                        &calls_,
                        &directory_,
                        &replicas_,
                        [](MonoTime, UniqueFunction<void(Status)> done) { done(Status()); },
                        &oracle_.client()};
  Admin admin_{&process_,
               control_.get(),
               &calls_,
               &transport_,
               [this](GroupId group) { return replicas_.Find(group); },
               {.strays = [](GroupId) { return false; },
                .member = [](GroupId) { return NodeId(); },
                .note_leader = [](GroupId, NodeId) {}},
               [this](NodeId node) { return addresses_.AddressOf(node); }};
  TaskScope scope_{control_.get()};
  DirectoryEditor editor_{&directory_, &router_, &process_, &scope_, ClientId(1)};
  ReplicaOpener opener_{OpenerOptions(), OpenerWorld()};
  // It runs only if a test starts it.
  ReplicaTicker ticker_{{.tick = kBenchTick, .election_timeout = 15 * kBenchTick},
                        {.clock = &process_,
                         .control = control_.get(),
                         .lifecycle = &lifecycle_,
                         .directory = &directory_,
                         .replicas = &replicas_,
                         .on_tick = [this] { ++ticks_; },
                         .housekeep = [this](bool full) { housekeeping_rounds_.push_back(full); },
                         .check_resources = [] {}}};

 private:
  ReplicaOpener::Options OpenerOptions() {
    ReplicaOpener::Options options;
    options.store = options_.store;
    options.group.tick = kBenchTick;
    options.check_room = [this](std::size_t, std::size_t) { return room_; };
    return options;
  }
  ReplicaOpener::World OpenerWorld() {
    ReplicaOpener::World world;
    world.replica.executor = world.replica.group.executor = &process_;
    world.replica.clock = world.replica.group.clock = &process_;
    world.replica.logger = world.replica.group.logger = NullLogger();
    world.replica.host = this;
    world.replica.timestamps = &oracle_.client();
    world.replica.group.log = storage_.log();
    world.replica.group.transport = &transport_;
    world.replica.group.catch_up = storage_.catch_up();
    world.replica.group.snapshots = &snapshots_;
    world.data = storage_.data();
    world.monitor = storage_.monitor();
    world.resources = storage_.resources();
    world.identity = storage_.identity();
    world.lifecycle = &lifecycle_;
    world.replicas = &replicas_;
    world.directory = &directory_;
    world.on_open = [this](const std::shared_ptr<Replica>& replica) { replicas_.Add(replica); };
    return world;
  }

  void OnMisrouted(GroupId group, NodeId leader, std::vector<Ticket> tickets) override {
    router_.OnMisrouted(group, leader, std::move(tickets));
  }
  void OnLeader(GroupId group, NodeId leader, bool self) override {
    router_.OnLeader(group, leader);
    if (group == kDirectoryGroup) oracle_.OnDirectoryLeader(leader, self);
  }
  void OnAwake(GroupId) override {}
  void OnMembers(GroupId, const raft::Configuration&, bool) override {}
  void OnReplicaFatal(GroupId, const Status& status) override { ADD_FAILURE() << status; }
  Status OnLost(GroupId, const std::vector<raft::Entry>&) override { return absl::OkStatus(); }
  void OnObstacle(GroupId, const kv::Obstacle&) override {}
  void OnLockWait() override {}
};

}  // namespace flotilla
