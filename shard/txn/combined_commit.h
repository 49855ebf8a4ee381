// CombinedCommit: evaluates requests one after the other under the locks of one transaction, and
// commits them together. combiner.h chooses the requests.
//
// It runs on the combiner's strand, and must outlive its tasks.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "base/task.h"
#include "shard/txn/combined_txn.h"
#include "shard/txn/coordinator.h"
#include "shard/txn/transaction.h"

namespace flotilla {

// A call of Transactions::Begin() that waits for its turn.
struct QueuedTxn {
  using Begun = UniqueFunction<void(StatusOr<std::shared_ptr<Transaction>>)>;

  TxnOptions options;
  MonoTime deadline;
  // Null once it has been called.
  Begun done;
  // It fails the call at its deadline.
  TimerId timer = 0;
  // Whether it may wait for its locks together with requests that need other keys.
  bool shares_waits = true;

  TxnFootprint& footprint() const { return *options.footprint; }
  void Complete(Strand& strand, StatusOr<std::shared_ptr<Transaction>> result);
};
using QueuedTxns = std::vector<std::shared_ptr<QueuedTxn>>;

class CombinedCommit {
 public:
  struct World {
    TxnCalls* calls = nullptr;
    Coordinator* coordinator = nullptr;
    Strand* strand = nullptr;
  };
  // `txn` is pessimistic and serializable.
  CombinedCommit(const World& world, std::shared_ptr<TransactionImpl> txn);
  ~CombinedCommit() { txn_->RollBack(); }

  OrderedLocks& locks() { return shared_->locks; }
  // Gives each request its turn, until the commit is full. All must have the same fence, and their
  // keys must be locked. After an error none has had its turn.
  Task<Status> Evaluate(QueuedTxns requests, MonoTime deadline);
  // Commits what was submitted, and responds to those requests.
  Task<> Commit();

 private:
  struct Accepted {
    std::shared_ptr<QueuedTxn> request;
    bool has_effect = false;
    CombinedTxn::CommitDone done;

    // Only the first call counts.
    void Respond(StatusOr<Timestamp> result);
  };

  const LocalClient& client() const { return world_.calls->client(); }
  Task<Status> TakeTimestamp(MonoTime deadline);
  Task<Status> ReadLeases(std::set<LeaseId> leases, MonoTime deadline);
  // Whether the writes may be part of this commit. If not, the request has to run alone, where it
  // gets an error of its own.
  Task<bool> Admits(const QueuedTxn* request, const WriteBuffer* writes);
  Task<StatusOr<Timestamp>> Send(MonoTime deadline);

  const World world_;
  const std::shared_ptr<TransactionImpl> txn_;
  const std::shared_ptr<CombinedTxn::Shared> shared_;
  // A timestamp from after the locks were taken, if one was needed.
  Timestamp now_;
  kv::KeyspaceId lease_keyspace_;
  // The versions of the state rows at `now_`. Zero means that the lease does not exist.
  std::map<LeaseId, Timestamp> leases_;
  std::set<LeaseId> used_leases_;
  std::vector<std::shared_ptr<Accepted>> accepted_;
};

}  // namespace flotilla
