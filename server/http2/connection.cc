#include "server/http2/connection.h"

#include <algorithm>
#include <array>
#include <chrono>
#include <utility>

#include "base/turn.h"

namespace flotilla::http2 {
namespace {

// What one run reads, and what it sends in one write.
constexpr std::size_t kRunBytesMax = 240 << 10;
// A larger buffer is freed once it is empty.
constexpr std::size_t kKeptOutputBytesMax = 16 << 10;
constexpr Duration kGreetingTime = std::chrono::seconds(10);
// For connections of plain HTTP. gRPC's clients keep theirs.
constexpr Duration kHttpIdleTime = std::chrono::seconds(120);
constexpr Duration kLingerTime = std::chrono::seconds(1);

// kDone beats kMoved, which beats kBlocked.
Connection::Result operator|(Connection::Result a, Connection::Result b) {
  using enum Connection::Result;
  return a == kDone || b == kBlocked ? a : b;
}

// A password comes with each call, so only its host tells such a client apart.
std::string BudgetNameOf(const RemoteClient& client) {
  return client.certificate_name.empty() ? client.address.substr(0, client.address.rfind(':'))
                                         : client.certificate_name;
}

}  // namespace

Connection::Connection(World world, ClientSocket socket, std::string received)
    : Holder(BudgetNameOf(socket.Identify())),
      world_(std::move(world)),
      client_(socket.Identify()),
      socket_(std::move(socket)),
      received_(std::move(received)) {
  session_.emplace([this](Stream::Place place, const Fields& request) {
    mutex_.AssertHeld();
    return Open(place, request);
  });
}

std::unique_ptr<Stream> Connection::Open(Stream::Place place, const Fields& request) {
  const bool is_grpc = world_.service.has_grpc && IsGrpcRequest(request);
  if (is_grpc && client_.tls && socket_->tls()->has_invalid_certificate()) {
    Disconnect();
    return nullptr;
  }
  if (is_grpc) return NewGrpcStream(place, request, world_.grpc, shared_from_this(), now_);
  if (!bridge_) {
    bridge_.emplace(world_.bodies, [this](const Socket& own, int other) {
      world_.loop->Watch(own);
      world_.service.http1(other, client_);
    });
  }
  return bridge_->Open(place, request);
}

Connection::Result Connection::Run(const SocketLoop::Events& events) {
  const MutexLock lock(mutex_);
  now_ = events.now;
  if (!active_at_) {
    active_at_ = now_;
    world_.loop->Watch(socket_->socket());
    const MutexLock inbox_lock(inbox_mutex_);
    pump_ = events.pump;
  }
  if (lingering_) return Linger();
  readable_ |= events.readable;
  hung_up_ |= events.hung_up;
  Result result = Receive();
  if (result != Result::kDone) result = result | TakeInbox();
  if (result != Result::kDone && events.is_sweep) result = result | CheckTime();
  if (result != Result::kDone) result = result | Send();
  if (result != Result::kDone) result = result | KeepWithinBudget();
  if (result == Result::kDone) return result;
  // This follows sending, which may have made room for what the server behind the bridge has.
  if (bridge_ && bridge_->Poll()) return Result::kMoved;
  if (readable_ && !session_->IsBacklogged()) return Result::kMoved;
  if (result == Result::kMoved || !output_.empty() || !session_->IsOver()) return result;
  lingering_ = true;
  active_at_ = now_;
  socket_->EndWrites();
  return Result::kMoved;
}

Connection::Result Connection::Receive() {
  if (!received_.empty() && !session_->Receive(std::exchange(received_, {}))) return Result::kDone;
  // NOLINTNEXTLINE(cppcoreguidelines-pro-type-member-init): reading fills it.
  std::array<char, SocketLoop::kBufferBytes> block;
  for (std::size_t total = 0; readable_ && total < kRunBytesMax && !session_->IsBacklogged();) {
    const auto [progress, bytes] = socket_->Read(block);
    if (progress == Socket::Progress::kEnded || !session_->Receive({block.data(), bytes}))
      return Result::kDone;
    total += bytes;
    if (bytes > 0) active_at_ = now_;
    // Without TLS, a short read has emptied the socket, and the loop reports whatever follows.
    readable_ =
        progress == Socket::Progress::kMade && (bytes == block.size() || client_.tls || hung_up_);
  }
  return Result::kBlocked;
}

Connection::Result Connection::TakeInbox() {
  Inbox inbox;
  {
    const MutexLock lock(inbox_mutex_);
    inbox = std::exchange(inbox_, {});
  }
  for (auto& [id, action] : inbox.actions) {
    if (Stream* const stream = session_->Find(id)) action(*stream);
  }
  if (inbox.go_away) session_->GoAway();
  return inbox.disconnect ? Result::kDone : Result::kBlocked;
}

Connection::Result Connection::Send() {
  // While the socket is full, frames wait in the session, where later small ones can pass them.
  const bool had_backlog = !output_.empty();
  if (!had_backlog && !session_->Send(output_, kRunBytesMax)) return Result::kDone;
  const std::size_t bytes = output_.size();
  const Socket::Progress progress = socket_->WriteAll(output_);
  if (progress == Socket::Progress::kEnded) return Result::kDone;
  if (output_.size() < bytes) active_at_ = now_;
  if (progress == Socket::Progress::kBlocked) return Result::kBlocked;
  if (had_backlog || bytes >= kRunBytesMax) return Result::kMoved;
  if (output_.capacity() > kKeptOutputBytesMax) std::string().swap(output_);
  return Result::kBlocked;
}

std::size_t Connection::HeldBytes() const {
  return session_->held_bytes() + (output_.empty() ? 0 : output_.capacity());
}

Connection::Result Connection::KeepWithinBudget() {
  Result result = Result::kBlocked;
  for (; world_.budget->MustShed(*this, HeldBytes()); result = Result::kMoved) {
    if (!session_->Shed()) return Result::kDone;
  }
  return result;
}

Connection::Result Connection::CheckTime() {
  session_->Tick(now_);
  const Duration silence = now_ - *active_at_;
  if (!session_->greeted() && silence >= kGreetingTime) return Result::kDone;
  const bool is_plain_http = bridge_ || !world_.service.has_grpc;
  if (!is_plain_http || silence < kHttpIdleTime) return Result::kBlocked;
  return session_->has_streams() && output_.empty() ? Result::kBlocked : Result::kDone;
}

// Closing a socket with unread input resets it, and the client may then lose the last responses.
Connection::Result Connection::Linger() {
  std::string ignored;
  const Socket::Progress read = socket_->socket().Read(ignored);
  if (read == Socket::Progress::kEnded || now_ >= *active_at_ + kLingerTime) return Result::kDone;
  return read == Socket::Progress::kMade ? Result::kMoved : Result::kBlocked;
}

void Connection::Close() {
  const MutexLock lock(mutex_);
  session_.reset();
  socket_.reset();
  world_.budget->MustShed(*this, 0);
  const MutexLock inbox_lock(inbox_mutex_);
  closed_ = true;
  inbox_ = {};
}

void Connection::Post(std::int32_t stream, Action action, bool is_last_and_small) {
  {
    const MutexLock lock(inbox_mutex_);
    if (closed_) return;
    inbox_.actions.emplace_back(stream, std::move(action));
    inbox_.only_small &= is_last_and_small;
    if (inbox_.actions.size() > 1) return;
  }
  // Without a turn, the caller may hold locks.
  if (!GatheringTurn::Active()) return Wake();
  GatheringTurn::AtEnd([self = shared_from_this()] { self->Flush(); });
}

void Connection::Flush() {
  bool is_quick = false;
  {
    const MutexLock lock(inbox_mutex_);
    if (inbox_.actions.empty()) return;
    is_quick = inbox_.only_small;
  }
  if (!is_quick || !mutex_.TryLock()) return Wake();
  Result result = Result::kMoved;
  if (session_ && !lingering_ && !(bridge_ && bridge_->has_streams())) {
    result = TakeInbox();
    if (result != Result::kDone) result = Send();
    if (result == Result::kBlocked &&
        (readable_ || session_->IsOver() || world_.budget->MustShed(*this, HeldBytes())))
      result = Result::kMoved;
  }
  mutex_.Unlock();
  if (result == Result::kDone) Disconnect();
  if (result == Result::kMoved) Wake();
}

void Connection::GoAway() {
  {
    const MutexLock lock(inbox_mutex_);
    inbox_.go_away = true;
  }
  Wake();
}

void Connection::Disconnect() {
  {
    const MutexLock lock(inbox_mutex_);
    inbox_.disconnect = true;
  }
  Wake();
}

void Connection::Wake() {
  const MutexLock lock(inbox_mutex_);
  if (!closed_ && pump_ != 0) world_.loop->Wake(pump_);
}

}  // namespace flotilla::http2
