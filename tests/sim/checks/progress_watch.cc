#include "tests/sim/checks/progress_watch.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace flotilla::sim {

ProgressWatch::Client ProgressWatch::Add(std::string name, int node, MonoTime now) {
  clients_.push_back({.name = std::move(name), .node = node, .last = now});
  return clients_.size() - 1;
}

void ProgressWatch::Require(Duration bound, MonoTime now) {
  bound_ = bound;
  since_ = now;
}

void ProgressWatch::Excuse(int node) {
  for (State& client : clients_) client.excused = client.excused || client.node == node;
}

std::string ProgressWatch::Check(MonoTime now) const {
  for (const State& client : clients_) {
    if (client.excused || now - std::max(client.last, since_) <= bound_) continue;
    return fmt::format(
        "no progress: a client of n{} completed no {} from {:.3f} s to {:.3f} s, and the bound is "
        "{:.2f} s; its last error: {}",
        client.node + 1, client.name, InSeconds(client.last.time_since_epoch()),
        InSeconds(now.time_since_epoch()), InSeconds(bound_),
        client.error.empty() ? "none" : client.error);
  }
  return "";
}

}  // namespace flotilla::sim
