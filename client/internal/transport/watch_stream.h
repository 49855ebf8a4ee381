// WatchStream: one call of Watches.Watch, as blocking reads that have a deadline.
//
// One thread at a time. After an error, destroy the stream.
#pragma once

#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <stop_token>

#include "base/clock.h"
#include "base/status.h"
#include "client/internal/transport/endpoint_rotation.h"
#include "flotilla/v1/watch.grpc.pb.h"

namespace flotilla::client {

class WatchStream {
 public:
  // A stop request ends the stream.
  WatchStream(EndpointRotation::Endpoint endpoint, const std::stop_token& stop);
  ~WatchStream();

  // Both return the error that has ended the stream, or DEADLINE_EXCEEDED if the node is silent.
  Status Start(const v1::WatchCreate& create, MonoTime deadline);
  // The update is valid until the next call.
  StatusOr<v1::WatchUpdate*> Read(MonoTime deadline);

  const EndpointRotation::Endpoint& endpoint() const { return endpoint_; }

 private:
  // Waits for the one operation that is in flight, and cancels the call at the deadline.
  bool Await(MonoTime deadline);
  Status Finish();

  const EndpointRotation::Endpoint endpoint_;
  grpc::CompletionQueue queue_;
  grpc::ClientContext context_;
  const std::stop_callback<std::function<void()>> cancel_on_stop_;
  std::unique_ptr<grpc::ClientAsyncReaderWriter<v1::WatchRequest, v1::WatchResponse>> call_;
  v1::WatchResponse response_;
  int next_update_ = 0;  // An index into response_.
  bool timed_out_ = false;
  bool finished_ = false;
};

}  // namespace flotilla::client
