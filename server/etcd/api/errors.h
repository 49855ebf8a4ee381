// etcd's errors. Clients recognize them by their code and their exact text.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "base/task_status.h"

namespace flotilla::etcd {

enum class Failure : std::uint8_t {
  kEmptyKey,
  kKeyNotFound,
  kValueProvided,
  kLeaseProvided,
  kTooManyOperations,
  kDuplicateKey,
  kInvalidSort,
  kRequestTooLarge,
  kCompacted,
  kFutureRevision,
  kNoSpace,
  kTooManyRequests,
  kLeaseNotFound,
  kLeaseExists,
  kLeaseTtlTooLarge,
  kEmptyUser,
  kLoginFailed,
  kInvalidToken,
  kPermissionDenied,
  kAuthNotEnabled,
  kNoLeader,
  kStopped,
  kTimedOut,
  kCorrupt,
  kRootUserMissing,
  kUserExists,
  kUserNotFound,
  kRoleExists,
  kRoleNotFound,
  kEmptyRole,
  kRoleNotGranted,
  kPermissionNotGranted,
  kNoPermissionGiven,
  kInvalidAuthChange,
  kPeerUrlExists,
  kBadMemberUrls,
  kMemberNotFound,
  kNotLearner,
  kLearnerNotReady,
  kTooFewMembers,
  kNotLeader,
  kBadTransferee,
};

Status ErrorOf(Failure failure);
// An error that ToEtcdError() leaves as it is.
Status ErrorOf(absl::StatusCode code, std::string_view text);
inline Status CanceledError() { return ErrorOf(absl::StatusCode::kCancelled, "context canceled"); }
bool IsEtcdError(const Status& status);
// For metrics: gives one of the errors above the nearest of Flotilla's reasons.
Status WithReason(const Status& status);
// What a client is told. An error that etcd does not have keeps its text, after `flotilla: `.
Status ToEtcdError(const Status& status);
// Whether the cause of such an error can end by itself, or be absent on another node.
bool MayPass(const Status& etcd_error);
// The error of a gRPC method that is not served.
Status UnimplementedError(std::string_view path);

}  // namespace flotilla::etcd
