// TxnRunner: runs one valid TxnRequest.
//
//   one conditional write ── a comparison fails ──┐
//   anything else ──▶ serializable transaction: compare, choose the steps, write, commit
//
// The commit checks only what has decided the writes. Ranges and previous values are read after it,
// just below its timestamp, so the contenders for a lock do not conflict over their prefix. etcd
// never refuses a request for contention, so after a conflict the keys are locked first.
//
// Front end's strand. It must outlive its task.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "server/etcd/api/snapshot.h"

namespace flotilla::etcd {

class TxnRunner {
 public:
  TxnRunner(Context* context, const pb::TxnRequest* request, pb::TxnResponse* response)
      : context_(context), request_(request), response_(response) {}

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

    const std::string& value() const;
    std::int64_t lease() const;
  };
  struct Outcome {
    Timestamp at;
    // Whether `at` is the timestamp of a commit, and not of a snapshot.
    bool committed = false;
  };

  // Nothing if the request is no single write, or if a comparison fails.
  Task<StatusOr<std::optional<Outcome>>> TrySingleWrite();
  Task<StatusOr<Outcome>> Attempt(Locking locking, MonoTime deadline);
  // All comparisons see the state before the transaction, also the nested ones.
  Task<Status> ChooseSteps(const Snapshot* snapshot, const pb::TxnRequest* request,
                           pb::TxnResponse* response);
  // Does the reads that can refuse the request.
  Task<Status> Prepare(const Snapshot* snapshot);
  // Checks the leases of the first steps. etcd reports the missing lease of a put before the errors
  // of later puts and of all ranges.
  Task<Status> CheckLeases(std::size_t steps);
  Task<StatusOr<std::vector<TxnMutation>>> Mutations(const Snapshot* base);
  Task<Status> Respond(Outcome outcome);
  static Task<Status> RespondToDeletion(Snapshot* snapshot, const Step* step);

  Context* const context_;
  const pb::TxnRequest* const request_;
  pb::TxnResponse* const response_;
  std::vector<Step> steps_;
};

// LEASE_NOT_FOUND, unless the id is zero or names a lease of any owner.
Task<Status> CheckLeaseExists(Context* context, std::int64_t lease);

}  // namespace flotilla::etcd
