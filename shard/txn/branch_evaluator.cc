#include "shard/txn/branch_evaluator.h"

#include <memory>
#include <utility>

#include "base/task_status.h"
#include "kv/types/comparisons.h"
#include "kv/types/limits.h"

namespace flotilla {

Task<Status> BranchEvaluator::Run() {
  CO_RETURN_IF_ERROR(co_await ChooseBranches());
  CO_RETURN_IF_ERROR(co_await ReadBranches());
  std::erase_if(command_->ops, [this](const kv::WriteOp& op) { return !taken_[op.branch.code()]; });
  for (std::size_t kept_bytes = 0; kv::WriteOp& op : command_->ops) {
    if (!op.keeps_value && !op.keeps_lease) continue;
    CO_ASSIGN_OR_RETURN(kv::GetResult previous, co_await Get(op.key));
    if (op.keeps_lease) op.lease = previous.metadata.lease;
    if (op.keeps_value) op.value = kept_values_.emplace_back(std::move(previous.value));
    kept_bytes += op.value.size();
    if (kept_bytes > kv::kBatchBytesMax) co_return kv::ValuesTooLarge(command_->ops.size());
  }
  co_return absl::OkStatus();
}

std::shared_ptr<const std::vector<kv::GetResult>> BranchEvaluator::TakeReads() {
  if (reads_.empty()) return nullptr;
  for (kv::GetResult& read : reads_) txn_->Finalize(read);
  return std::make_shared<const std::vector<kv::GetResult>>(std::move(reads_));
}

Task<StatusOr<kv::GetResult>> BranchEvaluator::Get(std::string_view key) const {
  const auto get = [&](auto done) {
    txn_->Get(command_->keyspace, {std::string(key)}, deadline_, std::move(done));
  };
  CO_ASSIGN_OR_RETURN(auto results, co_await AwaitResult<std::vector<kv::GetResult>>(get));
  co_return std::move(results.front());
}

Task<StatusOr<bool>> BranchEvaluator::Holds(const kv::Comparison* comparison) const {
  const kv::KeySpan& keys = comparison->keys;
  const auto holds_for = [comparison](const auto& row) {
    return kv::HoldsForKey(*comparison, row.value, row.version, row.metadata);
  };
  if (!keys.is_range) {
    CO_ASSIGN_OR_RETURN(const kv::GetResult state, co_await Get(keys.key));
    co_return state.found ? holds_for(state) : kv::HoldsForMissingKey(*comparison);
  }
  kv::ScanRequest request{.keyspace = command_->keyspace,
                          .start = std::string(keys.key),
                          .end = std::string(keys.end),
                          .limit = kv::kScanRowsMax,
                          .keys_only = comparison->field != kv::Comparison::Field::kValue};
  const auto scan = [&](auto done) { txn_->Scan(request, deadline_, std::move(done)); };
  bool found = false;
  for (bool more = keys.end.empty() || keys.key < keys.end; more;) {
    CO_ASSIGN_OR_RETURN(kv::ScanPage page, co_await AwaitResult<kv::ScanPage>(scan));
    if (!std::ranges::all_of(page.rows, holds_for)) co_return false;
    found = found || !page.rows.empty();
    more = page.more;
    request.start = std::move(page.resume_key);
  }
  co_return found || kv::HoldsForMissingKey(*comparison);
}

Task<Status> BranchEvaluator::ChooseBranches() {
  for (std::size_t i = 0; i < command_->predicates.size(); ++i) {
    const kv::Predicate& predicate = command_->predicates[i];
    if (!taken_[predicate.branch.code()]) continue;
    bool passed = true;
    for (std::size_t next = 0; passed && next < predicate.comparisons.size(); ++next) {
      CO_ASSIGN_OR_RETURN(passed, co_await Holds(&predicate.comparisons[next]));
    }
    taken_[kv::Branch(i, passed).code()] = true;
    if (!passed && i < kv::kReportedPredicatesMax) failed_ |= std::uint32_t{1} << i;
  }
  co_return absl::OkStatus();
}

Task<Status> BranchEvaluator::ReadBranches() {
  for (std::size_t bytes = 0; const kv::BranchRead& read : command_->reads) {
    if (!taken_[read.branch.code()]) continue;
    CO_ASSIGN_OR_RETURN(reads_.emplace_back(), co_await Get(read.key));
    bytes += reads_.back().value.size();
    if (bytes <= kv::kBranchReadBytesMax) continue;
    reads_.clear();
    co_return command_->reads_required ? kv::ValuesTooLarge(command_->reads.size()) : Status();
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
