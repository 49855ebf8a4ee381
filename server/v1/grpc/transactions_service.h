// TransactionsService: flotilla.v1.Transactions over gRPC's callback API.
#pragma once

#include <grpcpp/grpcpp.h>

#include <memory>
#include <mutex>

#include "base/clock.h"
#include "base/executor.h"
#include "base/random.h"
#include "flotilla/v1/transactions.grpc.pb.h"
#include "node/node.h"
#include "server/incoming/request_stream.h"
#include "server/metrics/metrics.h"
#include "server/v1/grpc/call_gate.h"
#include "server/v1/session/transact_session.h"
#include "shard/txn/one_shot_runner.h"

namespace flotilla {

class TransactionsService final : public ServiceWithStream<v1::Transactions, v1::TransactResponse> {
 public:
  // All outlive the service. `seed`: of back-offs.
  TransactionsService(const TransactSession::Options& options, Node* node, Executor* executor,
                      const Clock* clock, RequestMetrics* metrics, std::uint64_t seed,
                      RequestReader* reader, CallGate gate = {});

  RawRequestReactor<v1::TransactResponse>* OpenStream(StreamSource source) override;
  grpc::ServerUnaryReactor* Execute(grpc::CallbackServerContext* context,
                                    const v1::ExecuteRequest* request,
                                    v1::ExecuteResponse* response) override;
  grpc::ServerUnaryReactor* List(grpc::CallbackServerContext* context,
                                 const v1::ListTransactionsRequest* request,
                                 v1::ListTransactionsResponse* response) override;
  grpc::ServerUnaryReactor* Abort(grpc::CallbackServerContext* context,
                                  const v1::AbortTransactionRequest* request,
                                  v1::AbortTransactionResponse* response) override;
  grpc::ServerUnaryReactor* ListLocks(grpc::CallbackServerContext* context,
                                      const v1::ListLocksRequest* request,
                                      v1::ListLocksResponse* response) override;
  grpc::ServerUnaryReactor* ListDeadlocks(grpc::CallbackServerContext* context,
                                          const v1::ListDeadlocksRequest* request,
                                          v1::ListDeadlocksResponse* response) override;

 private:
  Random NextRandom();
  // Of Execute, and of the streams' requests that are the same.
  void Run(std::shared_ptr<auth::Caller> caller, absl::FunctionRef<std::string()> address,
           OneShotTxn plan, MonoTime deadline, OneShotRunner::HasRoom has_room,
           OneShotRunner::Callback done);

  const TransactSession::Options options_;
  Node* const node_;
  const Clock* const clock_;
  RequestMetrics* const metrics_;
  const std::unique_ptr<Strand> timers_;
  const CallGate gate_;
  std::mutex mutex_;
  Random random_;  // guarded by mutex_
};

}  // namespace flotilla
