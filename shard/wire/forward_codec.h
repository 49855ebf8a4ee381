// How requests travel from the node that a client called to the leader, and responses back.
//
//   requests  = u8 format, 4 | varint group | varint count | frame of a ForwardedRequestBatch
//   responses = frame of a ForwardedResponseBatch
//
// The messages are in flotilla/internal/forwarding.proto, and frames in framed_message.h. Every
// format starts with the same three fields, so that a node can refuse each request of a format that
// it does not know. New fields and kinds need no new format, but a new cluster version unless older
// nodes may ignore them.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/clock.h"
#include "base/coding.h"
#include "base/status.h"
#include "shard/api/gateway.h"
#include "shard/request/pending_batch.h"

namespace flotilla {

struct ForwardedRequests {
  GroupId group;
  std::vector<GatewayRequest> requests;
  // See ForwardedRequestBatch in forwarding.proto.
  raft::Term sender_term = {};
};

// Tickets of one group. Ticket i has the id i in the answers.
std::string EncodeForwardedRequests(GroupId group, const std::vector<Ticket>& tickets, MonoTime now,
                                    raft::Term sender_term = {});
// The same for requests that have their ids already.
std::string EncodeForwardedRequests(const ForwardedRequests& forwarded, MonoTime now);
// Requests whose id is their number in the forwarded batch; deadlines on this node's clock. The
// commands view into `body`, which they keep alive. BAD_REQUEST when malformed.
StatusOr<ForwardedRequests> DecodeForwardedRequests(const Bytes& body, MonoTime now);

// How many requests another version has sent, in a format that this one does not know; 0: none has.
std::size_t CountOfOtherFormat(std::string_view body);

std::string EncodeForwardedAnswers(const std::vector<GatewayAnswer>& answers);
StatusOr<std::vector<GatewayAnswer>> DecodeForwardedAnswers(std::string_view body);

}  // namespace flotilla
