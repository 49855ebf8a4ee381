#include "cmd/kvctl/transfer/in_parallel.h"

#include <algorithm>
#include <atomic>
#include <future>
#include <vector>

namespace flotilla::kvctl {

Status InParallel(std::size_t count, const std::function<Status(std::size_t)>& work) {
  constexpr std::size_t kThreadsMax = 16;
  std::atomic<std::size_t> next = 0;
  const auto run = [&] {
    for (std::size_t index = next++; index < count; index = next++) {
      if (Status status = work(index); !status.ok()) {
        next = count;
        return status;
      }
    }
    return absl::OkStatus();
  };
  std::vector<std::future<Status>> others;
  for (std::size_t i = 1; i < std::min(count, kThreadsMax); ++i) {
    others.push_back(std::async(std::launch::async, run));
  }
  Status status = run();
  for (std::future<Status>& other : others) status.Update(other.get());
  return status;
}

}  // namespace flotilla::kvctl
