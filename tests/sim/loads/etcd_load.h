// EtcdLoad: clients of the etcd front end, on a few keys in several shards. They run random
// transactions, grant and revoke leases, compact, and watch through streams that they resume on
// other nodes. EtcdHistory checks all that they saw.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/checks/etcd_history.h"
#include "tests/sim/loads/etcd_client.h"
#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class EtcdLoad {
 public:
  // The clients are those of `tenant`, unless that is empty. It must exist at the start. Each load
  // needs a `number` of its own.
  EtcdLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed, std::string tenant = "",
           ProcessId number = 0);

  static KeyspaceSpec SpecOf(std::string keyspace);

  // It waits for the cluster version that it needs. With `hashes`, the clients also call HashKV.
  void Start(bool hashes = false) {
    hashes_ = hashes;
    caller_.Spawn(Run());
  }
  // Each client stops after one more success, and then the history is checked.
  void End() { ended_ = true; }
  bool idle() const { return caller_.idle(); }

  const std::string& failure() const { return caller_.failure(); }
  std::string Describe() const { return idle() ? "" : "; last etcd error: " + last_error_; }
  std::uint64_t requests() const { return history_.requests.size(); }
  std::uint64_t progress_responses() const { return progress_responses_; }
  std::uint64_t compared_hashes() const { return compared_hashes_; }

 private:
  using Watches = std::vector<EtcdHistory::Watch*>;

  Task<> Run();
  Task<> RunClient();
  // One of many requests that reach a node together, so that they share combined commits.
  Task<> JoinBurst(NodeCaller::Target target);
  // Returns whether it has succeeded.
  Task<bool> Transact(std::optional<NodeCaller::Target> target = {});
  Task<> ListSerializably();
  // The hash of the present must be what any node computes for that revision later.
  Task<> CompareHashes();
  Task<> ChangeLease();
  Task<> Compact();
  template <class Response>
  Task<StatusOr<Response>> Invoke(const char* path, const etcd::Message* request,
                                  std::optional<NodeCaller::Target> target = {});

  etcdserverpb::TxnRequest NewTxn();
  void AddComparison(const std::string& key, etcdserverpb::TxnRequest& txn);
  // It writes only keys in [key, end).
  void AddOperation(std::size_t key, std::size_t end, etcdserverpb::RequestOp& op);

  // Follows the watches until they have reached `*until`, once that is not zero.
  Task<> RunStreams(Watches watches, const std::int64_t* until);
  Task<> RunStream(const Watches* watches, const std::int64_t* until);
  void OnWatchResponse(const Watches& watches, const etcdserverpb::WatchResponse& response,
                       std::size_t& created);

  const std::string tenant_;
  EtcdHistory history_;
  // The largest revision that a client was told.
  std::int64_t floor_ = 0;
  std::int64_t compaction_sent_ = 0;
  std::int64_t compaction_done_ = 0;
  std::map<std::string, std::int64_t> last_modified_;
  std::uint64_t next_value_ = 0;
  std::uint64_t progress_responses_ = 0;
  std::uint64_t compared_hashes_ = 0;
  bool hashes_ = false;
  int clients_ = 0;
  int streams_ = 0;
  bool ended_ = false;
  std::string last_error_;
  NodeCaller caller_;
};

}  // namespace flotilla::sim
