// RequestReader: receives and decompresses the requests of one gRPC server in bounded memory.
//
// gRPC reads a single request before the server sees its call. So such methods are registered as
// streams, which are the same on the wire, and their requests are read here. Streams of requests
// use RequestStream.
//
// Any thread. It must outlive the server.
#pragma once

#include <google/protobuf/descriptor.h>
#include <grpcpp/grpcpp.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <vector>

#include "base/executor.h"
#include "server/incoming/arriving_requests.h"

namespace flotilla {

class RequestReader {
 public:
  using MethodHandler = grpc::internal::MethodHandler;

  struct Method {
    MethodHandler* handler = nullptr;
    const google::protobuf::Descriptor* request = nullptr;
  };
  // See element_count.h. Zero means no limit.
  struct ElementLimit {
    std::size_t count_max = 0;
    grpc::Status refusal;
  };

  // Also sets the builder's limit on messages, and turns off its decompression.
  RequestReader(Executor& executor, ArrivingRequests::Options options, ElementLimit elements,
                grpc::ServerBuilder& builder);

  ArrivingRequests& arriving() { return arriving_; }

  // Reads the only request of the call, and then runs its handler.
  void ReadAndRun(Method method, const MethodHandler::HandlerParameter& call);

  // Runs the handler of `call` in one GatheringTurn with those of the other requests that gRPC has
  // received by now, so that they are submitted together.
  void RunWithOthers(grpc_call* call, Closure handler);

  // Returns nothing if the message is too large for gRPC's threads, and needs ExpandLarge().
  static std::optional<grpc::Status> ExpandSmall(grpc::ByteBuffer& message);
  // It and `done` run on a separate thread.
  void ExpandLarge(grpc::ByteBuffer* message, UniqueFunction<void(const grpc::Status&)> done);

  grpc::Status CheckElements(grpc::ByteBuffer& message,
                             const google::protobuf::Descriptor& type) const;

 private:
  struct Marker;

  void RunReady();

  const ElementLimit elements_;
  ArrivingRequests arriving_;
  Mutex mutex_;
  std::vector<Closure> ready_ ABSL_GUARDED_BY(mutex_);
  const std::unique_ptr<Strand> inflater_;
};

}  // namespace flotilla
