#include "shard/txn/txn_host.h"

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <vector>

#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class TxnHostTest : public ReplicaBench {
 protected:
  const LocalClient client_{
      {.clock = &process_,
       .gateway = &router_,
       .directory = &directory_,
       .timestamp = std::bind_front(&RequestRouter::FreshTimestamp, &router_)}};
  TxnHost host_{{.open_max = 1, .probe_timeout = std::chrono::milliseconds(300)},
                {.executor = &process_,
                 .clock = &process_,
                 .store_clock = &process_,
                 .control = control_.get(),
                 .calls = &calls_,
                 .router = &router_,
                 .client = &client_,
                 .replicas = &replicas_,
                 .gossip = [] { return std::make_shared<const gossip::GossipView>(); }}};
};

TEST_F(TxnHostTest, AnOpenTransactionCountsAgainstTheLimitButDoesNotDelayAStop) {
  FoundCluster();
  std::vector<StatusOr<std::shared_ptr<Transaction>>> begun;
  for (std::size_t count = 1; count <= 2; ++count) {
    host_.registry().Begin(
        {}, process_.Now() + std::chrono::seconds(5),
        [&](StatusOr<std::shared_ptr<Transaction>> txn) { begun.push_back(std::move(txn)); });
    ASSERT_TRUE(TickUntil([&] { return begun.size() == count; }));
  }
  EXPECT_EQ(begun[0].status(), absl::OkStatus());
  EXPECT_EQ(ReasonOf(begun[1].status()), Reason::kOverloaded);
  bool drained = false;
  host_.AwaitCommits(kBenchTick, MonoTime::max(), MonoTime::max(), [&] { drained = true; });
  EXPECT_TRUE(drained);
}

}  // namespace

}  // namespace flotilla
