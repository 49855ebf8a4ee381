// MeteredGateway: the gateway for single requests. Its reads wait for memory. Any thread.
#pragma once

#include <memory>
#include <vector>

#include "server/auth/caller.h"
#include "server/memory/response_memory.h"
#include "shard/api/txn_meter.h"

namespace flotilla {

struct MeteredGateway {
  Gateway* gateway = nullptr;
  // Null if there is no limit.
  const ResponseMemory* memory = nullptr;
  // A read is not repeated after the caller has lost a right. It may be null.
  std::shared_ptr<auth::Caller> caller = nullptr;
  // The reads belong to an open transaction.
  bool may_hold_locks = false;

  void Submit(std::vector<GatewayRequest> requests, std::shared_ptr<AnswerSink> sink) const;

  // Both are null without a limit. The first submits each read like this gateway.
  std::shared_ptr<TxnMeter> NewTransactionMeter() const;
  std::shared_ptr<ResponseMeter> NewOneShotMeter() const;
};

}  // namespace flotilla
