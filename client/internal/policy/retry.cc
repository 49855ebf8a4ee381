#include "client/internal/policy/retry.h"

#include <fmt/format.h>

namespace flotilla::client {
namespace {

constexpr std::uint32_t kRedirectsAtOnceMax = 2;

// Errors that could come from anywhere on the way: they say nothing of the write's effect.
bool LeavesOpen(Reason reason) {
  return reason == Reason::kOutcomeUnknown || reason == Reason::kInternal ||
         reason == Reason::kCancelled;
}

}  // namespace

Judgement JudgeFailure(const Status& error, bool is_write, std::uint32_t redirects) {
  const Reason reason = ReasonOf(error);
  const bool perhaps = is_write && LeavesOpen(reason);
  switch (InfoOf(reason).retry) {
    case Retry::kRefreshRoute:
      return {redirects < kRedirectsAtOnceMax ? NextStep::kRetryAtOnce : NextStep::kRetryLater,
              perhaps};
    case Retry::kSafe:
      // The time is up there, and will be here in a moment; or the keyspace is to refuse.
      if (reason == Reason::kDeadlineExceeded || reason == Reason::kLagBoundReached) {
        return {NextStep::kFinish, perhaps};
      }
      return {NextStep::kRetryLater, perhaps};
    case Retry::kCheckOutcome:
      return {NextStep::kRetryLater, perhaps};
    case Retry::kRestartTxn:
    case Retry::kNever:
      break;
  }
  return {NextStep::kFinish, perhaps};
}

Status FinalError(const Status& error, bool perhaps) {
  const Reason reason = ReasonOf(error);
  // A forgotten session says nothing of the attempts before.
  const bool settles = HoldsForEarlierAttempts(reason) && reason != Reason::kSessionExpired;
  if (!perhaps || settles) return error;
  return Error(
      Reason::kOutcomeUnknown,
      fmt::format("the write may or may not have happened ({}: {}); read the key to find out",
                  InfoOf(reason).name, MessageOf(error)),
      MetadataOf(error));
}

Status UnfitResponse() {
  return Error(Reason::kInternal,
               "the node's response does not match the request: upgrade the client or the server");
}

bool MayRunAgain(const Status& error) {
  switch (InfoOf(ReasonOf(error)).retry) {
    case Retry::kSafe:
    case Retry::kRefreshRoute:
    case Retry::kRestartTxn:
      return true;
    case Retry::kCheckOutcome:
    case Retry::kNever:
      break;
  }
  return false;
}

}  // namespace flotilla::client
