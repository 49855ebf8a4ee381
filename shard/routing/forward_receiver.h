// The receiving end of forwarding (forwarder.h): decodes and validates requests from other nodes,
// and sends their responses back. Stateless; it runs on the transport's threads.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "base/clock.h"
#include "raft/peer_calls.h"
#include "shard/api/gateway.h"
#include "shard/api/memory_gate.h"
#include "shard/oracle/asker.h"

namespace flotilla {

// Gets the requests of one message, all for `group`, and must respond to each through the sink.
using ForwardedRequestHandler =
    std::function<void(GroupId group, OracleAsker sender, std::vector<GatewayRequest> requests,
                       std::shared_ptr<AnswerSink> sink)>;

// Handles PeerMethod::kForwardRequests. Requests in another release's format are refused. A message
// that is malformed or has an invalid command is dropped, and its sender's deadline ends it.
// The largest reads wait at `gate`, if it is set, and keep their memory until it has been sent.
void ReceiveForwardedRequests(raft::PeerCalls* calls, const Clock* clock,
                              ForwardedRequestHandler handler, MemoryGate gate = nullptr);

}  // namespace flotilla
