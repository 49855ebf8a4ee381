// GrpcWatchStream: one call of Watches.Watch, as blocking reads that have a deadline.
#pragma once

#include <grpcpp/grpcpp.h>

#include <functional>
#include <memory>
#include <stop_token>
#include <string>

#include "base/clock.h"
#include "base/status.h"
#include "client/internal/transport/blocking_world.h"
#include "client/internal/transport/cluster_check.h"
#include "flotilla/v1/watch.grpc.pb.h"

namespace flotilla::client {

class GrpcWatchStream final : public WatchStream {
 public:
  // A stop request ends the stream.
  GrpcWatchStream(std::string address, std::shared_ptr<grpc::Channel> channel,
                  const ClusterCheck& cluster, const std::stop_token& stop);
  ~GrpcWatchStream() override;

  Status Start(const v1::WatchCreate& create, MonoTime deadline) override;
  StatusOr<v1::WatchUpdate*> Read(MonoTime deadline) override;

 private:
  // Waits for the one operation that is in flight, and cancels the call at the deadline.
  bool Await(MonoTime deadline);
  Status Finish();

  const std::string address_;
  const std::shared_ptr<grpc::Channel> channel_;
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
