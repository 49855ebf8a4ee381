// ArrivingRequests: bounds the memory of unary requests that have arrived only in part.
//
// gRPC reads a unary request before the server sees its call. Its own remedy for a flood of them,
// the resource quota, cancels any stream on any connection. So the calls of the methods with large
// requests are taken at their headers, and listed here until their message is complete. While
// memory is short, the excess is refused, without effect, on the connections that have the most.
// A message that seems far too large is always refused, since gRPC would notice only at its end.
//
// Any thread. It must outlive the gRPC server.
#pragma once

#include <grpcpp/grpcpp.h>

#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <vector>

#include "base/executor.h"
#include "base/mutex.h"
#include "server/memory/memory_queue.h"
#include "server/net/connection_counters.h"

namespace flotilla::etcd {

class ArrivingRequests {
 public:
  using MethodHandler = grpc::internal::MethodHandler;

  ArrivingRequests(Executor& executor, std::size_t calls_max, MemoryPressure pressure);

  // Call it before gRPC gets the descriptor.
  void AddConnection(int descriptor) ABSL_LOCKS_EXCLUDED(mutex_);
  // Returns a handler that reads the request, and then runs `unary`. Register its method as
  // CLIENT_STREAMING, which is the same on the wire.
  std::unique_ptr<MethodHandler> Wrap(std::unique_ptr<MethodHandler> unary);

 private:
  class Handler;
  class PendingRead;
  struct Entry {
    grpc_call* call = nullptr;
    const grpc::ServerContextBase* context = nullptr;
    // Since it became slow: the first count of bytes from its connection, and the most calls there.
    std::uint64_t received_before = 0;
    std::size_t calls = 0;
    // The previous check has seen it.
    bool slow = false;
    bool refused = false;
  };
  using Position = std::list<Entry>::iterator;

  Position Add(const MethodHandler::HandlerParameter& call) ABSL_LOCKS_EXCLUDED(mutex_);
  // Returns false if the call was refused, and so must not run.
  bool Remove(Position position) ABSL_LOCKS_EXCLUDED(mutex_);
  void ScheduleCheck() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::vector<Entry*> FindExcess(bool is_short) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RefuseExcess() ABSL_LOCKS_EXCLUDED(mutex_);

  const std::size_t calls_max_;
  const MemoryPressure pressure_;
  const std::unique_ptr<MethodHandler> refuser_;
  Mutex mutex_;
  std::list<Entry> entries_ ABSL_GUARDED_BY(mutex_);
  ConnectionCounters counters_ ABSL_GUARDED_BY(mutex_);
  bool check_scheduled_ ABSL_GUARDED_BY(mutex_) = false;
  const std::unique_ptr<Strand> strand_;
};

}  // namespace flotilla::etcd
