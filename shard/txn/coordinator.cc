#include "shard/txn/coordinator.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/planted.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// The coordinator stops waiting for its prepares this long before the commit expires. Afterwards
// the transaction record may be gone, and an abort could no longer be confirmed.
constexpr Duration kAbortMargin = std::chrono::milliseconds(500);

// Whether an error leaves open what happened. A part whose keyspace has gone, or that was fenced,
// may have been prepared by an earlier try, and been settled since.
bool LeavesOpen(const GatewayAnswer& answer) {
  const Reason reason = ReasonOf(answer.status);
  return reason == Reason::kOutcomeUnknown || reason == Reason::kInternal ||
         (answer.tried_before &&
          (reason == Reason::kTxnAborted || TxnCalls::IsDropped(answer.status)));
}

// Whether a part that was refused so might be prepared if a copy of its prepare came later: it met
// somebody's lock, which goes. A version that is too new stays.
bool MightPassLater(const Status& refused) {
  return ReasonOf(refused) == Reason::kTxnConflict &&
         !MetadataOf(refused).contains(std::string(kActualVersionMetadata));
}

// Of all parts.
struct Outcome {
  Timestamp latest;
  Status refused;  // some part surely was not prepared
  Status open;     // of some part it is not known
  // Some part was asked for more than once. Had others settled the transaction in between, the last
  // time found nothing of it, and has prepared that part anew, at a later timestamp.
  bool tried_before = false;
  // Another transaction has carried out the session's write.
  std::optional<kv::WriteResult> first;
};

// Without a version: the record is asked before anybody is told, as of what might pass later.
Status Expired() {
  return Error(Reason::kTxnConflict,
               "a key that the transaction read or wrote expired before all of its groups were "
               "prepared: retry the transaction");
}

Outcome OutcomeOf(const std::vector<GatewayAnswer>& answers) {
  Outcome outcome;
  FirstExpiry expiry;
  for (const GatewayAnswer& answer : answers) {
    outcome.tried_before |= answer.tried_before && !Planted(Plant::kRepeatedToldAtOnce);
    if (answer.status.ok()) {
      const auto& result = std::get<kv::WriteResult>(answer.result);
      if (result.outcome == kv::WriteOutcome::kRepeated) {
        outcome.first = result;
      } else {
        expiry.Note(result);
      }
      const Timestamp at = result.timestamp;
      outcome.latest = Planted(Plant::kCommitBeforePrepares) && outcome.latest
                           ? std::min(outcome.latest, at)
                           : std::max(outcome.latest, at);
    } else if (LeavesOpen(answer)) {
      if (Planted(Plant::kSilenceIsYes)) continue;
      outcome.open = answer.status;
    } else if (outcome.refused.ok() || ReasonOf(answer.status) == Reason::kTxnConflict) {
      outcome.refused = answer.status;
    }
  }
  if (outcome.refused.ok() && expiry.Forbids(outcome.latest)) outcome.refused = Expired();
  return outcome;
}

}  // namespace

Task<StatusOr<Timestamp>> Coordinator::Commit(CommitRequest request, MonoTime deadline,
                                              AnswerOrigin* origin) {
  const StatusOr<kv::WriteResult> end = co_await CommitWrite(std::move(request), deadline, origin);
  if (!end.ok()) co_return end.status();
  co_return end->timestamp;
}

Task<StatusOr<kv::WriteResult>> Coordinator::CommitWrite(CommitRequest request, MonoTime deadline,
                                                         AnswerOrigin* origin) {
  const std::shared_ptr<const DirectoryImage> image = calls_->client().image();
  calls_->NoteBegun(request.txn);
  request.coordinator = calls_->client().self();
  if (image->cluster_version() < kBranchesVersion) request.no_wait = false;
  StatusOr<CommitPlan> plan = PlanCommit(request, *image);
  if (!plan.ok()) co_return plan.status();
  Finisher::Ending ending{.txn = request.txn,
                          .anchor = plan->anchor,
                          .valid_until_ms = plan->valid_until_ms,
                          .spans = {},
                          .hurried = request.holds_locks,
                          .has_session = static_cast<bool>(request.session)};
  for (const CommitPlan::Part& part : plan->parts) ending.spans.push_back(part.span);
  const bool one_phase = plan->one_phase();
  std::vector<CommitPlan::Part> parts = std::move(plan->parts);
  const MonoTime prepare_by = std::min(deadline, request.expires - kAbortMargin);
  const std::vector<GatewayAnswer> answers = co_await calls_->Prepare(std::move(parts), prepare_by);
  Outcome outcome = OutcomeOf(answers);
  if (prepare_by < deadline && ReasonOf(outcome.refused) == Reason::kDeadlineExceeded) {
    outcome.refused = Error(Reason::kTxnAborted,
                            "the commit expired while it waited for a lock or for a shard's "
                            "leader: retry the transaction");
  }
  if (origin != nullptr && answers.front().status.ok()) *origin = answers.front().origin;
  const bool ended = outcome.first || !outcome.refused.ok();  // it will not be committed
  const bool prepared = !ended && outcome.open.ok();
  ending.commit = prepared ? outcome.latest : Timestamp();
  kv::WriteResult result;
  result.affected = request.session.affected;
  // In a combined commit, a repeated prepare may have met the session results of its own commit.
  const bool met_session =
      request.combined != 0 && ReasonOf(outcome.refused) == Reason::kSessionExpired;
  const bool refused_for_now =
      ended && !outcome.first && (MightPassLater(outcome.refused) || met_session);
  const bool settled_perhaps = prepared && outcome.tried_before && !one_phase;
  if (refused_for_now || settled_perhaps || (!prepared && !ended)) {
    const StatusOr<Timestamp> found = co_await LookUp(std::move(ending), deadline);
    if (refused_for_now && ReasonOf(found.status()) == Reason::kTxnAborted) {
      co_return outcome.refused;
    }
    if (!found.ok()) co_return found.status();
    result.timestamp = *found;
    co_return result;
  }
  if (!one_phase) finisher_.Add(std::move(ending));
  if (outcome.first) co_return *outcome.first;
  if (!prepared) co_return outcome.refused;
  result.timestamp = outcome.latest;
  co_return result;
}

// It is not known whether all parts were prepared, or ever will be, or whether they were committed
// already. Whatever the record says then, it is the end.
Task<StatusOr<Timestamp>> Coordinator::LookUp(Finisher::Ending ending, MonoTime deadline) {
  const MonoTime until = std::max(deadline, calls_->client().Now() + std::chrono::seconds(1));
  std::string anchor = ending.anchor;
  const kv::TxnDecide decide{.commit = ending.commit, .valid_until_ms = ending.valid_until_ms};
  const StatusOr<Timestamp> end =
      co_await calls_->Decide(ending.txn, std::move(anchor), decide, until);
  ending.decided = TxnCalls::IsKnown(end);
  const bool decided = ending.decided;
  if (end.ok()) ending.commit = *end;
  finisher_.Add(std::move(ending));
  if (decided) co_return end;
  if (Planted(Plant::kTxnPerhapsMeansNo)) {
    co_return Error(Reason::kTxnAborted, "the transaction's groups did not respond in time");
  }
  co_return GivenUp(true,
                    fmt::format("the commit could not be confirmed ({})", MessageOf(end.status())));
}

}  // namespace flotilla
