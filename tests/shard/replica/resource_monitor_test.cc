#include "shard/replica/hosting/resource_monitor.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <vector>

#include "kv/format/command.h"
#include "shard/api/leases.h"
#include "shard/api/one_answer.h"
#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class ResourceMonitorTest : public ReplicaBench {
 protected:
  static constexpr std::uint64_t kReserveBytes = 1 << 30;

  Status Write(kv::WriteKind kind = kv::WriteKind::kPut) {
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = process_.Now() + std::chrono::seconds(2);
    requests[0].call =
        WriteCall{.command = Bytes(kv::EncodeCommand({.ops = {{.kind = kind, .key = "k"}}}))};
    std::optional<Status> status;
    router_.Submit(
        std::move(requests),
        std::make_shared<OneAnswer>([&](const GatewayAnswer& answer) { status = answer.status; }));
    EXPECT_TRUE(TickUntil([&] { return status.has_value(); }));
    return status.value_or(absl::OkStatus());
  }
  void Check() {
    OnControl([this] { monitor_.Check(); });
  }

  PeerTransport peer_transport_{&transport_, &process_};
  ResourceMonitor monitor_{{.data_directory = "/data",
                            .slow_disk_after = std::chrono::seconds(1),
                            .disk_reserve_bytes = kReserveBytes,
                            .write_buffer_bytes = 0},
                           {.clock = &process_,
                            .control = control_.get(),
                            .log = storage_.log(),
                            .data = storage_.data(),
                            .resources = storage_.resources(),
                            .directory = &directory_,
                            .identity = storage_.identity(),
                            .lifecycle = &lifecycle_,
                            .replicas = &replicas_,
                            .peers = &peer_transport_,
                            .logger = NullLogger(),
                            .gossip = [this] { return gossip_.View(); }}};
};

TEST_F(ResourceMonitorTest, ALeaderWithoutASuccessorRefusesWritesWhileSpaceIsLow) {
  FoundCluster();
  disk_->SetCapacity(kReserveBytes);
  Check();
  EXPECT_EQ(ReasonOf(Write()), Reason::kDiskFull);
  EXPECT_EQ(Write(kv::WriteKind::kDelete), absl::OkStatus());
  disk_->SetCapacity(2 * kReserveBytes);
  Check();
  EXPECT_EQ(Write(), absl::OkStatus());
}

TEST_F(ResourceMonitorTest, LeasesMayUseTheReserveAsSoonAsTheDirectoryNamesThem) {
  FoundCluster();
  disk_->SetCapacity(kReserveBytes);
  Check();
  ASSERT_EQ(ReasonOf(Write()), Reason::kDiskFull);
  KeyspaceDescriptor leases;
  leases.id = directory_.image()->Find(kFirstDataGroup)->keyspace;
  leases.name = kLeaseKeyspaceName;
  PutRow(leases);
  EXPECT_EQ(Write(), absl::OkStatus());
}

TEST_F(ResourceMonitorTest, MemtablesAboveTheLimitAreFlushed) {
  FoundCluster();
  ASSERT_EQ(Write(), absl::OkStatus());
  const kv::Store& store = replicas_.Find(kFirstDataGroup)->store();
  ASSERT_LT(store.durable(), store.applied());
  EXPECT_TRUE(TickUntil([&] {
    Check();
    return store.durable() == store.applied();
  }));
}

}  // namespace

}  // namespace flotilla
