// The options --lease and --fence, which several writing commands share.
//
// An empty value usually comes from an unset shell variable. It is refused, because the write would
// otherwise be made without its guard.
#pragma once

#include <CLI/CLI.hpp>
#include <cstdint>
#include <optional>

#include "client/fence.h"

namespace flotilla::kvctl {

// `lease_id` and `fence` must outlive `command`.
void AddLeaseOption(CLI::App& command, std::uint64_t& lease_id);
void AddFenceOption(CLI::App& command, std::optional<client::Fence>& fence);

}  // namespace flotilla::kvctl
