#include "raft/transport/peer_link.h"

#include <algorithm>
#include <charconv>
#include <utility>

#include "base/turn.h"
#include "raft/transport/codec.h"
#include "raft/transport/tls_failure.h"

namespace flotilla::raft {
namespace {

constexpr auto kLargeLinger = std::chrono::seconds(2);
// Failed streams after which a candidate channel is replaced: about half a second for one that has
// failed, with the default pauses, and two seconds for one that is still resolving or connecting.
constexpr int kFailuresPerCandidate = 6;
constexpr int kFailuresPerSlowCandidate = 24;
// A moved peer's name is looked up for 15 s; by then keep-alives have ended a silent stream.
constexpr auto kSeekPause = std::chrono::milliseconds(100);
constexpr int kSeekStepsPerChannel = 5;
constexpr int kSeekStepsMax = 150;
constexpr char kExchangePath[] = "/flotilla.internal.Peer/Exchange";

grpc::Slice SliceSharing(const Bytes& bytes) {
  return {const_cast<char*>(bytes.view().data()), bytes.size(),
          [](void* owner) { delete static_cast<Bytes*>(owner); }, new Bytes(bytes)};
}

}  // namespace

// The gRPC side of one attempt. Keeps itself and its link alive until OnDone().
class PeerLink::Stream : public grpc::ClientWriteReactor<grpc::ByteBuffer> {
 public:
  explicit Stream(std::shared_ptr<PeerLink> link) : link_(std::move(link)) {}

  void Start(std::shared_ptr<Stream> self) {
    self_ = std::move(self);
    // This is what the generated stub does, which cannot send raw bytes.
    grpc::internal::ClientCallbackWriterFactory<grpc::ByteBuffer>::Create(
        link_->channel_.get(), {kExchangePath, grpc::internal::RpcMethod::CLIENT_STREAMING},
        &context_, &reply_, this);
    // The hold lets writes start from outside of reactions; it is removed when the stream ends.
    AddHold();
    internal::PeerBatch batch;
    *batch.mutable_hello() = link_->hello_;
    Write({Bytes(batch.SerializeAsString())});
    StartCall();
  }

  void Write(const std::vector<Bytes>& parts) {
    std::vector<grpc::Slice> slices(parts.size());
    std::ranges::transform(parts, slices.begin(), SliceSharing);
    grpc::ByteBuffer(slices.data(), slices.size()).Swap(&batch_);
    StartWrite(&batch_);
  }
  void Cancel() { context_.TryCancel(); }
  // Exactly once, and no write starts afterwards.
  void Release() { RemoveHold(); }

  void OnReadInitialMetadataDone(bool ok) override {
    std::uint64_t process = 0;
    if (!ok) return link_->OnAnswered(false, process);
    const auto& metadata = context_.GetServerInitialMetadata();
    const auto accepted = metadata.find(kPeerAcceptedKey);
    if (accepted == metadata.end()) return link_->OnAnswered(false, process);
    std::from_chars(accepted->second.begin(), accepted->second.end(), process);
    link_->OnAnswered(true, process);
    const auto offered = metadata.find(kPeerTicketKey);
    if (offered == metadata.end()) return;
    if (const auto ticket =
            DirectTicket::Decode({offered->second.data(), offered->second.size()})) {
      link_->StartDirect(context_.peer(), *ticket);
    }
  }
  void OnWriteDone(bool ok) override {
    batch_.Clear();
    link_->OnWritten(ok);
  }
  void OnDone(const grpc::Status& status) override {
    // To its end, this object's and perhaps that of the link and its channel.
    const std::shared_ptr<Stream> self = std::move(self_);
    link_->OnEnded(status);
  }

