#include "server/v1/codec/authorize.h"

namespace flotilla {
namespace {

using auth::Permission;
using auth::Permit;

template <class Request>
Status CheckBounds(const Request& request, Permission permission, std::string_view keyspace,
                   const Permit& permit) {
  if (request.prefix().empty()) {
    return permit.CheckRange(permission, keyspace, request.start(), request.end());
  }
  const auth::KeyRange range = auth::KeyRange::OfPrefix(request.prefix());
  return permit.CheckRange(permission, keyspace, range.start, range.end);
}

Status CheckEachKey(const google::protobuf::RepeatedPtrField<std::string>& keys,
                    Permission permission, std::string_view keyspace, const Permit& permit) {
  RETURN_IF_ERROR(permit.CheckSees(keyspace));
  for (const std::string& key : keys) RETURN_IF_ERROR(permit.CheckKey(permission, keyspace, key));
  return absl::OkStatus();
}

// `holder` is a request's header, or a transaction's first request.
template <class Holder>
Status CheckFence(const Holder& holder, const Permit& permit) {
  if (!holder.has_fence()) return absl::OkStatus();
  return permit.CheckKey(Permission::kRead, holder.fence().keyspace(), holder.fence().key());
}

template <class Operation>
Status CheckConditionalWrite(const Operation& write, std::string_view keyspace,
                             const Permit& permit) {
  RETURN_IF_ERROR(permit.CheckKey(Permission::kWrite, keyspace, write.key()));
  return write.has_condition() ? permit.CheckKey(Permission::kRead, keyspace, write.key())
                               : absl::OkStatus();
}

Status CheckBatchOperation(const v1::WriteOperation& operation, std::string_view keyspace,
                           const Permit& permit) {
  switch (operation.operation_case()) {
    case v1::WriteOperation::kPut:
      return CheckConditionalWrite(operation.put(), keyspace, permit);
    case v1::WriteOperation::kDelete:
      return CheckConditionalWrite(operation.delete_(), keyspace, permit);
    case v1::WriteOperation::kDeleteRange:
      return permit.CheckRange(Permission::kWrite, keyspace, operation.delete_range().start(),
                               operation.delete_range().end());
    case v1::WriteOperation::OPERATION_NOT_SET:
      break;
  }
  return absl::OkStatus();
}

template <class Step>
std::string_view KeyspaceNamedBy(const Step& step, std::string_view fallback) {
  return step.has_keyspace() ? step.keyspace() : fallback;
}

template <class Step>
Status CheckStepKey(const Step& step, Permission permission, std::string_view fallback,
                    const Permit& permit) {
  return permit.CheckKey(permission, KeyspaceNamedBy(step, fallback), step.key());
}

// Runs `check` for each permission that the read needs.
template <class Read, class Check>
Status CheckLockingRead(const Read& read, Check check) {
  RETURN_IF_ERROR(check(Permission::kRead));
  const bool for_update = read.has_lock() && read.lock().strength() != v1::LOCK_STRENGTH_SHARE;
  return for_update ? check(Permission::kWrite) : absl::OkStatus();
}

Status CheckTxnGet(const v1::TxnGet& get, std::string_view fallback, const Permit& permit) {
  return CheckLockingRead(
      get, [&](Permission needed) { return CheckStepKey(get, needed, fallback, permit); });
}

// A transaction that uses only other keyspaces may still name `default`, which always exists.
Status CheckFallback(const std::string& keyspace, const Permit& permit) {
  return keyspace.empty() || keyspace == "default" ? absl::OkStatus() : permit.CheckSees(keyspace);
}

Status CheckBranchOperation(const v1::ExecuteOperation& operation, std::string_view fallback,
                            const Permit& permit) {
  switch (operation.operation_case()) {
    case v1::ExecuteOperation::kPut:
      return CheckStepKey(operation.put(), Permission::kWrite, fallback, permit);
    case v1::ExecuteOperation::kDelete:
      return CheckStepKey(operation.delete_(), Permission::kWrite, fallback, permit);
    case v1::ExecuteOperation::kGet:
      return CheckTxnGet(operation.get(), fallback, permit);
    case v1::ExecuteOperation::OPERATION_NOT_SET:
      break;
  }
  return absl::OkStatus();
}

}  // namespace

Status CheckKeys(const v1::GetRequest& request, const Permit& permit) {
  return permit.CheckKey(Permission::kRead, request.header().keyspace(), request.key());
}

Status CheckKeys(const v1::HistoryRequest& request, const Permit& permit) {
  return permit.CheckKey(Permission::kRead, request.header().keyspace(), request.key());
}

Status CheckKeys(const v1::BatchGetRequest& request, const Permit& permit) {
  return CheckEachKey(request.keys(), Permission::kRead, request.header().keyspace(), permit);
}

Status CheckKeys(const v1::PutRequest& request, const Permit& permit) {
  RETURN_IF_ERROR(CheckFence(request.header(), permit));
  return permit.CheckKey(Permission::kWrite, request.header().keyspace(), request.key());
}

Status CheckKeys(const v1::DeleteRequest& request, const Permit& permit) {
  RETURN_IF_ERROR(CheckFence(request.header(), permit));
  return permit.CheckKey(Permission::kWrite, request.header().keyspace(), request.key());
}

Status CheckKeys(const v1::DeleteRangeRequest& request, const Permit& permit) {
  RETURN_IF_ERROR(CheckFence(request.header(), permit));
  return permit.CheckRange(Permission::kWrite, request.header().keyspace(), request.start(),
                           request.end());
}

Status CheckKeys(const v1::CompareAndSetRequest& request, const Permit& permit) {
  RETURN_IF_ERROR(CheckFence(request.header(), permit));
  return CheckConditionalWrite(request, request.header().keyspace(), permit);
}

Status CheckKeys(const v1::BatchRequest& request, const Permit& permit) {
  RETURN_IF_ERROR(CheckFence(request.header(), permit));
  RETURN_IF_ERROR(permit.CheckSees(request.header().keyspace()));
  for (const v1::WriteOperation& operation : request.operations()) {
    RETURN_IF_ERROR(CheckBatchOperation(operation, request.header().keyspace(), permit));
  }
  return absl::OkStatus();
}

Status CheckKeys(const v1::ScanRequest& request, const Permit& permit) {
  return CheckBounds(request, Permission::kRead, request.header().keyspace(), permit);
}

Status CheckKeys(const v1::AggregateRequest& request, const Permit& permit) {
  return CheckBounds(request, Permission::kRead, request.header().keyspace(), permit);
}

Status CheckKeys(const v1::Request& request, const Permit& permit) {
  switch (request.request_case()) {
    case v1::Request::kGet:
      return CheckKeys(request.get(), permit);
    case v1::Request::kBatchGet:
      return CheckKeys(request.batch_get(), permit);
    case v1::Request::kPut:
      return CheckKeys(request.put(), permit);
    case v1::Request::kDelete:
      return CheckKeys(request.delete_(), permit);
    case v1::Request::kDeleteRange:
      return CheckKeys(request.delete_range(), permit);
    case v1::Request::kCompareAndSet:
      return CheckKeys(request.compare_and_set(), permit);
    case v1::Request::kBatch:
      return CheckKeys(request.batch(), permit);
    case v1::Request::kScan:
      return CheckKeys(request.scan(), permit);
    case v1::Request::REQUEST_NOT_SET:
      break;
  }
  return absl::OkStatus();
}

Status CheckKeys(const v1::ExecuteRequest& request, const Permit& permit) {
  RETURN_IF_ERROR(CheckFence(request, permit));
  RETURN_IF_ERROR(CheckFallback(request.keyspace(), permit));
  for (const v1::Comparison& comparison : request.compare()) {
    RETURN_IF_ERROR(CheckStepKey(comparison, Permission::kRead, request.keyspace(), permit));
  }
  for (const auto* const branch : {&request.success(), &request.failure()}) {
    for (const v1::ExecuteOperation& operation : *branch) {
      RETURN_IF_ERROR(CheckBranchOperation(operation, request.keyspace(), permit));
    }
  }
  return absl::OkStatus();
}

Status AuthorizeStep(const v1::TxnRequest& request, std::string_view fallback,
                     const Permit& permit) {
  if (!permit.enforced() || request.has_roll_back()) return absl::OkStatus();
  if (!request.has_commit()) {
    const bool begins = request.has_begin() || request.has_execute();
    RETURN_IF_ERROR(permit.CountRequest(/*may_borrow=*/!begins));
  }
  RETURN_IF_ERROR(permit.CheckCurrent());
  switch (request.request_case()) {
    case v1::TxnRequest::kBegin:
      RETURN_IF_ERROR(CheckFence(request.begin(), permit));
      return CheckFallback(request.begin().keyspace(), permit);
    case v1::TxnRequest::kGet:
      return CheckTxnGet(request.get(), fallback, permit);
    case v1::TxnRequest::kBatchGet:
      return CheckLockingRead(request.batch_get(), [&](Permission needed) {
        return CheckEachKey(request.batch_get().keys(), needed,
                            KeyspaceNamedBy(request.batch_get(), fallback), permit);
      });
    case v1::TxnRequest::kScan:
      return CheckLockingRead(request.scan(), [&](Permission needed) {
        return CheckBounds(request.scan(), needed, KeyspaceNamedBy(request.scan(), fallback),
                           permit);
      });
    case v1::TxnRequest::kPut:
      return CheckStepKey(request.put(), Permission::kWrite, fallback, permit);
    case v1::TxnRequest::kDelete:
      return CheckStepKey(request.delete_(), Permission::kWrite, fallback, permit);
    case v1::TxnRequest::kExecute:
      return CheckKeys(request.execute(), permit);
    case v1::TxnRequest::kSetSavepoint:
    case v1::TxnRequest::kRollBackTo:
    case v1::TxnRequest::kCommit:
    case v1::TxnRequest::kRollBack:
    case v1::TxnRequest::REQUEST_NOT_SET:
      break;
  }
  return absl::OkStatus();
}

Status AuthorizeShardLocks(const v1::TxnScan& scan, std::string_view fallback,
                           const Permit& permit) {
  return CheckLockingRead(scan, [&](Permission needed) {
    return permit.CheckRange(needed, KeyspaceNamedBy(scan, fallback), "", "");
  });
}

}  // namespace flotilla
