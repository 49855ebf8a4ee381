#include "shard/txn/combined_commit.h"

#include <algorithm>
#include <utility>

#include "base/task_status.h"
#include "shard/request/answers.h"
#include "shard/txn/commit_guards.h"
#include "shard/txn/lease_spans.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

// A commit of this size takes no further request, and a larger request runs alone.
constexpr std::size_t kCombinedBytesMax = 2 << 20;
constexpr std::size_t kCombinedCacheBytes = 8 << 20;

Status Contended() {
  return Error(Reason::kTxnConflict, "other requests are writing the same keys: retry");
}

Status RetryAlone(const QueuedTxn& request) {
  request.footprint().mode = TxnFootprint::Mode::kAlone;
  return Contended();
}

}  // namespace

void QueuedTxn::Complete(Strand& strand, StatusOr<std::shared_ptr<Transaction>> result) {
  strand.Cancel(timer);
  std::exchange(done, nullptr)(std::move(result));
}

void CombinedCommit::Accepted::Respond(StatusOr<Timestamp> result) {
  if (done == nullptr) return;
  if (result.ok() && !refusal.ok()) result = refusal;
  if (!has_effect && ReasonOf(result.status()) == Reason::kOutcomeUnknown) {
    result = Error(Reason::kTxnAborted, "the transaction's reads could not be confirmed: retry it");
  }
  std::exchange(done, nullptr)(std::move(result));
}

CombinedCommit::CombinedCommit(const World& world, std::shared_ptr<TransactionImpl> txn)
    : world_(world),
      txn_(std::move(txn)),
      shared_(std::make_shared<CombinedTxn::Shared>(
          txn_, OrderedLocks(&client(), txn_, kCombinedCacheBytes))) {}

Task<Status> CombinedCommit::Evaluate(QueuedTxns requests, MonoTime deadline) {
  std::set<LeaseId> leases;
  Timestamp newest_named;
  for (const auto& request : requests) {
    const TxnFootprint& footprint = request->footprint();
    leases.insert(footprint.leases.begin(), footprint.leases.end());
    newest_named = std::max(newest_named, footprint.newest_named);
  }
  CO_RETURN_IF_ERROR(co_await LockLeases(std::move(leases), deadline));
  shared_->start = locks().newest();
  if (newest_named > shared_->start) {
    CO_ASSIGN_OR_RETURN(const Timestamp now, co_await client().FreshTimestamp(deadline));
    shared_->start = std::max(shared_->start, now);
  }
  for (const auto& request : requests) {
    const bool is_full =
        shared_->buffer.bytes() >= kCombinedBytesMax ||
        used_leases_.size() + request->footprint().leases.size() > kLeasesPerWriteMax;
    if (is_full && !accepted_.empty()) break;
    if (request->done == nullptr) continue;
    // A provisional timestamp compares like the final one only with timestamps below both.
    if (request->footprint().newest_named > shared_->start) {
      request->Complete(*world_.strand, RetryAlone(*request));
      continue;
    }
    CombinedTxn::Submission submission =
        co_await AwaitCallback<CombinedTxn::Submission>([&](auto submit) {
          request->Complete(*world_.strand,
                            std::make_shared<CombinedTxn>(shared_, std::move(submit)));
        });
    if (submission.done == nullptr) continue;
    Status admitted = co_await Admit(request.get(), &submission.writes);
    if (admitted.ok() || ReasonOf(admitted) == Reason::kLeaseNotFound) {
      Accept(request, std::move(submission), std::move(admitted));
    } else {
      submission.done(RetryAlone(*request));
    }
  }
  co_return absl::OkStatus();
}

void CombinedCommit::Accept(std::shared_ptr<QueuedTxn> request, CombinedTxn::Submission submission,
                            Status refusal) {
  if (!refusal.ok()) submission.writes = {};
  if (!refusal.ok() && submission.session) {
    submission.session->result = {
        .outcome = kv::WriteOutcome::kConditionFailed,
        .failed_op = static_cast<std::uint32_t>(GuardFailure::kLeaseNotFound)};
  }
  accepted_.push_back(std::make_shared<Accepted>(std::move(request), !submission.writes.empty(),
                                                 std::move(submission.done), std::move(refusal)));
  shared_->buffer.Add(submission.writes.TakeWrites(), submission.session);
}

