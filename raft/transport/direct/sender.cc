#include "raft/transport/direct/sender.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <array>
#include <utility>

#include "base/coding.h"
#include "base/turn.h"
#include "raft/transport/codec.h"

namespace flotilla::raft {
namespace {

// Encoding more would hold up the caller, who may be about to send heartbeats.
constexpr std::size_t kCallerWriteBytesMax = 1 << 20;
// Writes that follow each other this closely are left to the thread, which combines them. The
// heartbeats of many groups would otherwise take a system call each.
constexpr Duration kBurstGap = std::chrono::microseconds(40);

}  // namespace

DirectSender::DirectSender(const MessageQueue::Limits& limits, std::string peer,
                           const DirectTicket& ticket)
    : peer_(std::move(peer)),
      ticket_id_(ticket.id),
      socket_(DirectSocket::OpenFor(peer_)),
      wake_(eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      cipher_(ticket.key),
      queue_(limits) {}

DirectSender::~DirectSender() {
  if (wake_ >= 0) close(wake_);
}

bool DirectSender::Connect() {
  if (wake_ < 0 || !socket_.Connect(peer_) || !socket_.Send(kDirectPreface + ticket_id_) ||
      !cipher_.Handshake(DirectCipher::Side::kSender, socket_)) {
    return false;
  }
  std::array<char, 256> buffer{};
  std::string reply;
  while (reply.empty()) {
    const std::string_view received = socket_.Receive(buffer);
    if (received.empty() || !cipher_.Decrypt(received, reply)) return false;
  }
  socket_.EndSetUp();
  return reply == std::string(1, kDirectPreface);
}

MessageQueue::Dropped DirectSender::Send(std::vector<PeerMessage> messages) {
  std::unique_lock lock(mutex_);
  if (closed_) return {.messages = messages.size()};
  const MessageQueue::Dropped dropped = queue_.Push(std::move(messages));
  if (writer_ == Writer::kNone && !std::exchange(flush_pending_, true)) {
    lock.unlock();
    GatheringTurn::AtEnd([self = shared_from_this()] { self->Flush(); });
  }
  return dropped;
}

bool DirectSender::Encode(const std::vector<PeerMessage>& batch) {
  internal::PeerBatch encoded;
  for (const PeerMessage& message : batch) AddToBatch(message, encoded);
  unsent_.clear();
  AppendFixed32(unsent_, static_cast<std::uint32_t>(encoded.ByteSizeLong()));
  return encoded.AppendToString(&unsent_) && cipher_.Encrypt(unsent_);
}

void DirectSender::Flush() {
  std::unique_lock lock(mutex_);
  flush_pending_ = false;
  if (closed_ || writer_ != Writer::kNone || queue_.empty()) return;
  if (queue_.bytes() <= kCallerWriteBytesMax && RealClock().Now() - written_at_ > kBurstGap) {
    writer_ = Writer::kCaller;
    const std::vector<PeerMessage> batch = queue_.TakeBatch();
    lock.unlock();
    const auto sent = Encode(batch) ? socket_.TrySend(unsent_) : std::nullopt;
    unsent_.erase(0, sent.value_or(0));
    lock.lock();
    written_at_ = RealClock().Now();
    closed_ |= !sent;
  }
  writer_ = unsent_.empty() && queue_.empty() ? Writer::kNone : Writer::kThread;
  if (closed_ || writer_ == Writer::kThread) eventfd_write(wake_, 1);
}

void DirectSender::Run() {
  std::unique_lock lock(mutex_);
  while (!closed_) {
    if (writer_ != Writer::kThread) {
      lock.unlock();
      const bool ended = socket_.WaitForEnd(wake_);
      lock.lock();
      closed_ |= ended;
      continue;
    }
    std::vector<PeerMessage> batch;
    if (unsent_.empty()) batch = queue_.TakeBatch();
    lock.unlock();
    const bool sent = (batch.empty() || Encode(batch)) && socket_.Send(unsent_);
    unsent_.clear();
    batch.clear();
    lock.lock();
    written_at_ = RealClock().Now();
    closed_ |= !sent;
    if (queue_.empty()) writer_ = Writer::kNone;
  }
}

void DirectSender::Close() {
  socket_.Shutdown();
  const std::lock_guard lock(mutex_);
  closed_ = true;
}

}  // namespace flotilla::raft
