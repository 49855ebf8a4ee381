// Where the members are: by the registry, by what they say of themselves, and by what people say.

#include <gtest/gtest.h>
#include <rocksdb/file_system.h>

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "shard/bootstrap/formation_codec.h"
#include "tests/node/system/members.h"

namespace flotilla {
namespace {

using std::chrono::seconds;

// As the registry has it.
std::map<NodeId, std::string> Addresses(NodeWorld& world, int asked) {
  std::optional<std::map<NodeId, std::string>> addresses;
  world.node(asked).ListMembers(world.loop().now() + seconds(5),
                                [&](const StatusOr<std::vector<MemberInfo>>& members) {
                                  addresses.emplace();
                                  if (!members.ok()) return;
                                  for (const MemberInfo& one : *members) {
                                    (*addresses)[one.node] = one.address;
                                  }
                                });
  EXPECT_TRUE(world.Await([&] { return addresses.has_value(); }));
  return addresses.value_or(std::map<NodeId, std::string>());
}

// By path; no contents: a directory.
using Files = std::map<std::string, std::optional<std::string>>;

// What is in the directory, which is empty then.
void TakeFiles(sim::SimFileSystem& disk, const std::string& directory, Files& files) {
  std::vector<std::string> names;
  ASSERT_TRUE(disk.GetChildren(directory, {}, &names, nullptr).ok());
  for (const std::string& name : names) {
    const std::string path = directory + "/" + name;
    std::optional<std::string>& contents = files[path];
    bool is_directory = false;
    ASSERT_TRUE(disk.IsDirectory(path, {}, &is_directory, nullptr).ok());
    if (is_directory) {
      TakeFiles(disk, path, files);
      ASSERT_TRUE(disk.DeleteDir(path, {}, nullptr).ok());
    } else {
      ASSERT_TRUE(rocksdb::ReadFileToString(&disk, path, &contents.emplace()).ok());
      ASSERT_TRUE(disk.DeleteFile(path, {}, nullptr).ok());
    }
  }
}

void PutFiles(sim::SimFileSystem& disk, const Files& files) {
  for (const auto& [path, contents] : files) {
    const rocksdb::IOStatus put = contents ? rocksdb::WriteStringToFile(&disk, *contents, path)
                                           : disk.CreateDir(path, {}, nullptr);
    ASSERT_TRUE(put.ok()) << put.ToString();
  }
}

// Each is where the other was, by the registry.
TEST(Addresses, TwoCanExchangeTheirAddresses) {
  Cluster cluster(3);
  NodeWorld& world = cluster.world;
  const int stays = world.AwaitLeader(-1, kDirectoryGroup);
  const std::vector<int> moved = {(stays + 1) % 3, (stays + 2) % 3};
  const std::vector<NodeId> before = {world.IdentityOf(moved[0]), world.IdentityOf(moved[1])};
  std::vector<Files> files(2);
  for (std::size_t i = 0; i < 2; ++i) {
    world.cluster().Kill(moved[i]);
    TakeFiles(world.cluster().disk(moved[i]), "/data", files[i]);
  }
  for (std::size_t i = 0; i < 2; ++i) {
    PutFiles(world.cluster().disk(moved[i]), files[1 - i]);
    ASSERT_TRUE(world.cluster().Start(moved[i])) << world.cluster().failure();
  }
  ASSERT_TRUE(world.Await([&] { return world.AllReady(); }));
  world.RunFor(seconds(15));
  const std::map<NodeId, std::string> now = Addresses(world, stays);
  EXPECT_EQ(now.at(before[0]), sim::SimCluster::AddressOf(moved[1]));
  EXPECT_EQ(now.at(before[1]), sim::SimCluster::AddressOf(moved[0]));
}

StatusOr<Hello> Greet(NodeWorld& world, int node) {
  std::optional<StatusOr<Hello>> hello;
  world.network()
      .FindTransport(sim::SimCluster::AddressOf(0))
      ->CallAddress(
          sim::SimCluster::AddressOf(node), static_cast<std::uint32_t>(raft::PeerMethod::kHello),
          Bytes(EncodeHello({})), seconds(5), [&](const StatusOr<Bytes>& given) {
            hello = given.ok() ? DecodeHello(given->view()) : StatusOr<Hello>(given.status());
          });
  EXPECT_TRUE(world.Await([&] { return hello.has_value(); }));
  return *hello;
}

// Its configuration is another node's, which is where it says.
TEST(Addresses, NobodyTakesThatOfAMemberThatIsThere) {
  Cluster cluster(3);
  NodeWorld& world = cluster.world;
  const std::map<NodeId, std::string> before = Addresses(world, 0);
  const StatusOr<Hello> mistaken = Greet(world, 1);
  ASSERT_TRUE(mistaken.ok());
  const JoinCall call{.uuid = mistaken->uuid,
                      .address = sim::SimCluster::AddressOf(2),
                      .member = world.IdentityOf(1)};
  std::optional<StatusOr<Admission>> admission;
  world.network()
      .FindTransport(sim::SimCluster::AddressOf(1))
      ->CallAddress(sim::SimCluster::AddressOf(0),
                    static_cast<std::uint32_t>(raft::PeerMethod::kJoin),
                    Bytes(EncodeJoinCall(call)), seconds(5), [&](const StatusOr<Bytes>& given) {
                      admission = given.ok() ? DecodeAdmission(given->view())
                                             : StatusOr<Admission>(given.status());
                    });
  ASSERT_TRUE(world.Await([&] { return admission.has_value(); }));
  ASSERT_TRUE(admission->ok()) << admission->status();
  EXPECT_EQ(ReasonOf((*admission)->status), Reason::kMembershipRefused) << (*admission)->status;
  EXPECT_EQ(Addresses(world, 0), before);
}

// Somebody who says at `address` that it is `who`.
class Somebody {
 public:
  Somebody(NodeWorld& world, const std::string& address, const Hello& who)
      : loop_(&world.loop()),
        process_(&world.loop(), kProcess),
        transport_(&world.network(), &process_, address) {
    transport_.SetAddressCallHandler(
        [who](std::uint32_t, const Bytes&, UniqueFunction<void(StatusOr<Bytes>)> reply) {
          reply(Bytes(EncodeHello(who)));
        });
  }
  ~Somebody() {
    process_.Stop();
    loop_->Purge(kProcess);
  }

