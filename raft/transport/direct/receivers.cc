#include "raft/transport/direct/receivers.h"

#include <sys/socket.h>

#include <array>
#include <cstdint>
#include <utility>
#include <vector>

#include "base/coding.h"
#include "raft/transport/direct/cipher.h"

namespace flotilla::raft {
namespace {

constexpr std::size_t kReceiveBufferBytes = 256 << 10;
constexpr std::size_t kLengthBytes = sizeof(std::uint32_t);

}  // namespace

std::optional<DirectTicket> DirectReceivers::Issue(bool encrypted, Deliver deliver) {
  std::optional<DirectTicket> ticket = DirectTicket::Make(encrypted);
  const MutexLock lock(mutex_);
  if (!ticket || stopped_) return std::nullopt;
  issued_[ticket->id] = {.key = ticket->key, .deliver = std::move(deliver)};
  return ticket;
}

void DirectReceivers::Close(const Issued& issued) {
  if (const auto socket = issued.socket.lock()) socket->Shutdown();
}

void DirectReceivers::Revoke(const std::string& ticket_id) {
  const MutexLock lock(mutex_);
  if (const auto revoked = issued_.extract(ticket_id)) Close(revoked.mapped());
}

void DirectReceivers::Stop() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  for (const auto& [id, issued] : std::exchange(issued_, {})) Close(issued);
}

bool DirectReceivers::Accept(int descriptor) {
  char first = 0;
  if (recv(descriptor, &first, 1, MSG_PEEK | MSG_DONTWAIT) != 1 || first != kDirectPreface) {
    return false;
  }
  auto socket = std::make_shared<const DirectSocket>(descriptor);
  // The sender writes the preface at once. A stranger gets no thread to wait for the rest.
  std::array<char, 1 + DirectTicket::kIdBytes> preface{};
  if (socket->TryReceive(preface).size() != preface.size()) return true;
  const MutexLock lock(mutex_);
  const auto found = issued_.find(std::string(preface.begin() + 1, preface.end()));
  if (found == issued_.end() || std::exchange(found->second.used, true)) return true;
  found->second.socket = socket;
  threads_->Run("peer-receive",
                [this, socket, issued = found->second] { Receive(*socket, issued); });
  return true;
}

void DirectReceivers::Receive(const DirectSocket& socket, const Issued& issued) const {
  DirectCipher cipher(issued.key);
  std::string reply(1, kDirectPreface);
  if (!cipher.Handshake(DirectCipher::Side::kReceiver, socket) || !cipher.Encrypt(reply) ||
      !socket.Send(reply)) {
    return;
  }
  socket.EndSetUp();
  std::vector<char> buffer(kReceiveBufferBytes);
  for (std::string pending;;) {
    const std::string_view received = socket.Receive(buffer);
    if (received.empty() || !cipher.Decrypt(received, pending)) return;
    std::string_view rest = pending;
    while (rest.size() >= kLengthBytes) {
      const std::size_t length = LoadFixed32(rest.data());
      if (length > batch_bytes_max_) return;
      if (rest.size() < kLengthBytes + length) break;
      auto batch = std::make_shared<internal::PeerBatch>();
      if (!batch->ParseFromArray(rest.data() + kLengthBytes, static_cast<int>(length))) return;
      rest.remove_prefix(kLengthBytes + length);
      issued.deliver(std::move(batch));
    }
    pending.erase(0, pending.size() - rest.size());
  }
}

}  // namespace flotilla::raft
