// DirectSender: the sending end of a direct connection. Any thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/clock.h"
#include "raft/transport/direct/cipher.h"
#include "raft/transport/direct/socket.h"
#include "raft/transport/direct/ticket.h"
#include "raft/transport/message_queue.h"

namespace flotilla::raft {

class DirectSender : public std::enable_shared_from_this<DirectSender> {
 public:
  // `peer` is as in DirectSocket.
  DirectSender(const MessageQueue::Limits& limits, std::string peer, const DirectTicket& ticket);
  ~DirectSender();

  // These two block, and are for the connection's thread. Run() follows a successful Connect(), and
  // returns when the connection has failed or was closed.
  bool Connect();
  void Run();

  // Call it only after a successful Connect(). It never blocks.
  MessageQueue::Dropped Send(std::vector<PeerMessage> messages);
  void Close();

 private:
  enum class Writer : std::uint8_t { kNone, kCaller, kThread };

  // Writes one batch on the calling thread, if nothing else is being written.
  void Flush();
  // Sets `unsent_` to the batch as it goes over the wire.
  bool Encode(const std::vector<PeerMessage>& batch);

  const std::string peer_;
  const std::string ticket_id_;
  const DirectSocket socket_;
  // An eventfd, which wakes Run().
  const int wake_;

  // The current writer owns these two.
  DirectCipher cipher_;
  std::string unsent_;

  std::mutex mutex_;  // guards the rest
  MessageQueue queue_;
  Writer writer_ = Writer::kNone;
  MonoTime written_at_{};
  bool flush_pending_ = false;
  bool closed_ = false;
};

}  // namespace flotilla::raft
