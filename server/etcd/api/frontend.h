// Frontend: admits the calls of etcd's clients, and spreads them over its lanes. It knows no
// transport, so the simulator runs it too. server/etcd/README.md explains the design.
//
// Any thread. Destroy it after the executor has stopped, and before the node.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/executor.h"
#include "node/node.h"
#include "server/auth/passwords.h"
#include "server/etcd/api/method_table.h"
#include "server/etcd/api/settings.h"

namespace flotilla::etcd {

class CallStats;
class Lane;
class MemberHealth;
struct SharedState;

struct Invocation {
  const MethodInfo* method = nullptr;
  std::shared_ptr<Call> call = nullptr;
  // Null for a stream.
  std::unique_ptr<Message> request = nullptr;
  // The call ends, and does not wait, if the node has lost its cluster.
  bool require_leader = false;
  // The front end sets this if the call has yet to be admitted.
  bool deferred = false;
};

class Frontend {
 public:
  struct Options {
    // For the clients without a tenant.
    std::string keyspace = "etcd";
    // For each step of a call.
    Duration timeout = std::chrono::seconds(10);
    std::size_t calls_max = 100'000;
    // For each of the three classes: small calls, watches and lists.
    std::size_t lanes = 1;
    // The memory of the whole node. docs/hosts.md has the shares.
    std::size_t memory_bytes = std::size_t{8} << 30;
    MemoryPressure memory_pressure = [] { return false; };
    Settings settings = {};
  };
  // The pointers outlive this object's use. Those after `seed` are optional.
  struct World {
    Executor* executor = nullptr;
    Node* node = nullptr;
    std::uint64_t seed = 1;
    RequestMetrics* metrics = nullptr;
    auth::AccessControl* access = nullptr;
    auth::Passwords* passwords = nullptr;
    // Gets the address of each call that has valid credentials.
    std::function<void(const std::string&)> on_authenticated = [](const std::string&) {};
  };
  Frontend(Options options, World world);
  ~Frontend();

  // Keeps the node's entry in the member list current. Call it once the node has started.
  void PublishMember();
  // Runs `done` on one of the strands that serve calls.
  void Ping(Closure done);
  CallStats& stats();
  MemberHealth& health();
  const Options& options() const { return options_; }

  // Empty unless the credentials are those of a tenant's user.
  std::string TenantOf(auth::Credentials credentials) const;

  // Leads to exactly one Call::End().
  void Start(Invocation invocation);
  // Ends the streams and the waits for locks, and refuses new ones.
  void Drain();
  // Refuses all calls. `done` runs when the last has finished. Call Drain() first.
  void Stop(Closure done);

 private:
  const Options options_;
  const World world_;
  const std::unique_ptr<SharedState> shared_;
  std::vector<std::unique_ptr<Lane>> lanes_;
  // The number of calls of each class.
  std::array<std::atomic<std::uint64_t>, 3> started_ = {};
};

}  // namespace flotilla::etcd
