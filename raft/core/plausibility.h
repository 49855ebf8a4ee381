// Recognizes messages that no correct peer can have sent.
//
// Raft assumes that a term has one leader and that no node forgets what it has written. A copied or
// restored data directory breaks both assumptions, and its node then sends well-formed messages
// that contradict the receiver's state. The core drops them before they change anything, so the
// code behind this check may rely on Raft's invariants. Pure functions.
#pragma once

#include <cstdint>
#include <string_view>

#include "raft/core/log_terms.h"
#include "raft/core/message.h"

namespace flotilla::raft {

// No group reaches such a term or index, and arithmetic below it cannot overflow.
inline constexpr std::uint64_t kTermOrIndexMax = std::uint64_t{1} << 62;
// More elections than a member can miss. It keeps one message from using up all terms.
inline constexpr std::uint64_t kTermJumpMax = std::uint64_t{1} << 40;

// What the receiver of a message knows for certain.
struct Receiver {
  NodeId self;
  Term term;
  NodeId leader;  // of `term`; zero if unknown
  Index commit;
  const LogTerms* log = nullptr;
  std::uint64_t round = 0;  // the newest heartbeat round, if the receiver leads
};

// Why no correct peer can have sent `message`, as a string literal. Empty if one can have, which
// includes all messages that are merely late, repeated or reordered.
std::string_view WhyImplausible(const Message& message, const Receiver& receiver);

}  // namespace flotilla::raft
