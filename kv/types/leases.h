// What the state machine knows of leases: which of its keys a command has attached to them, and
// which of them have ended. node/lease/README.md has the whole protocol.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace flotilla::kv {

// A put may rely on a registration for this long, in replicated time.
inline constexpr std::uint64_t kRegistrationValidMs = 4'000;
// The keys that commands may attach to one lease in one group.
inline constexpr std::size_t kLeasedKeysPerGroupMax = 16'384;

// Why the guards of a write have refused it. The number takes the place of that of the operation
// whose condition failed.
enum class GuardFailure : std::uint32_t {
  // The write needs a newer registration. A session does not record this.
  kRegistrationStale = 0xfffffffc,
  kLeaseFull,
  kLeaseNotFound,
  kLockLost,
};

// Lists the keys that commands have attached to a lease. It does not wait for intents.
struct LeasedKeysRequest {
  std::uint64_t lease = 0;
  // Encoded bounds. The group that holds `start` serves the page.
  std::string start = {};
  std::string end = {};
};

struct LeasedKeysPage {
  // Encoded, and in order.
  std::vector<std::string> keys = {};
  // The start of the next page. After the last page it is the request's end.
  std::string resume = {};
};

}  // namespace flotilla::kv
