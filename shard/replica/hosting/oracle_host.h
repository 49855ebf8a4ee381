// OracleHost: runs the timestamp oracle (shard/oracle) on this node's replica of the directory's
// group. It owns the server, the client, and the clock that follows the oracle's time.
//
// When the directory has a new leader, the old one sends it the rest of its window. The body of
// PeerMethod::kOracleHandover is the new term, the first timestamp and the end, as fixed64.
//
// It must outlive all replicas, which use the client and the clock. Any thread may call any method.
#pragma once

#include <spdlog/logger.h>

#include <chrono>
#include <functional>
#include <memory>
#include <optional>

#include "base/clock.h"
#include "base/executor.h"
#include "raft/peer_calls.h"
#include "shard/directory/directory.h"
#include "shard/oracle/oracle_client.h"
#include "shard/oracle/oracle_server.h"
#include "shard/oracle/store_clock.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

class OracleHost {
 public:
  // The pointers outlive the host's last call.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    raft::PeerCalls* calls = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    std::function<NodeId()> self;
    // No timestamp is issued while the directory's window ends below this one.
    std::function<Timestamp()> floor = [] { return Timestamp(); };
  };
  explicit OracleHost(World world);

  OracleClient& client() { return client_; }
  StoreClock& store_clock() { return store_clock_; }

  // The node's copy of the directory, which holds the timestamp window, has changed.
  void OnDirectoryChange();
  // The leader of the directory's group has changed. It is zero if there is none.
  void OnDirectoryLeader(NodeId leader, bool self);

 private:
  OracleServer::World ServerWorld();
  OracleClient::World ClientWorld();
  void HandOverTo(NodeId leader);
  void MoveWindow(const TimestampOracle::Move& move, UniqueFunction<void(const Status&)> done);
  std::string EncodeMove(const TimestampOracle::Move& move) const;
  void AskVotersClocks(UniqueFunction<void(std::optional<std::chrono::microseconds>)> done);

  const World world_;
  const MonoTime started_ = world_.clock->Now();
  StoreClock store_clock_;
  OracleServer server_;
  OracleClient client_;
};

}  // namespace flotilla
