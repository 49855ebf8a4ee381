#include "server/host/descriptors.h"

#include <poll.h>
#include <sys/resource.h>

#include <algorithm>
#include <vector>

namespace flotilla {
namespace {

constexpr rlim_t kDescriptorsWanted = 1 << 20;
constexpr int kDescriptorsPerPoll = 1024;

}  // namespace

void RaiseDescriptorLimit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= kDescriptorsWanted) return;
  limit.rlim_cur = std::min(limit.rlim_max, kDescriptorsWanted);
  setrlimit(RLIMIT_NOFILE, &limit);
}

int DescriptorLimit() {
  rlimit limit{.rlim_cur = kDescriptorsWanted, .rlim_max = kDescriptorsWanted};
  getrlimit(RLIMIT_NOFILE, &limit);
  return static_cast<int>(std::min(limit.rlim_cur, kDescriptorsWanted));
}

int DescriptorReserve(int limit) { return std::clamp(limit / 4, 32, 1024); }

// The kernel hands out the lowest free number, so a search from the top usually ends at once.
bool HasFreeDescriptors(int wanted) {
  std::vector<pollfd> probes;
  for (int end = DescriptorLimit(); end > 0 && wanted > 0; end -= kDescriptorsPerPoll) {
    probes.clear();
    for (int number = std::max(end - kDescriptorsPerPoll, 0); number < end; ++number) {
      probes.push_back({.fd = number, .events = 0, .revents = 0});
    }
    if (poll(probes.data(), probes.size(), 0) < 0) return false;
    for (const pollfd& probe : probes) wanted -= (probe.revents & POLLNVAL) != 0 ? 1 : 0;
  }
  return wanted <= 0;
}

}  // namespace flotilla
