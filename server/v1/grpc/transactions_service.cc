#include "server/v1/grpc/transactions_service.h"

#include <algorithm>
#include <utility>

#include "server/v1/codec/api_codec.h"
#include "server/v1/codec/authorize.h"
#include "server/v1/codec/redact.h"
#include "server/v1/grpc/batch_reactor.h"
#include "server/v1/grpc/response_budget.h"
#include "server/v1/grpc/rpc.h"

namespace flotilla {
namespace {

constexpr std::size_t kLocksMax = 1'000;

std::size_t BytesOfPlan(const OneShotTxn& plan) {
  std::size_t bytes = 0;
  plan.ForEachKey([&](kv::KeyspaceId, const std::string& key) { bytes += key.size(); });
  for (const OneShotTxn::Comparison& one : plan.compare) bytes += one.value.size();
  for (const auto* const list : {&plan.success, &plan.failure}) {
    for (const OneShotTxn::Operation& one : *list) {
      if (const auto* const write = std::get_if<TxnMutation>(&one)) bytes += write->value.size();
    }
  }
  return bytes;
}

}  // namespace

TransactionsService::TransactionsService(const TransactSession::Options& options, Node* node,
                                         Executor* executor, const Clock* clock,
                                         RequestMetrics* metrics, std::uint64_t seed,
                                         RequestReader* reader, CallGate gate)
    : ServiceWithStream("Transact", reader),
      options_(options),
      node_(node),
      clock_(clock),
      metrics_(metrics),
      timers_(executor->NewStrand("transactions api")),
      gate_(std::move(gate)),
      random_(seed) {}

Random TransactionsService::NextRandom() {
  std::lock_guard lock(mutex_);
  return random_.Fork();
}

RawRequestReactor<v1::TransactResponse>* TransactionsService::OpenStream(StreamSource source) {
  CallAdmission admission = gate_.AdmitStream<v1::TransactRequest>(*source.context);
  TransactSession::Options options = options_;
  options.caller = admission.caller;
  return BatchReactor<TransactSession>::Start(
      source, metrics_, std::move(admission), UnsentBytes(options_.memory.get(), source.context),
      [&](TransactSession::Send send) {
        const auto execute =
            std::bind_front(&TransactionsService::Run, this, options.caller,
                            [address = source.context->peer()] { return address; });
        return std::make_shared<TransactSession>(options, &node_->transactions(), &node_->gateway(),
                                                 clock_, execute, std::move(send));
      });
}

void TransactionsService::Run(std::shared_ptr<auth::Caller> caller,
                              absl::FunctionRef<std::string()> address, OneShotTxn plan,
                              MonoTime deadline, OneShotRunner::HasRoom has_room,
                              OneShotRunner::Callback done) {
  // The plan lasts beside its command.
  StatusOr<MemoryGrant> grant = AdmitWrite(options_.memory.get(), 2 * BytesOfPlan(plan), address);
  if (!grant.ok()) return done(grant.status());
  if (*grant != nullptr) {
    done = [held = *std::move(grant),
            done = std::move(done)](StatusOr<OneShotResult> result) mutable {
      held = nullptr;
      done(std::move(result));
    };
  }
  const MeteredGateway route{&node_->gateway(), options_.memory.get(), std::move(caller)};
  OneShotRunner::Start({.transactions = &node_->transactions(),
                        .gateway = &node_->gateway(),
                        .timers = timers_.get(),
                        .clock = clock_,
                        .image = [node = node_] { return node->DirectoryView(); },
                        .has_room = std::move(has_room),
                        .meter = route.NewOneShotMeter()},
                       std::move(plan), deadline, NextRandom(), std::move(done));
}

grpc::ServerUnaryReactor* TransactionsService::Execute(grpc::CallbackServerContext* context,
                                                       const v1::ExecuteRequest* request,
                                                       v1::ExecuteResponse* response) {
  auto* const reactor = new MeteredCall(options_.memory.get(), context);
  const RequestTimer timer(metrics_, Method::kExecute, clock_);
  const MonoTime deadline = DeadlineOf(*context, *clock_, options_.default_timeout);
  const CallAdmission admission = gate_.Admit<v1::ExecuteRequest>(*context);
  const Status allowed =
      admission.status.ok() ? Authorize(*request, admission.permit) : admission.status;
  StatusOr<auth::Slot> opened = allowed.ok() ? admission.permit.OpenTransaction() : allowed;
  if (!opened.ok()) {
    timer.Done(opened.status());
    reactor->Finish(ToGrpc(opened.status()));
    return reactor;
  }
  const auto slot = std::make_shared<auth::Slot>(*std::move(opened));
  auto plan = std::make_shared<OneShotTxn>();
  const auto decode = [this, request, plan]() -> Status {
    KeyspaceNames names(&node_->gateway());
    // The message is this call's own and nobody reads it again: its strings are moved out.
    ASSIGN_OR_RETURN(*plan, Decode(*const_cast<v1::ExecuteRequest*>(request), names));
    return absl::OkStatus();
  };
  const auto answer = [reactor, response, timer, slot,
                       permit = admission.permit](StatusOr<OneShotResult> result) {
    *slot = nullptr;
    timer.Done(result.status());
    if (result.ok()) EncodeExecuted(*result, *response);
    reactor->Count(response->ByteSizeLong());
    reactor->Finish(ToGrpc(permit.Redact(result.status())));
  };
  DecodeOrRefresh(
      node_->gateway(), deadline, decode,
      [this, context, plan, deadline, caller = admission.caller, answer](const Status& status) {
        if (!status.ok()) return answer(status);
        const auto address = [context] { return context->peer(); };
        Run(caller, address, std::move(*plan), deadline, /*has_room=*/nullptr, answer);
      });
  return reactor;
}

grpc::ServerUnaryReactor* TransactionsService::List(grpc::CallbackServerContext* context,
                                                    const v1::ListTransactionsRequest* request,
                                                    v1::ListTransactionsResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  node_->Info([this, response, reactor](const NodeInfo& info) {
    std::vector<TransactionInfo> open = node_->transactions().List();
    // Ids are the moments of their beginnings.
    std::sort(open.begin(), open.end(),
              [](const TransactionInfo& a, const TransactionInfo& b) { return a.id < b.id; });
    response->set_node_id(info.node.value());
    ResponseBudget budget;
    for (const TransactionInfo& one : open) {
      Encode(one, info.node, *response->add_transactions());
      response->set_more(!budget.KeepLast(*response->mutable_transactions()));
      if (response->more()) break;
    }
    reactor->End(absl::OkStatus());
  });
  return reactor;
}

grpc::ServerUnaryReactor* TransactionsService::Abort(grpc::CallbackServerContext* context,
                                                     const v1::AbortTransactionRequest* request,
                                                     v1::AbortTransactionResponse*) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  reactor->End(node_->transactions().Abort(kv::TxnId(request->transaction_id())));
  return reactor;
}

