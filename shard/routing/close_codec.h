// What nodes say to each other of closed times; both go one way and may be lost.
//
//   PeerMethod::kClose  = timestamp fixed64 | count | (group | term of the asker's replica)*
//   PeerMethod::kClosed = timestamp fixed64 | count | (group | index)*
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "base/types.h"

namespace flotilla {

struct CloseMessage {
  Timestamp timestamp;
  // With the term, or the index.
  std::vector<std::pair<GroupId, std::uint64_t>> groups;
};

std::string EncodeCloseMessage(const CloseMessage& message);
// BAD_REQUEST when malformed.
StatusOr<CloseMessage> DecodeCloseMessage(std::string_view body);

}  // namespace flotilla