Task<Status> CombinedCommit::LockLeases(std::set<LeaseId> leases, MonoTime deadline) {
  std::erase_if(leases, [this](LeaseId lease) { return leases_.contains(lease); });
  if (leases.empty()) co_return absl::OkStatus();
  CO_ASSIGN_OR_RETURN(const auto keyspace, co_await FindLeaseKeyspace(&client(), deadline));
  std::vector<kv::GetResult> rows(leases.size());
  if (keyspace) {
    std::vector<std::string> keys;
    keys.reserve(leases.size());
    for (const LeaseId lease : leases) keys.push_back(LeaseRowKey(lease, LeaseRow::kState));
    const auto get = [&](auto done) {
      shared_->txn->Get(*keyspace, std::move(keys), deadline, std::move(done));
    };
    CO_ASSIGN_OR_RETURN(rows, co_await AwaitResult<std::vector<kv::GetResult>>(get));
  }
  for (auto row = rows.begin(); const LeaseId lease : leases) {
    leases_[lease] = (row++)->found;
    if (!leases_[lease]) unsealed_leases_.push_back(lease);
  }
  co_return absl::OkStatus();
}

Task<Status> CombinedCommit::Admit(const QueuedTxn* request, const WriteBuffer* writes) {
  std::set<LeaseId> leases;
  for (const auto& [key, write] : writes->writes()) {
    if (!write.lease) continue;
    CO_RETURN_IF_ERROR(CheckLeasable(key, write, *client().image()));
    leases.insert(write.lease);
  }
  // The fence is checked once, against the state before all requests.
  const std::optional<Fence>& fence = request->options.fence;
  if (writes->bytes() > kCombinedBytesMax || leases.size() > kLeasesPerWriteMax ||
      (fence && writes->writes().contains({fence->keyspace, fence->key}))) {
    co_return Error(Reason::kTxnConflict, "the request cannot share a commit");
  }
  CO_RETURN_IF_ERROR(co_await LockLeases(leases, request->deadline));
  if (std::ranges::any_of(leases, [this](LeaseId lease) { return !leases_[lease]; })) {
    CO_RETURN_IF_ERROR(co_await ConfirmLeasesEnded(&client(), unsealed_leases_, request->deadline));
    unsealed_leases_.clear();
    co_return GuardError(GuardFailure::kLeaseNotFound);
  }
  used_leases_.merge(leases);
  co_return absl::OkStatus();
}

Task<> CombinedCommit::Commit() {
  if (accepted_.empty()) co_return;
  MonoTime deadline;
  for (const auto& one : accepted_) deadline = std::max(deadline, one->request->deadline);
  for (const auto& one : accepted_) {
    if (one->request->deadline == deadline) continue;
    one->request->timer = world_.strand->After(one->request->deadline - client().Now(), [one] {
      one->Respond(GivenUp(/*in_flight_write=*/true, "the commit did not end in time"));
    });
  }
  const StatusOr<Timestamp> commit = co_await Send(deadline);
  txn_->EndCommit(commit.status());
  shared_->commit = commit.value_or(Timestamp());
  const Reason reason = ReasonOf(commit.status());
  // Any other error may be due to a single request.
  const bool is_common =
      reason == Reason::kOutcomeUnknown || InfoOf(reason).retry == Retry::kRestartTxn;
  // After the loss of a delegate, many writes come again. Running each alone would take too long.
  const bool has_repetition = reason == Reason::kSessionExpired &&
                              client().image()->cluster_version() >= kDelegationVersion;
  for (std::size_t position = 0; position < accepted_.size(); ++position) {
    Accepted& one = *accepted_[position];
    world_.strand->Cancel(one.request->timer);
    if (commit.ok()) {
      one.Respond(*commit + position);
    } else if (is_common || one.request->deadline <= client().Now()) {
      one.Respond(is_common ? commit.status() : GivenUp(false, MessageOf(commit.status())));
    } else if (has_repetition) {
      one.request->footprint().may_be_repeated = true;
      one.Respond(Contended());
    } else {
      one.Respond(RetryAlone(*one.request));
    }
  }
}

Task<StatusOr<Timestamp>> CombinedCommit::Send(MonoTime deadline) {
  const CombinedBuffer& buffer = shared_->buffer;
  CO_ASSIGN_OR_RETURN(CommitRequest request,
                      txn_->BeginCommit(buffer.LastWrites(), buffer.bytes()));
  const std::optional<Fence>& fence = accepted_.front()->request->options.fence;
  if (CommitGuards::AreNeeded(fence, request)) {
    CO_ASSIGN_OR_RETURN(const Timestamp now, co_await client().FreshTimestamp(deadline));
    CommitGuards guards(world_.calls, &request, now, deadline, txn_->Reader());
    CO_RETURN_IF_ERROR(co_await guards.Add(fence, used_leases_));
  }
  request.writes = buffer.Encode(request.writes);
  request.combined = buffer.requests();
  // Apart from a fence, it meets a lock only if it has lost its own.
  request.no_wait = !fence;
  StatusOr<Timestamp> commit =
      co_await world_.coordinator->Commit(std::move(request), deadline, nullptr);
  co_return commit;
}

}  // namespace flotilla
