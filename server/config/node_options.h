// The sizes and options of a node that follow from its configuration and its host.
#pragma once

#include <cstddef>
#include <cstdint>

#include "server/config/config.h"
#include "server/host/host_limits.h"

namespace flotilla {

// The host's limits, lowered to --memory.
HostLimits LimitsFor(const Config& config);
std::uint32_t ThreadsFor(const Config& config, const HostLimits& host);
// The strands for each class of etcd calls, and for watches. No class can occupy all threads.
std::size_t LanesFor(std::uint32_t threads);
NodeOptions ToNodeOptions(const Config& config, const HostLimits& host, std::uint32_t threads);

}  // namespace flotilla
