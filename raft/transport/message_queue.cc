#include "raft/transport/message_queue.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "raft/transport/codec.h"

namespace flotilla::raft {

std::size_t MessageQueue::Push(std::vector<PeerMessage> messages) {
  std::size_t dropped = 0;
  for (PeerMessage& message : messages) {
    const std::size_t bytes = WireBytes(message);
    const bool fits = messages_.empty() || (bytes_ + bytes <= limits_.bytes_max &&
                                            messages_.size() < limits_.messages_max);
    if (!fits || bytes > limits_.message_bytes_max) {
      ++dropped;
      continue;
    }
    bytes_ += bytes;
    messages_.push_back(std::move(message));
  }
  return dropped;
}

std::vector<PeerMessage> MessageQueue::TakeBatch() {
  std::size_t bytes = 0;
  auto end = messages_.begin();
  for (; end != messages_.end(); ++end) {
    const std::size_t size = WireBytes(*end);
    if (end != messages_.begin() && bytes + size > limits_.batch_bytes_max) break;
    bytes += size;
  }
  bytes_ -= std::min(bytes_, bytes);
  if (end == messages_.end()) return std::exchange(messages_, {});
  std::vector<PeerMessage> batch(std::make_move_iterator(messages_.begin()),
                                 std::make_move_iterator(end));
  messages_.erase(messages_.begin(), end);
  return batch;
}

void MessageQueue::Clear() {
  messages_.clear();
  bytes_ = 0;
}

}  // namespace flotilla::raft
