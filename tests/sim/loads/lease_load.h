// LeaseLoad: clients that grant a lease, attach keys in several shards to it, detach some, renew it
// for a while, and then revoke it or let it expire. Writes and renewals race with its end.
//
// CheckedLease checks each lease's lifetime. This class checks that its keys exist until it ends,
// that all of them are then deleted at one timestamp, and that detached keys survive.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/sim/loads/checked_lease.h"
#include "tests/sim/loads/node_caller.h"

namespace flotilla::sim {

class LeaseLoad {
 public:
  struct Options {
    std::vector<kv::KeyspaceId> keyspaces;
    // A keyspace that always replicates asynchronously, and so refuses leases. Zero if none.
    kv::KeyspaceId async_keyspace = {};
    std::int64_t drift_ppm_max = 0;
    // All keys share one bucket of attachment rows, and some transactions attach many more. So
    // commits sweep that bucket, and meet both live and stale rows in it.
    bool crowded = false;
  };

  LeaseLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed);

  void Start(Options options);
  // The load becomes idle once a further lease has been granted, and all short leases of the
  // cluster have ended.
  void End() { ended_ = true; }
  bool idle() const { return caller_.idle(); }

  // The leases whose end was checked.
  std::uint64_t expired() const { return expired_; }
  std::uint64_t revoked() const { return revoked_; }
  const std::string& failure() const { return caller_.failure(); }
  std::string Describe() const {
    return ended_ && !idle() ? "\n    leases: " + caller_.last_error() : "";
  }

 private:
  struct Put {
    std::string value;
    // It attaches the key to the round's lease.
    bool attaches = false;
  };
  struct Key {
    kv::KeyspaceId keyspace;
    std::string name;
    std::optional<Put> acknowledged = {};
    // A later put that is in flight or has an unknown outcome. It is the key's last.
    std::optional<Put> uncertain = {};
  };
  // One lease and its keys, which no other round uses.
  struct Round {
    CheckedLease lease;
    std::vector<Key> keys = {};
    // Further keys in the keyspace of the first, which are not checked.
    std::vector<std::string> crowd = {};
    // The writes in flight that race with the lease's end.
    int racing = 0;
    // The lease's keys are known to have been deleted.
    bool deleted = false;
  };

  Task<> RunClient();
  Task<> Use(Round* round);
  Task<> Revoke(Round* round);
  Task<> LetExpire(Round* round);
  std::string NewKeyName(std::string_view prefix);
  // Writes some of the keys in one step.
  Task<> Write(Round* round, bool attach);
  void StartRacingWrites(Round* round, Duration within);
  Task<> RunRacingWrite(Round* round, Duration delay);

  // Returns whether all keys were read, and none of them is attached.
  Task<bool> CheckKeys(Round* round);
  // Returns whether the key is still attached.
  bool CheckKey(Round& round, const Key& key, const kv::GetResult& read);
  Task<> CheckListedKeys(Round* round);
  Task<> CheckDeletion(Round* round);
  Task<> CheckAsyncRefusal(LeaseId lease);
  Task<> AwaitNoShortLeases();

  Options options_;
  bool ended_ = false;
  bool granted_since_end_ = false;
  int clients_ = 0;
  // It outlasts the run. Some keys are detached by attaching them to it.
  std::optional<CheckedLease> lasting_;
  std::uint64_t next_number_ = 1;
  std::uint64_t expired_ = 0;
  std::uint64_t revoked_ = 0;
  NodeCaller caller_;
};

}  // namespace flotilla::sim
