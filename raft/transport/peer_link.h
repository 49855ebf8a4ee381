// PeerLink: one stream of messages to one node.
//
// What is sent while a write is under way goes out together in the next one; a lone message waits
// for nothing. The queue is bounded: what does not fit is dropped, as the network might have done.
// A dropped call ends the stream, which tells both nodes of the loss.
// A broken stream drops its queue, is reported, and is made again after a pause. The peer accepts a
// stream by its initial metadata; until then the link is not reachable, however much was written.
// If the peer offers a direct connection (direct/README.md), the messages move there.
//
// Internal to raft/transport. All methods: any thread.
#pragma once

#include <grpcpp/grpcpp.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/executor.h"
#include "base/random.h"
#include "flotilla/internal/peer.grpc.pb.h"
#include "raft/transport/direct/sender.h"
#include "raft/transport/direct/threads.h"
#include "raft/transport/message_queue.h"
#include "raft/transport/transport.h"

namespace flotilla::raft {

// Above the largest batch that the store accepts, with room for its envelope.
inline constexpr int kPeerMessageBytesMax = 96 << 20;
// On the initial metadata of an accepted stream. The value is the peer's Hello.process in decimal.
inline constexpr char kPeerAcceptedKey[] = "flotilla-peer-accepted";
// Beside it, if the hello has asked for one. The value is a DirectTicket.
inline constexpr char kPeerTicketKey[] = "flotilla-peer-ticket-bin";

struct PeerLinkOptions {
  std::size_t queue_bytes_max = 128 << 20;
  std::size_t queue_call_bytes_max = 512 << 20;
  std::size_t queue_messages_max = 100'000;
  // A write stops growing here; a single larger message still goes.
  std::size_t batch_bytes_max = 1 << 20;
  // A larger one would break the stream for all others: it is dropped.
  std::size_t message_bytes_max = kPeerMessageBytesMax - (1 << 20);
  // Of one attempt to connect, which takes two round trips. None is measured before that, so it
  // allows for 300 ms each. A peer whose host comes back is missed for as long at most.
  Duration connect_timeout = std::chrono::milliseconds(700);
  Duration reconnect_pause_min = std::chrono::milliseconds(50);
  // Sooner than a node that is back campaigns: its leader may have gone on without it.
  Duration reconnect_pause_max = std::chrono::milliseconds(100);
  // Whether to make and offer direct connections. The owner of the port must then pass its new
  // connections to GrpcTransport::AcceptDirect().
  bool direct = false;
};

class PeerLink : public std::enable_shared_from_this<PeerLink> {
 public:
  struct World {
    Strand* strand = nullptr;  // runs the pauses between attempts; outlives the link
    std::function<void(NodeId)> on_unreachable;
    std::function<void(NodeId)> on_reachable;
    // Why there is no stream: once per code until the peer accepts one again. May be empty.
    using OnTrouble = std::function<void(NodeId, const grpc::Status&)>;
    OnTrouble on_trouble;
    // Makes another channel to the peer, which resolves its name at once; on the present channel
    // gRPC waits up to two minutes for that. Empty for a numeric address.
    std::function<std::shared_ptr<grpc::Channel>()> new_channel;
    // Needed if the hello asks for a direct connection. It outlives the link.
    DirectThreads* direct_threads = nullptr;
    // The stream has TLS, so a plaintext direct connection is not acceptable.
    bool encrypted = false;
    std::uint64_t seed = 1;
    Duration pulse = std::chrono::seconds(1);
  };

  PeerLink(const PeerLinkOptions& options, const World& world, internal::Hello hello,
           std::shared_ptr<grpc::Channel> channel);

  void Connect();
  void Send(std::vector<PeerMessage> messages);
  // This process of the peer has connected to this node. If the stream leads to another process,
  // the peer may have moved and left its old address silent. Its name is then resolved again, and
  // the link changes over as soon as that gives a connection.
  void NoteProcess(std::uint64_t process);
  // Ends the stream. The link exists until nothing of its streams does.
  void Close();

  std::uint64_t dropped() const;
  // A large message takes this stream: Carrying() until it is written, and for a while after that,
  // because nobody says when it has arrived.
  void NoteLarge();
  bool Carrying() const;

 private:
  class Stream;
  class DeferredWrite;

  // While streams fail, keeps a candidate channel connecting, and switches to it once it is ready.
  // The present channel stays in use until then: it knows the last address even if DNS is down.
  void TryNewChannel();
  // The steps of NoteProcess(). They end when `stale` is no longer the stream.
  void SeekMovedPeer(const std::weak_ptr<Stream>& stale, std::shared_ptr<grpc::Channel> channel,
                     int step);
  // Begins to write what has gathered, unless a write is under way already.
  void WriteGathered();
  void OnAnswered(bool accepted, std::uint64_t process);
  void StartDirect(const std::string& address, const DirectTicket& ticket);
  // Both do nothing unless `sender` belongs to the current stream.
  void OnDirectConnected(const std::shared_ptr<DirectSender>& sender);
  void OnDirectEnded(const std::shared_ptr<DirectSender>& sender);
  // Ends the current stream, after which another is made. Releases the lock.
  void EndStream(std::unique_lock<std::mutex>& lock);
  // Writes a batch of nothing now and then: gRPC says that a stream has ended, as one does whose
  // peer no longer answers keep-alives, only to who writes.
  void Pulse(const std::weak_ptr<Stream>& beating);
  void OnWritten(bool ok);
  void OnEnded(const grpc::Status& status);
  // With the lock held: whether the code is news.
  bool News(grpc::StatusCode code);

  const PeerLinkOptions options_;
  const World world_;
  const internal::Hello hello_;
  const NodeId peer_;
  std::shared_ptr<grpc::Channel> channel_;  // used only by the Connect() that sets `stream_`

  mutable std::mutex mutex_;
  Random random_;
  std::shared_ptr<Stream> stream_;
  MessageQueue queue_;
  // It ends with the stream, and takes all messages once it is connected.
  std::shared_ptr<DirectSender> direct_;
  bool direct_connected_ = false;
  std::uint64_t dropped_ = 0;
  std::uint64_t large_sent_ = 0;
  std::uint64_t large_ = 0;  // the newest one's number, while it counts
  bool writing_ = false;
  bool gathering_ = false;  // a write begins when a turn of some thread ends
  bool refused_ = false;    // or never connected: no write may follow the one under way
  bool reachable_ = false;
  std::uint32_t reported_codes_ = 0;          // a bit each, since the peer accepted a stream
  std::shared_ptr<grpc::Channel> candidate_;  // see TryNewChannel()
  int failures_ = 0;           // since the peer accepted a stream, or `candidate_` was made
  std::uint64_t process_ = 0;  // that of the peer which accepted the stream
  bool seeking_ = false;       // SeekMovedPeer() runs for this stream
  bool closed_ = false;
  Duration pause_;
};

}  // namespace flotilla::raft
