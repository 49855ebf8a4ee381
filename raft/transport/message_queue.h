// MessageQueue: the bounded queue of the messages that wait for one peer. Not thread-safe.
//
// Raft sends a dropped message again, but nothing repeats a call. The two kinds therefore have
// separate bounds, so that a backlog of entries never displaces a call.
#pragma once

#include <cstddef>
#include <vector>

#include "raft/transport/transport.h"

namespace flotilla::raft {

class MessageQueue {
 public:
  struct Limits {
    // `bytes_max` bounds the messages of Raft groups.
    std::size_t bytes_max = 0;
    std::size_t call_bytes_max = 0;
    // This bound applies to each of the two kinds.
    std::size_t messages_max = 0;
    // A batch stops growing here, but has at least one message.
    std::size_t batch_bytes_max = 0;
    std::size_t message_bytes_max = 0;
  };
  struct Dropped {
    std::size_t messages = 0;
    // A call found the queue full. The nodes must be told, or one of them waits for it in vain.
    bool call = false;
  };

  explicit MessageQueue(const Limits& limits) : limits_(limits) {}

  const Limits& limits() const { return limits_; }
  bool empty() const { return messages_.empty(); }
  std::size_t bytes() const { return raft_.bytes + calls_.bytes; }

  // Drops what does not fit.
  Dropped Push(std::vector<PeerMessage> messages);
  // The oldest messages.
  std::vector<PeerMessage> TakeBatch();
  void Clear();

 private:
  struct Usage {
    std::size_t messages = 0;
    std::size_t bytes = 0;
  };

  const Limits limits_;
  std::vector<PeerMessage> messages_;
  Usage raft_;
  Usage calls_;
};

}  // namespace flotilla::raft
