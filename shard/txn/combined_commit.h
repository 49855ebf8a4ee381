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
    // Its result if the commit succeeds, which confirms the reads that have led to it.
    Status refusal;

    // Only the first call counts.
    void Respond(StatusOr<Timestamp> result);
  };

  const LocalClient& client() const { return world_.calls->client(); }
  // Takes shared locks on their state rows, so that no lease ends under the commit.
  Task<Status> LockLeases(std::set<LeaseId> leases, MonoTime deadline);
  // Whether the writes may be part of this commit. LEASE_NOT_FOUND is final. After any other error
  // the request has to run alone.
  Task<Status> Admit(const QueuedTxn* request, const WriteBuffer* writes);
  void Accept(std::shared_ptr<QueuedTxn> request, CombinedTxn::Submission submission,
              Status refusal);
  Task<StatusOr<Timestamp>> Send(MonoTime deadline);

  const World world_;
  const std::shared_ptr<TransactionImpl> txn_;
  const std::shared_ptr<CombinedTxn::Shared> shared_;
  // Whether each locked lease exists.
  std::map<LeaseId, bool> leases_;
  // The missing ones that may not be reported yet (node/lease/README.md).
  std::vector<LeaseId> unsealed_leases_;
  std::set<LeaseId> used_leases_;
  std::vector<std::shared_ptr<Accepted>> accepted_;
};

}  // namespace flotilla
