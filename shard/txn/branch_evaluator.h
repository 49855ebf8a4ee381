// BranchEvaluator: turns a branching command into a plain one, by reading through a transaction.
// It does for a delegated write what kv::BranchChoice does within one shard.
//
// It must outlive its task, and the command that it has rewritten.
#pragma once

#include <bitset>
#include <deque>
#include <string>
#include <vector>

#include "base/task.h"
#include "kv/format/command.h"
#include "shard/api/transactions.h"

namespace flotilla {

class BranchEvaluator {
 public:
  BranchEvaluator(Transaction* txn, kv::CommandView* command, MonoTime deadline)
      : txn_(txn), command_(command), deadline_(deadline) {}

  // Leaves only the operations of the branches that are taken, and fills in the values and leases
  // that they keep. BATCH_TOO_LARGE if required reads exceed their limit.
  Task<Status> Run();
  // After the transaction has committed. See kv::WriteResult::reads.
  std::shared_ptr<const std::vector<kv::GetResult>> TakeReads();
  // See kv::WriteResult::HasFailed().
  std::uint32_t failed_predicates() const { return failed_; }

 private:
  Task<StatusOr<kv::GetResult>> Get(std::string_view key) const;
  Task<StatusOr<bool>> Holds(const kv::Comparison* comparison) const;
  Task<Status> ChooseBranches();
  Task<Status> ReadBranches();

  Transaction* const txn_;
  kv::CommandView* const command_;
  const MonoTime deadline_;
  // By the branch's code.
  std::bitset<2 * kv::kPredicatesMax + 1> taken_ = 1;
  std::uint32_t failed_ = 0;
  std::vector<kv::GetResult> reads_;
  // The command points into these.
  std::deque<std::string> kept_values_;
};

}  // namespace flotilla
