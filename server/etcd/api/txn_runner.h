// TxnRunner: runs one valid TxnRequest.
//
// It takes the first of these ways that can run the request:
//
//   one branching command, which the shard that holds all its keys evaluates
//   one conditional write, unless a comparison fails
//   a serializable transaction: compare, choose the steps, write, commit
//
// A commit checks only what has decided the writes. Ranges and previous values that it does not
// return are read after it, just below its timestamp, so the contenders for a lock do not conflict
// over their prefix. etcd never refuses a request for contention, so after a conflict it is
// delegated as a branching command, or else retried as part of a combined commit on this node.
//
// Lane's strand. It must outlive its task.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "server/etcd/api/range.h"
#include "server/etcd/api/single_write.h"
#include "server/etcd/api/snapshot.h"
#include "shard/api/footprint.h"

namespace flotilla::etcd {

class TxnRunner {
 public:
  // `deleted` is how the previous values of a deletion leave. It must be kWhole unless that is the
  // only operation.
  TxnRunner(Context* context, const pb::TxnRequest* request, pb::TxnResponse* response,
            Delivery deleted)
      : context_(context), request_(request), response_(response), deleted_(deleted) {}

  Task<Status> Run();

 private:
  // A range, put or deletion in the branches that were taken.
  struct Step {
    const pb::RequestOp* request = nullptr;
    pb::ResponseOp* response = nullptr;
    // The key before a put that keeps its value or lease.
    kv::ScanRow kept = {};
    // Of a deletion, if the write has told.
    std::optional<std::int64_t> deleted = {};

    bool keeps() const;
    const std::string& value() const;
    LeaseId lease(const Keyspace& keyspace) const;
  };
  struct Outcome {
    Timestamp at;
    // Whether `at` is the timestamp of a commit, and not of a snapshot.
    bool committed = false;
    // If not null, the earlier state of each key that KeyReadBy() names for a step.
    std::shared_ptr<const std::vector<kv::GetResult>> reads = {};
  };

  // Whether the request deletes its ranges with range intents.
  enum class Bulk : std::uint8_t { kNo, kPlanned, kTried };

  // These return nothing if the request has to run as a transaction.
  Task<StatusOr<std::optional<Outcome>>> TrySingleWrite();
  Task<StatusOr<std::optional<Outcome>>> TryDelegation();
  Task<StatusOr<std::optional<Outcome>>> Send(std::optional<SingleWrite> write);
  // Adds the steps that the write has taken in this transaction, and in those nested in it.
  void FollowBranches(const std::vector<const pb::TxnRequest*>& predicates,
                      const kv::WriteResult& result, const pb::TxnRequest& request,
                      pb::TxnResponse& response);
  // The same if the result does not report all predicates: compares with the state before it.
  Task<Status> RetraceBranches(const SingleWrite* write, const kv::WriteResult* result);
  Task<StatusOr<Outcome>> Attempt(MonoTime deadline);
  // Chooses the steps, and returns their writes.
  Task<StatusOr<std::vector<TxnMutation>>> Evaluate(const Snapshot* snapshot);
  // Reads the keys of Outcome::reads before the commit, so that the response need not wait for its
  // intents. Returns null if there are none, or if the commit would have to check further keys.
  Task<std::shared_ptr<std::vector<kv::GetResult>>> ReadEarlierStates(Transaction* txn,
                                                                      MonoTime deadline) const;
  // All comparisons see the state before the transaction, also the nested ones.
  Task<Status> ChooseSteps(const Snapshot* snapshot, const pb::TxnRequest* request,
                           pb::TxnResponse* response);
  // Does the reads that can refuse the request.
  Task<Status> Prepare(const Snapshot* snapshot);
  // Checks the leases of the first steps. etcd reports the missing lease of a put before the errors
  // of later puts and of all ranges.
  Task<Status> CheckLeases(std::size_t steps);
  Task<StatusOr<std::vector<TxnMutation>>> Mutations(const Snapshot* base);
  // Those of the steps that delete more than one key.
  std::vector<Span> DeletedRanges() const;
  // The same for the commit of a bulk deletion, and otherwise none.
  std::vector<TxnRangeDeletion> BulkRanges() const;
  // Gives the next attempts time in proportion to the keys that the last one would have deleted.
  Task<Status> BeginBulkDeletion();
  // Waits until the deleted ranges can be read again, so that the client's next read has no
  // timeout.
  Task<> AwaitResolution(Timestamp commit) const;
  Task<Status> Respond(Outcome outcome);
  Task<Status> RespondToDeletion(Snapshot* snapshot, const Step* step) const;

  Context* const context_;
  const pb::TxnRequest* const request_;
  pb::TxnResponse* const response_;
  const Delivery deleted_;
  std::vector<Step> steps_;
  // For all its transactions.
  TxnOptions options_;
  MonoTime deadline_;
  Bulk bulk_ = Bulk::kNo;
};

// LEASE_NOT_FOUND, unless the id is zero or names a lease of any owner.
Task<Status> CheckLeaseExists(Context* context, LeaseId lease);

}  // namespace flotilla::etcd
