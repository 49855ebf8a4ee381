// PooledConnection: one connection of the pool, with its state and its requests in flight.
//
// The mutex of the pool's owner guards the public fields, except `batch`. The pool keeps the object
// alive, and so does its stream until OnClosed().
//
// Invariant: the listener learns of the outcome of a batch only after SendBatch() has returned it
// to its calls.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/mutex.h"
#include "client/connection.h"
#include "client/internal/policy/pace.h"
#include "flotilla/v1/kv.pb.h"

namespace flotilla::client {

class PooledConnection final : public ConnectionObserver {
 public:
  enum class State : std::uint8_t { kConnecting, kUp, kDown };

  // Receives the events of ConnectionObserver, on the network's threads and with no lock held.
  class Listener {
   public:
    virtual ~Listener() = default;
    virtual void OnConnected(PooledConnection& connection, Timestamp newest) = 0;
    virtual void OnSent(PooledConnection& connection) = 0;
    virtual void OnResponses(PooledConnection& connection, v1::PipelineResponse& responses) = 0;
    virtual void OnClosed(PooledConnection& connection, const Status& status) = 0;
  };

  PooledConnection(std::weak_ptr<Listener> listener, std::string to, MonoTime now)
      : address(std::move(to)), last_heard(now), listener_(std::move(listener)) {}

  void OnConnected(Timestamp newest) override {
    if (const auto listener = listener_.lock()) listener->OnConnected(*this, newest);
  }
  void OnSent() override {
    if (const auto listener = ListenerAfterSend()) listener->OnSent(*this);
  }
  void OnResponses(v1::PipelineResponse& responses) override {
    if (const auto listener = ListenerAfterSend()) listener->OnResponses(*this, responses);
  }
  void OnClosed(const Status& status) override {
    if (const auto listener = ListenerAfterSend()) listener->OnClosed(*this, status);
  }

  bool ReadyToSend() const { return state == State::kUp && !sending; }
  bool AwaitsResponse() const { return in_flight > 0 || calls_timed_out; }

  // Reserves the connection for the calling thread, which then calls SendBatch() without the
  // owner's mutex, and afterwards decrements `senders`.
  void BeginSend() {
    sending = true;
    ++senders;
  }
  void SendBatch() {
    const MutexLock lock(send_mutex_);
    stream->Send(batch);
    auto* requests = batch.mutable_requests();
    while (!requests->empty()) requests->UnsafeArenaReleaseLast();
  }

  const std::string address;
  State state = State::kConnecting;
  std::shared_ptr<Connection> stream;
  // True from BeginSend() until OnSent().
  bool sending = false;
  // Threads in or around SendBatch(). While there are any, the batch's calls and `stream` must not
  // change. There may be several, because OnSent() can come before the previous thread is out.
  int senders = 0;
  std::size_t in_flight = 0;
  // A large request delays the requests behind it and all responses.
  std::size_t in_flight_bytes = 0;
  Pace pace;
  // When the connection last showed life, or began to await a response.
  MonoTime last_heard;
  // A probe was sent or queued, and nothing has been heard since.
  bool probing = false;
  // Calls reached their deadline here, and nothing has been heard since they were sent. Without
  // this, a connection with short deadlines would never reach the stall timeout.
  bool calls_timed_out = false;
  // Borrows the requests of its calls. It belongs to the thread that set `sending`.
  v1::PipelineRequest batch;

 private:
  // Waits until no thread is in SendBatch(). Returns null if the listener is gone.
  std::shared_ptr<Listener> ListenerAfterSend() {
    {
      const MutexLock wait(send_mutex_);
    }
    return listener_.lock();
  }

  const std::weak_ptr<Listener> listener_;
  Mutex send_mutex_;
};

}  // namespace flotilla::client