 private:
  static constexpr sim::ProcessId kProcess = 100;

  sim::EventLoop* const loop_;
  sim::SimProcess process_;
  sim::SimTransport transport_;
};

StatusOr<NodeId> AddNode(NodeWorld& world, const std::string& address) {
  std::optional<StatusOr<NodeId>> added;
  world.node(0).AddReplica(GroupId(), address, /*promote=*/false, world.loop().now() + seconds(5),
                           [&](const StatusOr<NodeId>& given) { added = given; });
  EXPECT_TRUE(world.Await([&] { return added.has_value(); }));
  return added.value_or(StatusOr<NodeId>(NodeId()));
}

TEST(Addresses, AMemberOfAnotherClusterIsNotAdded) {
  Cluster cluster(3);
  const std::map<NodeId, std::string> before = Addresses(cluster.world, 0);
  const Hello stranger{.uuid = NodeUuid(5),
                       .address = "elsewhere:1",
                       .cluster = ClusterId(8),
                       .founding = {},
                       .heard_of = {}};
  const Somebody somebody(cluster.world, "elsewhere:1", stranger);
  const StatusOr<NodeId> added = AddNode(cluster.world, "elsewhere:1");
  EXPECT_EQ(ReasonOf(added.status()), Reason::kWrongCluster) << added.status();
  EXPECT_EQ(Addresses(cluster.world, 0), before);
}

// One machine has many names, not all of which the others can use.
TEST(Addresses, AMemberThatIsAddedOnceMoreStaysWhereItIs) {
  Cluster cluster(3);
  NodeWorld& world = cluster.world;
  const std::map<NodeId, std::string> before = Addresses(world, 0);
  const StatusOr<Hello> hello = Greet(world, 1);
  ASSERT_TRUE(hello.ok()) << hello.status();
  const Somebody same(world, "localhost:1", *hello);
  const StatusOr<NodeId> added = AddNode(world, "localhost:1");
  ASSERT_TRUE(added.ok()) << added.status();
  EXPECT_EQ(*added, world.IdentityOf(1));
  EXPECT_EQ(Addresses(world, 0), before);
}

}  // namespace
}  // namespace flotilla
