#include "server/etcd/api/errors.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>

#include "absl/strings/cord.h"

namespace flotilla::etcd {
namespace {

using Code = absl::StatusCode;

constexpr char kFinalErrorMark[] = "flotilla/etcd";

struct FailureText {
  Failure failure;
  Code code;
  std::string_view text;
};
constexpr FailureText kFailureTexts[] = {
    {Failure::kEmptyKey, Code::kInvalidArgument, "key is not provided"},
    {Failure::kKeyNotFound, Code::kInvalidArgument, "key not found"},
    {Failure::kValueProvided, Code::kInvalidArgument, "value is provided"},
    {Failure::kLeaseProvided, Code::kInvalidArgument, "lease is provided"},
    {Failure::kTooManyOperations, Code::kInvalidArgument, "too many operations in txn request"},
    {Failure::kDuplicateKey, Code::kInvalidArgument, "duplicate key given in txn request"},
    {Failure::kInvalidSort, Code::kInvalidArgument, "invalid sort option"},
    {Failure::kRequestTooLarge, Code::kInvalidArgument, "request is too large"},
    {Failure::kCompacted, Code::kOutOfRange, "mvcc: required revision has been compacted"},
    {Failure::kFutureRevision, Code::kOutOfRange, "mvcc: required revision is a future revision"},
    {Failure::kNoSpace, Code::kResourceExhausted, "mvcc: database space exceeded"},
    {Failure::kTooManyRequests, Code::kResourceExhausted, "too many requests"},
    {Failure::kLeaseNotFound, Code::kNotFound, "requested lease not found"},
    {Failure::kLeaseExists, Code::kFailedPrecondition, "lease already exists"},
    {Failure::kLeaseTtlTooLarge, Code::kOutOfRange, "too large lease TTL"},
    {Failure::kEmptyUser, Code::kInvalidArgument, "user name is empty"},
    {Failure::kLoginFailed, Code::kInvalidArgument,
     "authentication failed, invalid user ID or password"},
    {Failure::kInvalidToken, Code::kUnauthenticated, "invalid auth token"},
    {Failure::kPermissionDenied, Code::kPermissionDenied, "permission denied"},
    {Failure::kAuthNotEnabled, Code::kFailedPrecondition, "authentication is not enabled"},
    {Failure::kNoLeader, Code::kUnavailable, "no leader"},
    {Failure::kStopped, Code::kUnavailable, "server stopped"},
    {Failure::kTimedOut, Code::kUnavailable, "request timed out"},
    {Failure::kCorrupt, Code::kDataLoss, "corrupt cluster"},
    {Failure::kRootUserMissing, Code::kFailedPrecondition, "root user does not exist"},
    {Failure::kUserExists, Code::kFailedPrecondition, "user name already exists"},
    {Failure::kUserNotFound, Code::kFailedPrecondition, "user name not found"},
    {Failure::kRoleExists, Code::kFailedPrecondition, "role name already exists"},
    {Failure::kRoleNotFound, Code::kFailedPrecondition, "role name not found"},
    {Failure::kEmptyRole, Code::kInvalidArgument, "role name is empty"},
    {Failure::kRoleNotGranted, Code::kFailedPrecondition, "role is not granted to the user"},
    {Failure::kPermissionNotGranted, Code::kFailedPrecondition,
     "permission is not granted to the role"},
    {Failure::kNoPermissionGiven, Code::kInvalidArgument, "permission not given"},
    {Failure::kInvalidAuthChange, Code::kInvalidArgument, "invalid auth management"},
    {Failure::kPeerUrlExists, Code::kFailedPrecondition, "Peer URLs already exists"},
    {Failure::kBadMemberUrls, Code::kInvalidArgument, "given member URLs are invalid"},
    {Failure::kMemberNotFound, Code::kNotFound, "member not found"},
    {Failure::kNotLearner, Code::kFailedPrecondition, "can only promote a learner member"},
    {Failure::kLearnerNotReady, Code::kFailedPrecondition,
     "can only promote a learner member which is in sync with leader"},
    {Failure::kTooFewMembers, Code::kFailedPrecondition,
     "re-configuration failed due to not enough started members"},
    {Failure::kNotLeader, Code::kFailedPrecondition, "not leader"},
    {Failure::kBadTransferee, Code::kFailedPrecondition, "bad leader transferee"},
};

std::optional<Failure> FailureOf(Reason reason) {
  switch (reason) {
    case Reason::kTimestampTooOld:
      return Failure::kCompacted;
    case Reason::kLeaseNotFound:
      return Failure::kLeaseNotFound;
    case Reason::kUserExists:
      return Failure::kUserExists;
    case Reason::kUserNotFound:
      return Failure::kUserNotFound;
    case Reason::kRoleExists:
      return Failure::kRoleExists;
    case Reason::kRoleNotFound:
      return Failure::kRoleNotFound;
    case Reason::kDiskFull:
    case Reason::kQuotaExceeded:
      return Failure::kNoSpace;
    case Reason::kOverloaded:
    case Reason::kLimitExceeded:
      return Failure::kTooManyRequests;
    case Reason::kUnauthenticated:
      return Failure::kInvalidToken;
    case Reason::kPermissionDenied:
      return Failure::kPermissionDenied;
    case Reason::kConsistencyUnavailable:
      return Failure::kNoLeader;
    case Reason::kNodeStopping:
      return Failure::kStopped;
    case Reason::kDataDamaged:
      return Failure::kCorrupt;
    case Reason::kDeadlineExceeded:
    case Reason::kOutcomeUnknown:
    case Reason::kSessionExpired:
      return Failure::kTimedOut;
    default:
      if (InfoOf(reason).retry == Retry::kRestartTxn) return Failure::kTimedOut;
      if (InfoOf(reason).code == Code::kUnavailable) return Failure::kNoLeader;
      return std::nullopt;
  }
}

}  // namespace

Status ErrorOf(Failure failure) {
  const FailureText& row = *std::ranges::find(kFailureTexts, failure, &FailureText::failure);
  return ErrorOf(row.code, fmt::format("etcdserver: {}", row.text));
}

Status ErrorOf(absl::StatusCode code, std::string_view text) {
  Status status(code, std::string(text));
  status.SetPayload(kFinalErrorMark, absl::Cord());
  return status;
}

bool IsEtcdError(const Status& status) { return status.GetPayload(kFinalErrorMark).has_value(); }

Status WithReason(const Status& status) {
  if (!IsEtcdError(status)) return status;
  for (const Reason reason : {Reason::kNoQuorum, Reason::kOverloaded, Reason::kCancelled}) {
    if (InfoOf(reason).code == status.code()) return Error(reason, MessageOf(status));
  }
  return Error(Reason::kBadRequest, MessageOf(status));
}

Status ToEtcdError(const Status& status) {
  if (status.ok() || IsEtcdError(status)) return status;
  if (const std::optional<Failure> failure = FailureOf(ReasonOf(status))) return ErrorOf(*failure);
  return ErrorOf(status.code(), fmt::format("flotilla: {}", MessageOf(status)));
}

bool MayPass(const Status& etcd_error) {
  return absl::IsUnavailable(etcd_error) || etcd_error == ErrorOf(Failure::kTooManyRequests) ||
         etcd_error == ErrorOf(Failure::kNoSpace) || etcd_error == ErrorOf(Failure::kCorrupt);
}

Status UnimplementedError(std::string_view path) {
  if (path.ends_with("Maintenance/Downgrade")) {
    return ErrorOf(Code::kUnimplemented,
                   "flotilla: the etcd API does not offer this call: use `kvctl upgrade status`");
  }
  return ErrorOf(Code::kUnimplemented,
                 path.starts_with("/flotilla.")
                     ? "this address serves the etcd API: use the node's --listen address"
                     : "flotilla: the etcd API has no such method");
}

}  // namespace flotilla::etcd
