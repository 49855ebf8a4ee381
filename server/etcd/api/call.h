// Call: one RPC, between its transport and the task that serves it.
//
// A transport derives from it. It may call the public methods up to Abort() on any thread. The
// others, and the transport's own, run on the strand of the call's lane.
#pragma once

#include <google/protobuf/message.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>

#include "base/fair_share.h"
#include "base/mutex.h"
#include "base/status.h"
#include "base/task.h"
#include "server/auth/caller.h"
#include "server/memory/memory_queue.h"

namespace flotilla::etcd {

using Message = google::protobuf::Message;

// The token in the value of a header. etcd's clients send it bare.
inline std::optional<std::string> TokenOf(std::string_view header) {
  if (header.empty()) return std::nullopt;
  return std::string(header.starts_with("Bearer ") ? header.substr(header.find(' ') + 1) : header);
}

class Call : public std::enable_shared_from_this<Call>, public MemoryQueue::Holder {
 public:
  // Completes BeginRead(), with null if the client has sent everything.
  void OnRead(std::unique_ptr<Message> request);
  // Completes BeginWrite().
  void OnWritten();
  // See WatchSink.
  std::uint64_t WriteInFlight() const { return write_in_flight_.load(); }
  // Ends the current Wait(), or else the next one.
  void Wake() final;
  // Asks the task to end with this error. Only the first one counts.
  void Abort(const Status& error);

  // The next request of a stream, or null if it has not arrived. Its arrival ends Wait().
  std::unique_ptr<Message> TakeRequest();
  // Waits for the request of a stream that has just one.
  Task<StatusOr<std::unique_ptr<Message>>> AwaitRequest();
  // Whether the client has sent everything, and all of that has been taken.
  bool requests_ended() const;
  // These three return the error of Abort().
  Status aborted() const;
  Task<Status> Wait();
  // The task waits until the transport has room for more. It does not use the response.
  Task<Status> Send(const Message* response);

  // The memory of a large response. A unary call keeps it until it is destroyed.
  std::optional<MemoryQueue::Claim>& claim() { return claim_; }
  std::optional<MemoryQueue::Bypass>& bypass() { return bypass_; }
  // A tenant's response is counted here instead, if it fits.
  FairShare::Hold& share() { return share_; }
  // Whether the response has memory beyond that of a small one.
  bool has_reservation() const {
    return claim_ || share_.amount() > kSmallResponseBytes * copies_of_response();
  }
  void ReleaseReservation() {
    claim_.reset();
    share_ = {};
  }

  virtual auth::Credentials credentials() const = 0;
  // Whether it takes one of the few connections of the JSON gateway.
  virtual bool holds_connection() const { return false; }
  // How many times its size a response takes in memory while it is sent.
  virtual std::size_t copies_of_response() const { return 1; }
  // Encodes a part of the next response now, so that a large one is neither held twice nor encoded
  // all at once. The client gets the parts and the response merged. Returns false if the transport
  // cannot.
  virtual bool Prepend(const Message& /*part*/) { return false; }
  // The last call. `response` is that of a unary method that has succeeded, and otherwise null. The
  // transport may empty it. A read or a write may still be in flight.
  virtual void End(const Status& status, Message* response) = 0;

 protected:
  // For streams. At most one of each is in flight. The response is valid only during the call.
  virtual void BeginRead() {}
  virtual void BeginWrite(const Message& /*response*/) {}

 private:
  // Waits until the flag is set, and clears it.
  Task<Status> Await(bool* flag);
  void ResumeIfReady() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  bool reading_ = false;
  std::uint64_t writes_ = 0;
  std::atomic<std::uint64_t> write_in_flight_ = 0;
  std::optional<MemoryQueue::Claim> claim_;
  std::optional<MemoryQueue::Bypass> bypass_;
  FairShare::Hold share_;
  // It guards the fields below.
  mutable Mutex mutex_;
  std::unique_ptr<Message> request_;
  bool requests_ended_ = false;
  bool woken_ = false;
  bool written_ = false;
  Status aborted_;
  bool* awaited_ = nullptr;
  std::optional<Completion<Status>> waiting_;
};

}  // namespace flotilla::etcd
