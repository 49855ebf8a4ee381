// Locks and elections use the keys that etcd's client libraries do, so the two exclude each other:
// a contender puts NAME/LEASE, and the key that was created first is the holder. It waits in the
// node's lock queues (node/lease/lock_queues.h), so it also excludes the native API's contenders.
#include <fmt/format.h>

#include <atomic>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "server/etcd/api/methods.h"
#include "server/etcd/api/range.h"
#include "server/etcd/api/update_inbox.h"

namespace flotilla::etcd {
namespace {

using v3electionpb::LeaderKey;

// A contender without a lease gets one that nobody renews.
constexpr std::int64_t kOwnLeaseSeconds = 60;

Status RecipeError(std::string_view text) { return ErrorOf(absl::StatusCode::kUnknown, text); }

// etcd's own services are clients of its store, and pass on the text of an error without its code.
Status WithoutCode(const Status& error) {
  const Status told = ToEtcdError(error);
  return absl::IsNotFound(told) || absl::IsInvalidArgument(told) ? RecipeError(MessageOf(told))
                                                                 : error;
}

Span QueueOf(const std::string& name) { return {name + '/', name + '0'}; }

pb::RangeRequest FirstCreated(const std::string& name) {
  const Span queue = QueueOf(name);
  pb::RangeRequest request;
  request.set_key(queue.start);
  request.set_range_end(queue.end);
  request.set_sort_target(pb::RangeRequest::CREATE);
  request.set_sort_order(pb::RangeRequest::ASCEND);
  request.set_limit(1);
  return request;
}

// Puts `value`, or deletes if that is null, provided that the key has the contender's creation
// revision. Otherwise it reads the key.
Task<StatusOr<pb::TxnResponse>> WriteContender(Context* context, const LeaderKey* contender,
                                               const std::string* value) {
  pb::TxnRequest txn;
  pb::Compare& compare = *txn.add_compare();
  compare.set_key(contender->key());
  compare.set_target(pb::Compare::CREATE);
  compare.set_create_revision(contender->rev());
  if (value == nullptr) {
    txn.add_success()->mutable_request_delete_range()->set_key(contender->key());
  } else {
    pb::PutRequest& put = *txn.add_success()->mutable_request_put();
    put.set_key(contender->key());
    put.set_value(*value);
    put.set_lease(contender->lease());
  }
  txn.add_failure()->mutable_request_range()->set_key(contender->key());
  pb::TxnResponse response;
  const Status status = co_await Txn(context, &txn, &response);
  CO_RETURN_IF_ERROR(WithoutCode(status));
  co_return response;
}

// Returns the timestamp of the first change after `after`.
Task<StatusOr<Timestamp>> AwaitChange(Context* context, Span span, Timestamp after) {
  const auto inbox = std::make_shared<UpdateInbox>(*context);
  const std::unique_ptr<WatchStream> stream = context->backend().node().feeds().Open(inbox);
  stream->Add({{.range = {context->keyspace.id, span.start, span.end}, .after = after}});
  for (;;) {
    CO_RETURN_IF_ERROR(co_await context->call->Wait());
    CO_RETURN_IF_ERROR(co_await context->AwaitPermit());
    CO_RETURN_IF_ERROR(context->Check(auth::Permission::kRead, span));
    std::vector<WatchUpdate> updates;
    stream->Consumed(inbox->MoveTo(updates));
    for (const WatchUpdate& update : updates) {
      CO_RETURN_IF_ERROR(update.error);
      if (!update.changes.empty()) co_return update.changes.front()->timestamp;
    }
  }
}

// The result of a wait for a lock, which comes on any thread.
struct LockTurn {
  StatusOr<AcquireResult> result;
  std::atomic<bool> done{false};
};

// Returns a timestamp at which the contender's key exists and is the oldest.
Task<StatusOr<Timestamp>> AwaitTurn(Context* context, const LeaderKey* contender) {
  const auto turn = std::make_shared<LockTurn>();
  const NamedLocks::Interrupt interrupt = context->backend().node().named_locks().Acquire(
      {.lock = {context->keyspace.id, contender->name()}, .queued_key = contender->key()},
      [turn, call = context->call](StatusOr<AcquireResult> result) {
        turn->result = std::move(result);
        turn->done = true;
        call->Wake();
      });
  while (!turn->done) {
    Status allowed = co_await context->call->Wait();
    if (allowed.ok()) allowed = co_await context->AwaitPermit();
    if (allowed.ok()) allowed = context->Check(auth::Permission::kRead, QueueOf(contender->name()));
    if (allowed.ok()) continue;
    interrupt();
    co_return allowed;
  }
  const StatusOr<AcquireResult>& result = turn->result;
  if (!result.ok() && ReasonOf(result.status()) != Reason::kLockLost) co_return result.status();
  // The key may have been deleted, and put again by another call.
  if (!result.ok() || context->keyspace.revisions.Of(result->holder.token) != contender->rev()) {
    co_return RecipeError("mutex: session is expired");
  }
  co_return result->as_of;
}

// Takes the name and the lease from `contender`, and fills in the rest. Without a value, a key that
// is queued already keeps its own.
Task<StatusOr<Timestamp>> Contend(Context* context, LeaderKey* contender,
                                  const std::string* value) {
  CO_RETURN_IF_ERROR(context->Check(auth::Permission::kRead, QueueOf(contender->name())));
  if (contender->lease() == 0) {
    pb::LeaseGrantRequest grant;
    grant.set_ttl(kOwnLeaseSeconds);
    pb::LeaseGrantResponse granted;
    CO_RETURN_IF_ERROR(co_await LeaseGrant(context, &grant, &granted));
    contender->set_lease(granted.id());
  }
  contender->set_key(fmt::format("{}/{:x}", contender->name(), contender->lease()));
  const std::string no_value;
  const std::string* const written = value != nullptr ? value : &no_value;
  CO_ASSIGN_OR_RETURN(const pb::TxnResponse entered,
                      co_await WriteContender(context, contender, written));
  contender->set_rev(entered.header().revision());
  for (const mvccpb::KeyValue& queued : entered.responses(0).response_range().kvs()) {
    contender->set_rev(queued.create_revision());
    if (value == nullptr || queued.value() == *value) continue;
    const StatusOr<pb::TxnResponse> changed = co_await WriteContender(context, contender, value);
    CO_RETURN_IF_ERROR(changed.status());
  }
  StatusOr<Timestamp> turn = co_await AwaitTurn(context, contender);
  if (!turn.ok() && entered.succeeded()) {
    // A single write runs even though the call was aborted. If it fails, the lease removes the key.
    kv::CommandView leave{.keyspace = context->keyspace.id};
    leave.ops.push_back(
        {.kind = kv::WriteKind::kDelete,
         .key = contender->key(),
         .condition = kv::ConditionKind::kVersionIs,
         .condition_version = context->keyspace.revisions.TimestampOf(contender->rev())});
    const GatewayAnswer left = co_await context->backend().Write(std::move(leave), nullptr);
    const bool may_remain = !left.status.ok() && ReasonOf(left.status) != Reason::kConditionFailed;
    // `no leader` would tell the client that it is not in the queue.
    if (may_remain && absl::IsUnavailable(ToEtcdError(turn.status()))) {
      co_return ErrorOf(Failure::kTimedOut);
    }
  }
  co_return turn;
}

// Leaves `response` without a key if there is no leader.
Task<Status> ReadLeader(Context* context, const std::string* name, Timestamp at,
                        v3electionpb::LeaderResponse* response) {
  const pb::RangeRequest request = FirstCreated(*name);
  CO_RETURN_IF_ERROR(Validate(request));
  CO_RETURN_IF_ERROR(context->Check(auth::Permission::kRead, QueueOf(*name)));
  const Snapshot snapshot(context, at);
  pb::RangeResponse first;
  CO_RETURN_IF_ERROR(co_await ReadRange(&snapshot, &request, &first));
  context->ReleaseResponses();
  context->FillHeader(at, *response);
  if (!first.kvs().empty()) response->mutable_kv()->Swap(first.mutable_kvs(0));
  co_return absl::OkStatus();
}

Status NoLeaderKey() { return RecipeError("\"leader\" field must be provided"); }

}  // namespace

Task<Status> Lock(Context* context, v3lockpb::LockRequest* request,
                  v3lockpb::LockResponse* response) {
  LeaderKey contender;
  contender.set_name(request->name());
  contender.set_lease(request->lease());
  CO_ASSIGN_OR_RETURN(const Timestamp at, co_await Contend(context, &contender, nullptr));
  context->FillHeader(at, *response);
  response->set_key(contender.key());
  co_return absl::OkStatus();
}

Task<Status> Unlock(Context* context, v3lockpb::UnlockRequest* request,
                    v3lockpb::UnlockResponse* response) {
  pb::DeleteRangeRequest removal;
  removal.set_key(request->key());
  pb::DeleteRangeResponse removed;
  const Status status = co_await DeleteRange(context, &removal, &removed);
  *response->mutable_header() = removed.header();
  co_return WithoutCode(status);
}

Task<Status> Campaign(Context* context, v3electionpb::CampaignRequest* request,
                      v3electionpb::CampaignResponse* response) {
  LeaderKey* const contender = response->mutable_leader();
  contender->set_name(request->name());
  contender->set_lease(request->lease());
  CO_ASSIGN_OR_RETURN(const Timestamp at, co_await Contend(context, contender, &request->value()));
  context->FillHeader(at, *response);
  co_return absl::OkStatus();
}

Task<Status> Proclaim(Context* context, v3electionpb::ProclaimRequest* request,
                      v3electionpb::ProclaimResponse* response) {
  if (!request->has_leader()) co_return NoLeaderKey();
  CO_ASSIGN_OR_RETURN(const pb::TxnResponse put,
                      co_await WriteContender(context, &request->leader(), &request->value()));
  *response->mutable_header() = put.header();
  co_return put.succeeded() ? Status() : RecipeError("election: not leader");
}

Task<Status> Resign(Context* context, v3electionpb::ResignRequest* request,
                    v3electionpb::ResignResponse* response) {
  if (!request->has_leader()) co_return NoLeaderKey();
  CO_ASSIGN_OR_RETURN(const pb::TxnResponse removed,
                      co_await WriteContender(context, &request->leader(), nullptr));
  *response->mutable_header() = removed.header();
  co_return absl::OkStatus();
}

Task<Status> Leader(Context* context, v3electionpb::LeaderRequest* request,
                    v3electionpb::LeaderResponse* response) {
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await context->backend().Present());
  CO_RETURN_IF_ERROR(co_await ReadLeader(context, &request->name(), now, response));
  co_return response->has_kv() ? Status() : RecipeError("election: no leader");
}

Task<Status> Observe(Context* context) {
  CO_ASSIGN_OR_RETURN(const auto request, co_await context->call->AwaitRequest());
  const std::string& name = static_cast<v3electionpb::LeaderRequest&>(*request).name();
  CO_ASSIGN_OR_RETURN(Timestamp at, co_await context->backend().Present());
  for (;;) {
    v3electionpb::LeaderResponse leader;
    CO_RETURN_IF_ERROR(co_await ReadLeader(context, &name, at, &leader));
    if (leader.has_kv()) CO_RETURN_IF_ERROR(co_await context->call->Send(&leader));
    Span watched = leader.has_kv() ? Span::OfKey(leader.kv().key()) : QueueOf(name);
    CO_ASSIGN_OR_RETURN(at, co_await AwaitChange(context, std::move(watched), at));
  }
}

}  // namespace flotilla::etcd
