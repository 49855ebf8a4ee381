// Runs `kvctl recover` in a NodeWorld.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "flotilla/internal/recovery.pb.h"
#include "tests/node/system/node_world.h"

namespace flotilla {

struct RecoveryOutcome {
  Status status;
  internal::RecoveryReport report;
  bool repeated = false;
};

// Asks node 0.
inline std::shared_ptr<std::optional<RecoveryOutcome>> BeginRecovery(NodeWorld& world,
                                                                     const std::vector<int>& dead,
                                                                     bool dry_run = false) {
  RecoverRequest request{.dry_run = dry_run};
  for (const int node : dead) request.dead_addresses.push_back(sim::SimCluster::AddressOf(node));
  auto outcome = std::make_shared<std::optional<RecoveryOutcome>>();
  world.node(0).Recover(std::move(request), world.loop().now() + std::chrono::seconds(30),
                        [outcome](const Status& status, const internal::RecoveryReport& report,
                                  bool repeated) { *outcome = {status, report, repeated}; });
  return outcome;
}

inline RecoveryOutcome Recover(NodeWorld& world, const std::vector<int>& dead,
                               bool dry_run = false) {
  const auto outcome = BeginRecovery(world, dead, dry_run);
  world.Await([&] { return outcome->has_value(); }, std::chrono::seconds(40));
  return outcome->value_or(RecoveryOutcome{Error(Reason::kInternal, "it did not end"), {}});
}

// The nodes are lost, and the recovery must succeed.
inline internal::RecoveryReport LoseAndRecover(NodeWorld& world, const std::vector<int>& dead) {
  for (const int node : dead) world.cluster().Abandon(node);
  world.network().HealAll();
  const RecoveryOutcome outcome = Recover(world, dead);
  EXPECT_EQ(outcome.status, absl::OkStatus());
  return outcome.report;
}

}  // namespace flotilla
