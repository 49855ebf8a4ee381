// MessageQueue: the bounded queue of the messages that wait for one peer. Not thread-safe.
#pragma once

#include <cstddef>
#include <vector>

#include "raft/transport/transport.h"

namespace flotilla::raft {

class MessageQueue {
 public:
  struct Limits {
    std::size_t bytes_max = 0;
    std::size_t messages_max = 0;
    // A batch stops growing here, but has at least one message.
    std::size_t batch_bytes_max = 0;
    std::size_t message_bytes_max = 0;
  };

  explicit MessageQueue(const Limits& limits) : limits_(limits) {}

  const Limits& limits() const { return limits_; }
  bool empty() const { return messages_.empty(); }
  std::size_t bytes() const { return bytes_; }

  // Drops what does not fit, and returns how many messages that were.
  std::size_t Push(std::vector<PeerMessage> messages);
  // The oldest messages.
  std::vector<PeerMessage> TakeBatch();
  void Clear();

 private:
  const Limits limits_;
  std::vector<PeerMessage> messages_;
  std::size_t bytes_ = 0;
};

}  // namespace flotilla::raft
