// How requests travel from the node that a client asked to the leader, and answers back.
//
// All integers are varints unless said otherwise.
//   requests = u8 format, 2 | group | count | request*
//   request  = id | milliseconds left | answer_bytes_max | u8 kind | fields of the kind
//   answers  = u8 format, 1 | count | (id | u8 kind | status or result | group | node | timestamp)*
//
// Any change to a request makes a new format. Nodes that do not know it refuse as many as there
// are: what stands before them stays as it is, and so do answers that are errors.
#pragma once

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

// Tickets of one group. Ticket i has the id i in the answers.
std::string EncodeForwardedRequests(GroupId group, const std::vector<Ticket>& tickets,
                                    MonoTime now);
struct ForwardedRequests {
  GroupId group;
  std::vector<GatewayRequest> requests;
};
// Requests whose id is their number in the forwarded batch; deadlines on this node's clock. The
// commands view into `body`, which they keep alive. BAD_REQUEST when malformed.
StatusOr<ForwardedRequests> DecodeForwardedRequests(const Bytes& body, MonoTime now);

// How many requests another version has sent, in a format that this one does not know; 0: none has.
std::size_t CountOfOtherFormat(std::string_view body);

std::string EncodeForwardedAnswers(const std::vector<GatewayAnswer>& answers);
StatusOr<std::vector<GatewayAnswer>> DecodeForwardedAnswers(std::string_view body);

// A status with its reason and metadata, for every body that carries one.
void AppendStatus(std::string& out, const Status& status);
bool ReadStatus(Reader& reader, Status& status);

}  // namespace flotilla
