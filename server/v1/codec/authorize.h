// Checks the keys that a request names against a permit, before the request is decoded. An error
// therefore tells nothing about keyspaces that the caller may not use.
//
// A condition needs read permission. A lock for update needs write permission.
#pragma once

#include <string_view>

#include "base/status.h"
#include "flotilla/v1/kv.pb.h"
#include "flotilla/v1/transactions.pb.h"
#include "server/auth/caller.h"

namespace flotilla {

Status CheckKeys(const v1::GetRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::BatchGetRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::PutRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::DeleteRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::DeleteRangeRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::CompareAndSetRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::BatchRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::ScanRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::AggregateRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::HistoryRequest& request, const auth::Permit& permit);
Status CheckKeys(const v1::Request& request, const auth::Permit& permit);
// Both branches must be allowed, whichever runs.
Status CheckKeys(const v1::ExecuteRequest& request, const auth::Permit& permit);

// Counts the request against the user's rate, and checks it. OK while authentication is off.
template <class Request>
Status Authorize(const Request& request, const auth::Permit& permit) {
  if (!permit.enforced()) return absl::OkStatus();
  RETURN_IF_ERROR(permit.CountRequest());
  RETURN_IF_ERROR(permit.CheckCurrent());
  return CheckKeys(request, permit);
}

// The same for a request of a transaction whose keyspace is `fallback`.
Status AuthorizeStep(const v1::TxnRequest& request, std::string_view fallback,
                     const auth::Permit& permit);
// For a scan that locks whole shards, as it does in a hash keyspace.
Status AuthorizeShardLocks(const v1::TxnScan& scan, std::string_view fallback,
                           const auth::Permit& permit);

}  // namespace flotilla
