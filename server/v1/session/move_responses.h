// MoveResponses: joins two messages of a stream without making any answer anew.
#pragma once

namespace flotilla {

// Appends the answers of `from`, which has none then. Neither message is on an arena.
template <class Message>
void MoveResponses(Message& from, Message& to) {
  auto& responses = *from.mutable_responses();
  for (auto& response : responses) to.mutable_responses()->UnsafeArenaAddAllocated(&response);
  responses.UnsafeArenaExtractSubrange(0, responses.size(), nullptr);
}

}  // namespace flotilla
