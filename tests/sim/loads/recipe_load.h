// RecipeLoad: programs that use the client library's Leases, Locks and Watch as the manual shows.
// Three contenders take turns at one lock, and an observer watches the lock's keys.
//
// It checks that no two contenders may believe at once that they hold the lock, that tokens grow,
// and that the watch reports the key of every holder exactly once, in order. The nodes' clocks must
// not drift.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <stop_token>
#include <string>
#include <vector>

#include "client/leases.h"
#include "tests/sim/world/sim_client_world.h"

namespace flotilla::sim {

class RecipeLoad {
 public:
  // Each client is a process of its own. The observer is the last.
  static constexpr int kClients = 4;
  static ProcessId IdOf(int client) { return 960 + static_cast<ProcessId>(client); }

  RecipeLoad(SimNetwork* network, SimCluster* cluster, std::vector<std::string> endpoints,
             std::uint64_t seed);
  // Runs the event loop until the clients have ended.
  ~RecipeLoad();

  // The contenders finish their turns. The observer continues.
  void EndContenders() { contenders_end_.request_stop(); }

  std::size_t acquisitions() const { return tokens_.size(); }
  std::size_t lost_leases() const { return lost_leases_; }
  // The number of holders that the watch has not reported yet.
  std::size_t unobserved() const;
  const std::string& failure() const { return failure_; }

 private:
  void Contend(const std::shared_ptr<SimClientWorld>& world);
  void Hold(SimClientWorld& world, const client::LeaseKeeper& keeper, std::uint64_t token);
  void Observe(const std::shared_ptr<SimClientWorld>& world);
  void Fail(const std::string& failure);

  EventLoop* const loop_;
  const client::ClientOptions options_;
  std::stop_source contenders_end_;
  std::stop_source observer_end_;
  bool observing_ = false;
  // The keepers of the contenders that have acquired the lock and not begun to release it.
  std::set<const client::LeaseKeeper*> holders_;
  std::set<std::uint64_t> tokens_;
  std::set<std::uint64_t> observed_;
  std::size_t lost_leases_ = 0;
  std::string failure_;
  std::vector<std::shared_ptr<SimClientWorld>> worlds_;
  std::vector<std::unique_ptr<client::BackgroundThread>> threads_;
};

}  // namespace flotilla::sim
