// Frontend: admits the calls of etcd's clients, and runs a task for each on one strand. It knows no
// transport, so the simulator runs it too. server/etcd/README.md explains the design.
//
// Any thread. Destroy it after the executor has stopped, and before the node.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>

#include "base/executor.h"
#include "node/node.h"
#include "server/auth/passwords.h"
#include "server/etcd/api/method_table.h"

namespace flotilla::etcd {

struct SharedState;

struct Invocation {
  const MethodInfo* method = nullptr;
  std::shared_ptr<Call> call = nullptr;
  // Null for a stream.
  std::unique_ptr<Message> request = nullptr;
  // The call ends, and does not wait, if the node has lost its cluster.
  bool require_leader = false;
};

class Frontend {
 public:
  struct Options {
    std::string keyspace = "etcd";
    // For each step of a call.
    Duration timeout = std::chrono::seconds(10);
    std::size_t calls_max = 100'000;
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
  Frontend(const Options& options, World world);
  ~Frontend();

  // Leads to exactly one Call::End().
  void Start(Invocation invocation);
  // Ends the streams and the waits for locks, and refuses new ones.
  void Drain();
  // Refuses all calls. `done` runs when the last has finished. Call Drain() first.
  void Stop(Closure done);

 private:
  // Identifies the caller, and counts the call against its limits.
  Status Admit(const MethodInfo& method, Context& context) const;
  Task<> Serve(Invocation invocation, Context context);
  Task<Status> Run(Invocation* invocation, Context* context, Message* response);
  // Runs while any call requires a leader.
  Task<> MonitorLeader();

  const std::size_t calls_max_;
  const World world_;
  const std::unique_ptr<Strand> strand_;
  const std::unique_ptr<SharedState> shared_;
  std::size_t open_calls_ = 0;
  // The calls that last, by a serial number.
  std::map<std::uint64_t, const Invocation*> lasting_;
  std::uint64_t next_serial_ = 0;
  bool monitoring_ = false;
  bool draining_ = false;
  TaskScope scope_;
};

}  // namespace flotilla::etcd
