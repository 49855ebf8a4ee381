#include "raft/transport/message_queue.h"

#include <iterator>
#include <utility>
#include <variant>

#include "raft/transport/codec.h"

namespace flotilla::raft {

MessageQueue::Dropped MessageQueue::Push(std::vector<PeerMessage> messages) {
  Dropped dropped;
  for (PeerMessage& message : messages) {
    const std::size_t bytes = WireBytes(message);
    const bool call = std::holds_alternative<Call>(message.payload);
    Usage& usage = call ? calls_ : raft_;
    const std::size_t bytes_max = call ? limits_.call_bytes_max : limits_.bytes_max;
    const bool fits = usage.messages == 0 ||
                      (usage.bytes + bytes <= bytes_max && usage.messages < limits_.messages_max);
    if (!fits || bytes > limits_.message_bytes_max) {
      ++dropped.messages;
      dropped.call |= call && bytes <= limits_.message_bytes_max;
      continue;
    }
    ++usage.messages;
    usage.bytes += bytes;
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
    Usage& usage = std::holds_alternative<Call>(end->payload) ? calls_ : raft_;
    --usage.messages;
    usage.bytes -= size;
  }
  if (end == messages_.end()) return std::exchange(messages_, {});
  std::vector<PeerMessage> batch(std::make_move_iterator(messages_.begin()),
                                 std::make_move_iterator(end));
  messages_.erase(messages_.begin(), end);
  return batch;
}

void MessageQueue::Clear() {
  messages_.clear();
  raft_ = calls_ = {};
}

}  // namespace flotilla::raft
