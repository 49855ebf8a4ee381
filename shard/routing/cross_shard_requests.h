// CrossShardRequests: serves a request whose keys are in several shards. A write becomes a
// transaction. A read is split by Scatter, and a linearizable one first gets a timestamp, so that
// all shards show the same snapshot.
//
// Any thread. Immutable once SetSpanningWrites() has been called.
#pragma once

#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/executor.h"
#include "base/function.h"
#include "shard/directory/directory.h"
#include "shard/request/pending_batch.h"
#include "shard/routing/as_of_gate.h"
#include "shard/routing/scatter.h"

namespace flotilla {

class CrossShardRequests {
 public:
  // Routes the parts of a read. WRONG_SHARD must come back as a response.
  using SubmitParts = std::function<void(std::vector<GatewayRequest>, std::shared_ptr<AnswerSink>)>;
  // Executes an atomic write whose keys are in several shards.
  using SpanningWrites =
      std::function<void(WriteCall write, MonoTime deadline, UniqueFunction<void(GatewayAnswer)>)>;

  // `strand` runs retries. All pointers outlive this object.
  CrossShardRequests(const Directory* directory, Strand* strand, AsOfGate* timestamps,
                     SubmitParts submit);

  // Must be called before the first request.
  void SetSpanningWrites(SpanningWrites writes) { spanning_writes_ = std::move(writes); }

  // Responds to the request eventually, unless it is in flight or has a response already.
  void Serve(const Ticket& ticket);
  // Serves the delegated writes among the tickets, and removes them.
  void TakeDelegated(std::vector<Ticket>& tickets);

 private:
  void ReadAtNewTimestamp(const Ticket& ticket, int retries);

  const Scatter::World scatter_world_;
  AsOfGate* const timestamps_;
  SpanningWrites spanning_writes_;
};

}  // namespace flotilla
