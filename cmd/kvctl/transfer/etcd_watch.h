// EtcdWatch: one stream of all changes of an etcd after a revision. Not thread-safe.
#pragma once

#include <grpcpp/support/async_stream.h>

#include <cstdint>
#include <memory>
#include <vector>

#include "cmd/kvctl/transfer/etcd_source.h"

namespace flotilla::kvctl {

class EtcdWatch {
 public:
  // `source` must outlive the watch.
  static StatusOr<std::unique_ptr<EtcdWatch>> Open(EtcdSource& source, std::int64_t after);
  ~EtcdWatch();

  // Returns the next events, as whole revisions in order, or none if `wait` passes first. An error
  // ends the watch. It is TIMESTAMP_TOO_OLD if etcd has compacted the events.
  StatusOr<std::vector<mvccpb::Event>> Next(Duration wait);

 private:
  EtcdWatch(EtcdSource& source, EtcdEndpoint endpoint, std::int64_t after);

  Status Start(MonoTime deadline);
  // Waits for the one operation in flight. DEADLINE_EXCEEDED leaves it in flight.
  Status Await(MonoTime deadline);
  Status CheckResponse();

  EtcdSource& source_;
  const EtcdEndpoint endpoint_;
  const std::int64_t after_;
  grpc::CompletionQueue queue_;
  grpc::ClientContext context_;
  etcdserverpb::WatchResponse response_;
  std::unique_ptr<
      grpc::ClientAsyncReaderWriter<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse>>
      stream_;
};

}  // namespace flotilla::kvctl
