// Long scans give way to other work: the simulator holds their pages back as a busy node does.

#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <optional>

#include "tests/node/system/transacting.h"

namespace flotilla {
namespace {

TEST_F(Transacting, APacedPageGivesWayUntilHalfOfTheTimeIsUsed) {
  MakeTwoShards();
  PutPlain("a", "1");
  for (int node = 0; node < 2; ++node) {  // one of them forwards it
    const Txn txn = Begin(node, TxnOptions{.read_only = true, .timeout = std::chrono::seconds(20)});
    const auto held_back = [&](bool paced) {
      const MonoTime began = world_.loop().now();
      auto slot = std::make_shared<std::optional<StatusOr<kv::ScanPage>>>();
      txn->Scan({.keyspace = keyspace_, .start = "a", .end = "b", .paced = paced}, Soon(),
                [slot](StatusOr<kv::ScanPage> page) { *slot = std::move(page); });
      EXPECT_EQ(Wait(slot)->rows.size(), 1u);
      return world_.loop().now() - began > std::chrono::milliseconds(200);
    };
    EXPECT_FALSE(held_back(/*paced=*/false));
    EXPECT_TRUE(held_back(/*paced=*/true));
    world_.RunFor(std::chrono::seconds(10));
    EXPECT_FALSE(held_back(/*paced=*/true));
  }
}

}  // namespace
}  // namespace flotilla
