// Settler: brings transactions to their end whose locks are in somebody's way, and those that their
// coordinator has left behind.
//
// Place in the picture: replicas that lead tell of every lock that a request waits for, and the
// node of those that have been there for long. Mostly their coordinator is about to resolve them;
// what is still there after a while is asked for at the transaction's anchor (kv/txn/README.md).
//
// Meet() and Leave() on any thread; the flows on the strand of the scope.
#pragma once

#include <cstddef>
#include <functional>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/task.h"
#include "kv/txn/locks.h"
#include "kv/types/shard_range.h"
#include "shard/txn/calls.h"

namespace flotilla {

// Decides a staged transaction: fences every part, and commits if all were prepared. Returns the
// commit timestamp that the record has from then on, or zero for an abort. An error means that the
// outcome is not known yet.
Task<StatusOr<Timestamp>> DecideStaged(TxnCalls* calls, kv::TxnId txn, std::string anchor,
                                       kv::TxnRecord record);

class Settler {
 public:
  struct World {
    TxnCalls* calls = nullptr;
    TaskScope* scope = nullptr;
    // Whether a group here still has locks of the transaction; then what it holds.
    std::function<std::optional<kv::ShardRange>(GroupId group, kv::TxnId txn)> held;
    // It has been there for longer than its coordinator takes to resolve it.
    std::function<void(GroupId group, const kv::Obstacle& obstacle)> lingers;
    // Somebody waits: its coordinator need not gather more before it resolves it.
    std::function<void(const kv::LockHolder& holder)> hurry;
    // The transaction lingers, so its coordinator may be down.
    std::function<void(NodeId coordinator, kv::TxnId txn)> probe;
    // While it returns true, no transaction is decided or resolved.
    std::function<bool()> paused = [] { return false; };
  };
  explicit Settler(World world) : world_(std::move(world)) {}

  // A transaction's lock, in a group that is led here.
  void Meet(GroupId group, const kv::Obstacle& obstacle);
  // The same, but the coordinator does not respond: recovers the transaction before its deadline.
  void TakeOver(GroupId group, const kv::Obstacle& obstacle);
  // A record, whose transaction may have locks elsewhere.
  void Leave(std::string anchor, kv::TxnId txn);

 private:
  struct Met {
    GroupId group;
    kv::Obstacle obstacle;
    MonoTime since;
    bool orphaned = false;
  };
  using Known = std::pair<GroupId, kv::TxnId>;

  Task<> Watch(Met met);
  Task<> SettleOrphan(Met met);
  Task<> Clear(std::string anchor, kv::TxnId txn);
  // One look at the anchor, and what follows from it. False: it is not over yet.
  Task<bool> Settle(Met met, kv::ShardRange held);
  // A staged transaction whose time is up: every part is found prepared, or never will be.
  Task<bool> Recover(kv::TxnId txn, std::string anchor, kv::TxnRecord record);
  bool IsUp(const Met& met) const;
  MonoTime Now() const { return world_.calls->client().Now(); }

  const World world_;
  // Every shard of a transaction meets it, but one recovery serves them all. Only on the strand.
  std::set<kv::TxnId> recovering_;
  std::mutex mutex_;
  std::set<Known> met_;
  std::set<Known> orphans_;
};

}  // namespace flotilla
