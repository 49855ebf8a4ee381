// BusyClients: clients that each repeat one kind of operation through one node, and report to a
// ProgressWatch. They use the keyspace `etcd` through both APIs.
//
// The other loads check what operations return. This one checks that they return.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "tests/sim/checks/progress_watch.h"
#include "tests/sim/loads/etcd_client.h"
#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class BusyClients {
 public:
  enum class Kind : std::uint8_t {
    // These contend for the hot keys.
    kBatch,    // puts up to three keys in any order, or deletes a range
    kLocking,  // locks two keys in order, and writes them
    kEtcdTxn,  // compares a range, and puts two keys
    kPair,     // compares the first key, and puts the first and the last
    // These use keys of their own.
    kPut,
    kLeasedPut,
    kList,
    kWatch,
    // Renews a lease three times in its TTL. The run fails if the lease ends.
    kHoldLease,
  };
  static constexpr Duration kLeaseTtl = std::chrono::seconds(3);

  // `progress` outlives the clients.
  BusyClients(EventLoop* loop, SimCluster* cluster, ProgressWatch* progress, std::uint64_t seed);

  // Creates the keyspace with one shard or several, and then becomes ready().
  void Prepare(bool sharded) { caller_.Spawn(RunPrepare(sharded)); }
  bool ready() const { return ready_; }
  kv::KeyspaceId keyspace() const { return keyspace_; }

  // The client ends with the node's current process.
  void Start(Kind kind, int node);
  const std::string& failure() const { return caller_.failure(); }

 private:
  struct Client {
    ProgressWatch::Client id = 0;
    NodeCaller::Target target;
  };

  Task<> RunPrepare(bool sharded);
  Task<> Repeat(Kind kind, Client client);
  Task<Status> Batch(Client client);
  Task<Status> Locking(Client client);
  Task<Status> EtcdTxn(Client client, std::array<std::string, 2> bounds,
                       std::array<std::string, 2> keys);
  Task<Status> Put(Client client, std::int64_t lease);
  Task<Status> List(Client client);
  Task<> Watch(Client client);
  Task<> HoldLease(Client client);
  Task<Status> Invoke(Client client, const char* path, const etcd::Message* request);
  std::string AnyHotKey();

  NodeCaller caller_;
  ProgressWatch* const progress_;
  kv::KeyspaceId keyspace_;
  bool ready_ = false;
};

}  // namespace flotilla::sim
