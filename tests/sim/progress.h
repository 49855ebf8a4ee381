// The progress scenario: busy clients on a cluster with default settings, under one condition.
//
// The usual scenario mixes many faults, and must accept any timeout. This one knows what is wrong
// at each moment, and fails if a client waits for longer than that explains. The seed chooses the
// condition; docs/testing.md lists the conditions and their bounds.
#pragma once

#include "tests/sim/simulation.h"

namespace flotilla::sim {

SimulationResult RunProgress(const SimulationOptions& options);

}  // namespace flotilla::sim
