// DirectReceivers: issues tickets, and receives on the direct connections that present them.
// Any thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "base/mutex.h"
#include "flotilla/internal/peer.pb.h"
#include "raft/transport/direct/socket.h"
#include "raft/transport/direct/threads.h"
#include "raft/transport/direct/ticket.h"

namespace flotilla::raft {

class DirectReceivers {
 public:
  // It runs on the connection's thread, possibly once more after Revoke() has returned.
  using Deliver = std::function<void(std::shared_ptr<const internal::PeerBatch>)>;

  // A batch of more than `batch_bytes_max` ends its connection. `threads` must end first.
  DirectReceivers(DirectThreads* threads, std::size_t batch_bytes_max)
      : threads_(threads), batch_bytes_max_(batch_bytes_max) {}

  // Nothing after Stop().
  std::optional<DirectTicket> Issue(bool encrypted, Deliver deliver);
  // Also closes the ticket's connection.
  void Revoke(const std::string& ticket_id);
  // For a new connection whose first bytes have arrived. Returns false, and leaves it untouched, if
  // it speaks another protocol. It never blocks.
  bool Accept(int descriptor);
  void Stop();

 private:
  struct Issued {
    std::string key;
    Deliver deliver;
    bool used = false;
    std::weak_ptr<const DirectSocket> socket = {};
  };

  static void Close(const Issued& issued);
  void Receive(const DirectSocket& socket, const Issued& issued) const;

  DirectThreads* const threads_;
  const std::size_t batch_bytes_max_;
  Mutex mutex_;
  std::map<std::string, Issued> issued_ ABSL_GUARDED_BY(mutex_);
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace flotilla::raft