 private:
  const std::shared_ptr<PeerLink> link_;
  std::shared_ptr<Stream> self_;
  grpc::ClientContext context_;
  grpc::ByteBuffer batch_;
  internal::ExchangeReply reply_;
};

PeerLink::PeerLink(const PeerLinkOptions& options, const World& world, internal::Hello hello,
                   std::shared_ptr<grpc::Channel> channel)
    : options_(options),
      world_(world),
      hello_(std::move(hello)),
      peer_(hello_.to()),
      channel_(std::move(channel)),
      random_(world.seed),
      queue_({.bytes_max = options.queue_bytes_max,
              .call_bytes_max = options.queue_call_bytes_max,
              .messages_max = options.queue_messages_max,
              .batch_bytes_max = options.batch_bytes_max,
              .message_bytes_max = options.message_bytes_max}),
      pause_(options.reconnect_pause_min) {}

void PeerLink::Connect() {
  std::shared_ptr<Stream> stream;
  {
    std::lock_guard lock(mutex_);
    if (closed_ || stream_) return;
    stream_ = std::make_shared<Stream>(shared_from_this());
    stream = stream_;
    writing_ = true;  // the hello
    refused_ = false;
  }
  if (world_.new_channel) TryNewChannel();
  stream->Start(stream);
}

void PeerLink::TryNewChannel() {
  std::unique_lock lock(mutex_);
  std::shared_ptr<grpc::Channel> candidate = std::move(candidate_);
  int failures = failures_;
  lock.unlock();
  const grpc_connectivity_state state =
      candidate ? candidate->GetState(/*try_to_connect=*/true) : GRPC_CHANNEL_TRANSIENT_FAILURE;
  const bool failed = state == GRPC_CHANNEL_TRANSIENT_FAILURE;
  if (state == GRPC_CHANNEL_READY) {
    channel_ = std::exchange(candidate, nullptr);
    failures = 0;
  } else if (failures >= (failed ? kFailuresPerCandidate : kFailuresPerSlowCandidate)) {
    candidate = world_.new_channel();
    candidate->GetState(/*try_to_connect=*/true);
    failures = 0;
  }
  lock.lock();
  candidate_ = std::move(candidate);
  failures_ = failures;
}

void PeerLink::NoteProcess(std::uint64_t process) {
  const std::lock_guard lock(mutex_);
  if (!world_.new_channel || !reachable_ || process == 0 || process == process_) return;
  if (std::exchange(seeking_, true)) return;
  world_.strand->Post([weak = weak_from_this(), stale = std::weak_ptr(stream_)] {
    if (const auto link = weak.lock()) link->SeekMovedPeer(stale, nullptr, 0);
  });
}

void PeerLink::SeekMovedPeer(const std::weak_ptr<Stream>& stale,
                             std::shared_ptr<grpc::Channel> channel, int step) {
  const bool ready = channel && channel->GetState(/*try_to_connect=*/true) == GRPC_CHANNEL_READY;
  const std::shared_ptr<Stream> stream = stale.lock();
  bool idle = false;
  {
    const std::lock_guard lock(mutex_);
    if (closed_ || !stream || stream != stream_) return;
    if (ready) {
      std::swap(candidate_, channel);  // for the next Connect()
      idle = !std::exchange(writing_, true);
      refused_ = true;
    } else if (step == kSeekStepsMax) {
      seeking_ = false;
      return;
    }
  }
  if (ready) {
    stream->Cancel();
    // With a write in flight, its completion releases the hold.
    if (idle) stream->Release();
    return;
  }
  if (step % kSeekStepsPerChannel == 0) {
    channel = world_.new_channel();
    channel->GetState(/*try_to_connect=*/true);
  }
  world_.strand->After(kSeekPause, [weak = weak_from_this(), stale, channel, step] {
    if (const auto link = weak.lock()) link->SeekMovedPeer(stale, channel, step + 1);
  });
}

// Writes when it goes, run or not: the link waits for the completion.
class PeerLink::DeferredWrite {
 public:
  DeferredWrite(std::shared_ptr<Stream> stream, std::vector<PeerMessage> messages)
      : stream_(std::move(stream)), messages_(std::move(messages)) {}
  ~DeferredWrite() { stream_->Write(EncodeInParts(messages_)); }

