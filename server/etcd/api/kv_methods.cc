#include <set>
#include <utility>

#include "base/planted.h"
#include "server/etcd/api/members.h"
#include "server/etcd/api/methods.h"
#include "server/etcd/api/range.h"
#include "server/etcd/api/txn_runner.h"

namespace flotilla::etcd {
namespace {

// `etcdctl endpoint health` takes any response to this read for health. In etcd it waits while the
// member catches up, and while any key is unavailable.
bool IsHealthProbe(const pb::RangeRequest& request) {
  return request.key() == "health" && request.range_end().empty() && !request.serializable();
}

Task<Status> AwaitHealth(const Context* context) {
  constexpr Duration kHealthPause = std::chrono::milliseconds(100);
  const Backend& backend = context->backend();
  if (IsLearner(*backend.node().DirectoryView(), backend.node().gateway().self()))
    co_return ErrorOf(absl::StatusCode::kUnavailable, "etcdserver: rpc not supported for learner");
  for (const MonoTime deadline = backend.Deadline();;) {
    const std::string failure =
        context->shared->health.CheckCluster(backend.node(), context->keyspace_name());
    if (failure.empty()) co_return absl::OkStatus();
    if (backend.client().Now() >= deadline)
      co_return ErrorOf(absl::StatusCode::kUnavailable, "flotilla: " + failure);
    CO_RETURN_IF_ERROR(co_await context->Pause(kHealthPause));
  }
}

Task<Status> ServeRange(Context* context, const pb::RangeRequest* request,
                        pb::RangeResponse* response, Delivery delivery) {
  CO_RETURN_IF_ERROR(Validate(*request));
  if (IsHealthProbe(*request)) CO_RETURN_IF_ERROR(co_await AwaitHealth(context));
  CO_RETURN_IF_ERROR(context->Check(auth::Permission::kRead, Span::Of(*request)));
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await context->BeginReading(request->serializable()));
  if (!context->stale_since)
    context->shared->read_listeners.OnRead(context->keyspace.id, request->key(), now);
  const Snapshot present(context, now);
  Task<Status> read = request->revision() > 0
                          ? ReadPastRange(context, now, request, response, delivery)
                          : ReadRange(&present, request, response, delivery);
  CO_RETURN_IF_ERROR(co_await std::move(read));
  context->FillHeader(now, *response);
  co_return absl::OkStatus();
}

void AddLeases(const pb::TxnRequest& request, std::set<std::int64_t>& leases) {
  for (const auto* const branch : {&request.success(), &request.failure()}) {
    for (const pb::RequestOp& op : *branch) {
      if (op.request_put().lease() != 0) leases.insert(op.request_put().lease());
      if (op.has_request_txn()) AddLeases(op.request_txn(), leases);
    }
  }
}

Task<Status> ServeTxn(Context* context, pb::TxnRequest* request, pb::TxnResponse* response,
                      Delivery deleted) {
  CO_RETURN_IF_ERROR(Validate(*request, context->shared->settings.limits));
  CO_RETURN_IF_ERROR(Authorize(*request, context->permit, context->keyspace_name()));
  std::set<std::int64_t> leases;
  if (ChecksLeaseKeys(*context)) AddLeases(*request, leases);
  for (const std::int64_t lease : leases)
    CO_RETURN_IF_ERROR(co_await CheckLeaseKeys(context, lease, auth::Permission::kWrite));
  if (context->IsOutOfSpace() && MayPut(*request)) co_return ErrorOf(Failure::kNoSpace);
  TxnRunner runner(context, request, response, deleted);
  Status status = co_await runner.Run();
  co_return status;
}

}  // namespace

Task<Status> Range(Context* context, pb::RangeRequest* request, pb::RangeResponse* response) {
  return ServeRange(context, request, response, Delivery::kParts);
}

Task<Status> RangeStream(Context* context) {
  CO_ASSIGN_OR_RETURN(const auto message, co_await context->call->AwaitRequest());
  const auto* const request = static_cast<const pb::RangeRequest*>(message.get());
  CO_RETURN_IF_ERROR(co_await context->AwaitPermit());
  pb::RangeStreamResponse last;
  CO_RETURN_IF_ERROR(
      co_await ServeRange(context, request, last.mutable_range_response(), Delivery::kStream));
  context->BeginSending();
  Status sent = co_await context->call->Send(&last);
  co_return sent;
}

Task<Status> Txn(Context* context, pb::TxnRequest* request, pb::TxnResponse* response) {
  return ServeTxn(context, request, response, Delivery::kWhole);
}

Task<Status> Put(Context* context, pb::PutRequest* request, pb::PutResponse* response) {
  const LeaseId lease = context->keyspace.leases.ToStored(request->lease());
  pb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->Swap(request);
  pb::TxnResponse result;
  const Status status = co_await Txn(context, &txn, &result);
  // Outside a transaction, etcd looks for the lease first.
  if (!status.ok() && status == ErrorOf(Failure::kKeyNotFound)) {
    CO_RETURN_IF_ERROR(co_await CheckLeaseExists(context, lease));
  }
  CO_RETURN_IF_ERROR(status);
  response->Swap(result.mutable_responses(0)->mutable_response_put());
  response->mutable_header()->Swap(result.mutable_header());
  co_return absl::OkStatus();
}

Task<Status> DeleteRange(Context* context, pb::DeleteRangeRequest* request,
                         pb::DeleteRangeResponse* response) {
  pb::TxnRequest txn;
  txn.add_success()->mutable_request_delete_range()->Swap(request);
  pb::TxnResponse result;
  CO_RETURN_IF_ERROR(co_await ServeTxn(context, &txn, &result, Delivery::kDeletedParts));
  response->Swap(result.mutable_responses(0)->mutable_response_delete_range());
  response->mutable_header()->Swap(result.mutable_header());
  co_return absl::OkStatus();
}

Task<Status> Compact(Context* context, pb::CompactionRequest* request,
                     pb::CompactionResponse* response) {
  Backend& backend = context->backend();
  CO_RETURN_IF_ERROR(context->Check(auth::Permission::kWrite, Span()));
  CO_RETURN_IF_ERROR(co_await context->RefreshKeyspace());
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await backend.Present());
  const std::int64_t revision = request->revision();
  const std::int64_t compacted = context->keyspace.compacted;
  if (revision <= (compacted == 0 ? -1 : compacted)) co_return ErrorOf(Failure::kCompacted);
  if (revision > context->keyspace.revisions.Of(now)) co_return ErrorOf(Failure::kFutureRevision);
  const DirectoryAnswer answer = co_await AwaitCallback<DirectoryAnswer>([&](auto done) {
    backend.node().ChangeDirectory(
        AlterKeyspaceCall{.name = Planted(Plant::kTenantCompactsOthers) ? backend.common_keyspace()
                                                                        : context->keyspace_name(),
                          .compact_to = revision},
        backend.Deadline(), std::move(done));
  });
  context->AuditChange(*request, answer.status);
  context->FillHeader(now, *response);
  co_return answer.status;
}

}  // namespace flotilla::etcd