grpc::ServerUnaryReactor* TransactionsService::ListLocks(grpc::CallbackServerContext* context,
                                                         const v1::ListLocksRequest* request,
                                                         v1::ListLocksResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  const std::size_t limit =
      request->limit() == 0 ? kLocksMax : std::min<std::size_t>(request->limit(), kLocksMax);
  node_->Info([this, limit, response, reactor](const NodeInfo& info) {
    std::vector<LockInfo> locks = node_->Locks(limit + 1);
    response->set_node_id(info.node.value());
    response->set_more(locks.size() > limit);
    locks.resize(std::min(locks.size(), limit));
    const auth::Rights& rights = reactor->permit().rights();
    const auto image = node_->DirectoryView();
    ResponseBudget budget;
    for (const LockInfo& one : locks) {
      Encode(one, *image, *response->add_locks());
      if (!Redact(rights, *response->mutable_locks()->rbegin())) {
        response->mutable_locks()->RemoveLast();
        continue;
      }
      if (budget.KeepLast(*response->mutable_locks())) continue;
      response->set_more(true);
      break;
    }
    reactor->End(absl::OkStatus());
  });
  return reactor;
}

grpc::ServerUnaryReactor* TransactionsService::ListDeadlocks(
    grpc::CallbackServerContext* context, const v1::ListDeadlocksRequest* request,
    v1::ListDeadlocksResponse* response) {
  GuardedCall* const reactor = gate_.Begin(context, request);
  if (reactor->refused()) return reactor;
  node_->Info([this, response, reactor](const NodeInfo& info) {
    std::vector<FoundDeadlock> found = node_->Deadlocks();
    std::reverse(found.begin(), found.end());
    response->set_node_id(info.node.value());
    const auto image = node_->DirectoryView();
    ResponseBudget budget;
    for (const FoundDeadlock& one : found) {
      Encode(one, *image, *response->add_deadlocks());
      if (!Redact(reactor->permit().rights(), *response->mutable_deadlocks()->rbegin())) {
        response->mutable_deadlocks()->RemoveLast();
        continue;
      }
      response->set_more(!budget.KeepLast(*response->mutable_deadlocks()));
      if (response->more()) break;
    }
    reactor->End(absl::OkStatus());
  });
  return reactor;
}

}  // namespace flotilla