 private:
  const std::shared_ptr<Stream> stream_;
  const std::vector<PeerMessage> messages_;
};

void PeerLink::Send(std::vector<PeerMessage> messages) {
  std::unique_lock lock(mutex_);
  if (closed_) return;
  // Without a stream the message would be old when one is there again.
  if (!stream_) {
    dropped_ += messages.size();
    const bool asks = std::any_of(messages.begin(), messages.end(), [](const PeerMessage& message) {
      return std::holds_alternative<Call>(message.payload);
    });
    // Whoever waits for an answer is told; Raft's own messages need no such word.
    if (asks) {
      world_.strand->Post([weak = weak_from_this()] {
        if (const auto link = weak.lock()) link->world_.on_unreachable(link->peer_);
      });
    }
    return;
  }
  if (direct_connected_) {
    const std::shared_ptr<DirectSender> direct = direct_;
    lock.unlock();
    const MessageQueue::Dropped dropped = direct->Send(std::move(messages));
    if (dropped.messages == 0) return;
    lock.lock();
    dropped_ += dropped.messages;
    if (dropped.call && !closed_ && direct_ == direct) EndStream(lock);
    return;
  }
  const MessageQueue::Dropped dropped = queue_.Push(std::move(messages));
  dropped_ += dropped.messages;
  if (dropped.call) return EndStream(lock);
  if (writing_ || queue_.empty() || std::exchange(gathering_, true)) return;
  lock.unlock();
  GatheringTurn::AtEnd([self = shared_from_this()] { self->WriteGathered(); });
}

void PeerLink::WriteGathered() {
  std::unique_lock lock(mutex_);
  gathering_ = false;
  if (closed_ || !stream_ || writing_ || queue_.empty()) return;
  const std::size_t queued_bytes = queue_.bytes();
  std::vector<PeerMessage> batch = queue_.TakeBatch();
  const std::size_t bytes = queued_bytes - queue_.bytes();
  const std::shared_ptr<Stream> stream = stream_;
  writing_ = true;
  lock.unlock();
  if (bytes <= options_.batch_bytes_max) {
    stream->Write(EncodeInParts(batch));
    return;
  }
  // Encoding megabytes would hold the sender up, who may be about to send heartbeats.
  auto write = std::make_unique<DeferredWrite>(stream, std::move(batch));
  world_.strand->Post([write = std::move(write)]() mutable { write = nullptr; });
}

void PeerLink::OnAnswered(bool accepted, std::uint64_t process) {
  std::shared_ptr<Stream> refused;
  std::weak_ptr<Stream> beating;
  std::shared_ptr<grpc::Channel> unneeded;  // destroyed without the lock
  {
    std::lock_guard lock(mutex_);
    if (accepted) {
      if (closed_) return;
      beating = stream_;
      reachable_ = true;
      process_ = process;
      seeking_ = false;
      reported_codes_ = 0;
      failures_ = 0;
      unneeded = std::move(candidate_);
      pause_ = options_.reconnect_pause_min;
    } else {
      refused_ = true;
      if (!writing_) refused = stream_;
      writing_ = true;
    }
  }
  // Not cancelled: OnDone shall bring the peer's own word.
  if (refused) refused->Release();
  if (!accepted) return;
  Pulse(beating);
  world_.on_reachable(peer_);
}

void PeerLink::StartDirect(const std::string& address, const DirectTicket& ticket) {
  if (!hello_.direct() || (world_.encrypted && ticket.key.empty())) return;
  std::shared_ptr<DirectSender> sender;
  {
    const std::lock_guard lock(mutex_);
    if (closed_) return;
    direct_ = sender = std::make_shared<DirectSender>(queue_.limits(), address, ticket);
  }
  world_.direct_threads->Run("peer-send", [weak = weak_from_this(), sender] {
    if (!sender->Connect()) return sender->Close();
    if (const auto link = weak.lock()) link->OnDirectConnected(sender);
    sender->Run();
    if (const auto link = weak.lock()) link->OnDirectEnded(sender);
  });
}

void PeerLink::OnDirectConnected(const std::shared_ptr<DirectSender>& sender) {
  const std::lock_guard lock(mutex_);
  if (direct_ == sender) direct_connected_ = true;
}

// Messages may have been lost, which the end of the stream reports.
void PeerLink::OnDirectEnded(const std::shared_ptr<DirectSender>& sender) {
  std::unique_lock lock(mutex_);
  if (!closed_ && direct_ == sender) EndStream(lock);
}

void PeerLink::EndStream(std::unique_lock<std::mutex>& lock) {
  const std::shared_ptr<Stream> stream = stream_;
  const bool idle = !std::exchange(writing_, true);
  refused_ = true;
  lock.unlock();
  stream->Cancel();
  // With a write in flight, its completion releases the hold.
  if (idle) stream->Release();
}

void PeerLink::Pulse(const std::weak_ptr<Stream>& beating) {
  world_.strand->After(world_.pulse, [weak = weak_from_this(), beating] {
    const std::shared_ptr<PeerLink> link = weak.lock();
    const std::shared_ptr<Stream> stream = beating.lock();
    if (!link || !stream) return;
    bool busy = false;
    {
      std::lock_guard lock(link->mutex_);
      if (link->closed_ || link->stream_ != stream) return;
      // A write that is under way will say the same.
      busy = std::exchange(link->writing_, true);
    }
    if (!busy) stream->Write(EncodeInParts({}));
    link->Pulse(beating);
  });
}

void PeerLink::OnWritten(bool ok) {
  std::shared_ptr<Stream> stream;
  std::vector<PeerMessage> next;
  bool over = false;
  bool cancel = false;
  {
    std::lock_guard lock(mutex_);
    stream = stream_;
    if (!ok || closed_ || refused_) {
      // OnDone follows once the hold is gone; until then no write may start.
      over = true;
      cancel = !refused_;
    } else {
      next = queue_.TakeBatch();
      writing_ = !next.empty();
    }
  }
  if (over) {
    if (cancel) stream->Cancel();
    stream->Release();
  } else if (!next.empty()) {
    stream->Write(EncodeInParts(next));
  }
}

bool PeerLink::News(grpc::StatusCode code) {
  const std::uint32_t bit = 1u << (static_cast<std::uint32_t>(code) % 32);
  const bool news = (reported_codes_ & bit) == 0;
  reported_codes_ |= bit;
  return news;
}

void PeerLink::OnEnded(const grpc::Status& status) {
  bool report = false;
  bool news = false;
  Duration wait{0};
  {
    std::lock_guard lock(mutex_);
    stream_ = nullptr;
    writing_ = false;
    queue_.Clear();
    if (direct_) std::exchange(direct_, nullptr)->Close();
    direct_connected_ = false;
    reachable_ = false;
    if (world_.new_channel) ++failures_;
    // Every time: what was sent while this attempt was under way is lost, too.
    report = !closed_;
    // A peer that restarts with other TLS options fails with the same code as one that is down.
    news = report && (News(status.error_code()) || !TlsCauseOf(status).empty());
    const auto span = static_cast<std::uint64_t>(pause_.count());
    wait = Duration(static_cast<std::int64_t>(random_.Between(span / 2, span)));
    pause_ = std::min(pause_ * 2, options_.reconnect_pause_max);
    if (!closed_) {
      world_.strand->After(wait, [weak = weak_from_this()] {
        if (const std::shared_ptr<PeerLink> link = weak.lock()) link->Connect();
      });
    }
  }
  if (news && world_.on_trouble) world_.on_trouble(peer_, status);
  if (report) world_.on_unreachable(peer_);
}

void PeerLink::Close() {
  std::shared_ptr<Stream> stream;
  bool idle = false;
  {
    std::lock_guard lock(mutex_);
    closed_ = true;
    if (direct_) direct_->Close();
    stream = stream_;
    idle = !writing_;
    writing_ = true;
  }
  if (!stream) return;
  stream->Cancel();
  // With a write under way its completion releases the hold.
  if (idle) stream->Release();
}

std::uint64_t PeerLink::dropped() const {
  std::lock_guard lock(mutex_);
  return dropped_;
}

void PeerLink::NoteLarge() {
  std::lock_guard lock(mutex_);
  const std::uint64_t number = ++large_sent_;
  large_ = number;
  world_.strand->After(kLargeLinger, [weak = weak_from_this(), number] {
    const std::shared_ptr<PeerLink> link = weak.lock();
    if (!link) return;
    std::lock_guard link_lock(link->mutex_);
    if (link->large_ == number) link->large_ = 0;
  });
}

bool PeerLink::Carrying() const {
  std::lock_guard lock(mutex_);
  return large_ != 0 || writing_ || !queue_.empty();
}

}  // namespace flotilla::raft
