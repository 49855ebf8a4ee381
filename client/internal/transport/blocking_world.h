// BlockingWorld: time, threads and the network, as the blocking parts of the client see them.
//
// Watches, leases and locks reach the outside only through it. GrpcWorld is the real one, and the
// simulator has its own. Any thread may call it, and it outlives the objects that it returns.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/function.h"
#include "base/status.h"

namespace google::protobuf {
class Message;
}  // namespace google::protobuf

namespace flotilla::v1 {
class WatchCreate;
class WatchUpdate;
}  // namespace flotilla::v1

namespace flotilla::client {

// The error of a call whose stop token was triggered.
inline Status StoppedByCaller() { return Error(Reason::kCancelled, "the call was cancelled"); }

// Its destructor waits until the thread's work has returned.
class BackgroundThread {
 public:
  virtual ~BackgroundThread() = default;
};

// One call of Watches.Watch. One thread at a time may use it. After an error, destroy it.
class WatchStream {
 public:
  virtual ~WatchStream() = default;
  // Both return the error that has ended the stream, or DEADLINE_EXCEEDED if the node is silent.
  virtual Status Start(const v1::WatchCreate& create, MonoTime deadline) = 0;
  // The update is valid until the next call.
  virtual StatusOr<v1::WatchUpdate*> Read(MonoTime deadline) = 0;
};

// One call of Cluster.ListNodes, which nothing waits for. Its destructor cancels it.
class MemberRequest {
 public:
  virtual ~MemberRequest() = default;
  // Nothing while the call is in flight. Then, once, the members' addresses, or none if it failed.
  virtual std::optional<std::vector<std::string>> Poll() = 0;
};

class BlockingWorld {
 public:
  struct UnaryCall {
    // Such as "/flotilla.v1.Leases/Grant".
    std::string method;
    const google::protobuf::Message* request = nullptr;
    google::protobuf::Message* response = nullptr;
  };

  virtual ~BlockingWorld() = default;

  virtual MonoTime Now() const = 0;
  // Blocks until `deadline`. Returns false if a stop was requested first.
  virtual bool PauseUntil(MonoTime deadline, const std::stop_token& stop) = 0;
  virtual std::uint64_t NewSeed() = 0;
  virtual std::unique_ptr<BackgroundThread> StartThread(std::string name, Closure work) = 0;

  // Waits until the node has accepted or refused a connection; after a refusal, the next call
  // reports why. DEADLINE_EXCEEDED or CANCELLED otherwise.
  virtual Status Connect(const std::string& address, MonoTime deadline,
                         const std::stop_token& stop) = 0;
  // Whether a request that is sent now may reach the node.
  virtual bool IsConnected(const std::string& address) = 0;
  // Forgets a broken connection, so that the next Connect() tries again without a delay.
  virtual void OnFailure(const std::string& address) = 0;

  // Returns the node's error, UNREACHABLE or DEADLINE_EXCEEDED. A stop request ends it early.
  virtual Status Call(const std::string& address, const UnaryCall& call, MonoTime deadline,
                      const std::stop_token& stop) = 0;
  // A stop request ends the stream.
  virtual std::unique_ptr<WatchStream> OpenWatch(const std::string& address,
                                                 const std::stop_token& stop) = 0;
  virtual std::unique_ptr<MemberRequest> RequestMembers(const std::string& address) = 0;
};

}  // namespace flotilla::client
