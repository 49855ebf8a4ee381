// The disaster scenario: one run in which some nodes, usually a majority, are lost for good.
//
//   1. The ledger is written under all faults, while shards are split, merged and moved.
//   2. The victims may run ahead of the survivors behind a partition. Then they are gone.
//   3. An operator repeats the recovery, which faults and crashes interrupt, until it succeeds.
//   4. The ledger must have lost nothing that the report does not name.
//   5. New nodes join. Under all faults again, histories must be linearizable and serializable.
//   6. The victims return with their disks, and must stop without having changed anything.
#pragma once

#include "tests/sim/simulation.h"

namespace flotilla::sim {

SimulationResult RunDisaster(const SimulationOptions& options);

}  // namespace flotilla::sim
