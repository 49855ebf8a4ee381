// What more replicas are good for: nodes that take their time for each request answer more reads
// together, and the leader fewer of them.

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/logger.h"
#include "client/client.h"
#include "client/internal/dispatch/dispatcher.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::seconds;

constexpr int kOutstanding = 200;

// A node that takes so long for each request, one after the other.
class BusyGateway final : public Gateway {
 public:
  BusyGateway(Gateway* gateway, EventLoop* loop) : gateway_(gateway), loop_(loop) {}

  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) override {
    for (GatewayRequest& request : requests) {
      free_at_ = std::max(free_at_, loop_->now()) + microseconds(100);
      auto one = std::make_shared<std::vector<GatewayRequest>>();
      one->push_back(std::move(request));
      loop_->At(free_at_, kNoProcess, 0,
                [this, one, sink] { gateway_->Submit(std::move(*one), sink); });
    }
  }
  Timestamp Newest() const override { return gateway_->Newest(); }

 private:
  Gateway* const gateway_;
  EventLoop* const loop_;
  MonoTime free_at_{};
};

struct Answered {
  int reads = 0;
  int by_leader = 0;
};

class Capacity {
 public:
  explicit Capacity(int replicas) : cluster_(Options(replicas), &loop_, &network_) {
    for (int node = 0; node < replicas; ++node) cluster_.Start(node);
    Await([&] { return cluster_.node(0)->Ready(); });
    if (replicas > 3) {
      const AlterKeyspaceCall alter{.name = "default",
                                    .learners = static_cast<std::uint32_t>(replicas - 3)};
      cluster_.node(0)->ChangeDirectory(alter, loop_.now() + seconds(5), [](const auto&) {});
    }
    Await([&] {
      const auto image = cluster_.node(0)->DirectoryView();
      const ShardDescriptor* const shard = image->Find(kFirstDataGroup);
      return shard != nullptr &&
             shard->voters.size() + shard->learners.size() == static_cast<std::size_t>(replicas);
    });
    client::ClientOptions options;
    for (int node = 0; node < replicas; ++node) {
      options.endpoints.push_back(SimCluster::AddressOf(node));
    }
    client_ = std::make_unique<client::Client>(
        options,
        client::ClientWorld{
            .executor = &process_, .clock = &process_, .connector = &connector_, .seed = 1});
    client_->GetAsync("key", {}, [this](const StatusOr<client::GetResult>& got) {
      if (got.ok()) leader_ = got->origin.node;
    });
    Await([&] { return static_cast<bool>(leader_); });
  }
  ~Capacity() {
    client_->Shutdown();
    process_.Stop();
  }

  // In a virtual second, of eventual reads.
  Answered Read() {
    for (int i = 0; i < kOutstanding; ++i) Next();
    loop_.RunFor(seconds(1));
    answered_ = {};
    loop_.RunFor(seconds(1));
    return answered_;
  }

 private:
  SimCluster::Options Options(int nodes) {
    SimCluster::Options options;
    options.founders = nodes;
    options.logger = NullLogger();
    options.before_gateway = [this](Gateway* gateway) {
      return std::make_unique<BusyGateway>(gateway, &loop_);
    };
    return options;
  }
  template <class Condition>
  void Await(Condition condition) {
    const MonoTime end = loop_.now() + seconds(30);
    while (!condition() && loop_.now() < end) loop_.RunFor(std::chrono::milliseconds(10));
    EXPECT_TRUE(condition());
  }
  void Next() {
    client_->GetAsync("key", {.consistency = client::ReadConsistency::kEventual},
                      [this](const StatusOr<client::GetResult>& got) {
                        if (!got.ok()) return;
                        ++answered_.reads;
                        answered_.by_leader += got->origin.node == leader_ ? 1 : 0;
                        Next();
                      });
  }

  EventLoop loop_;
  SimNetwork network_{&loop_, Random(1)};
  SimCluster cluster_;
  SimProcess process_{&loop_, 100};
  SimConnector connector_{&network_, &process_,
                          [this](const std::string& address) { return cluster_.Find(address); }};
  std::unique_ptr<client::Client> client_;
  NodeId leader_;
  Answered answered_;
};

TEST(Capacity, OfEventualReadsGrowsWithTheReplicas) {
  const Answered alone = Capacity(1).Read();
  EXPECT_GT(alone.reads, 9'000);
  EXPECT_EQ(alone.by_leader, alone.reads);
  for (const int replicas : {3, 5}) {
    const Answered together = Capacity(replicas).Read();
    EXPECT_GT(together.reads, 0.8 * replicas * alone.reads);
    EXPECT_LT(together.by_leader, 1.2 * together.reads / replicas);
  }
}

}  // namespace
}  // namespace flotilla::sim
