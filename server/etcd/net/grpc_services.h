// GrpcServices: passes gRPC calls to the front end. Any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "server/etcd/api/frontend.h"
#include "server/http2/grpc_call.h"
#include "server/incoming/standard_server.h"

namespace flotilla::etcd {

class GrpcServices {
 public:
  // `frontend` and this object outlive the calls.
  explicit GrpcServices(Frontend* frontend);

  // See http2::GrpcOptions.
  std::shared_ptr<http2::GrpcHandler> Open(std::string_view path, const http2::Fields& metadata,
                                           http2::GrpcCall call);

 private:
  Frontend* const frontend_;
  absl::flat_hash_map<std::string_view, const MethodInfo*> by_path_;
  StandardServer standard_;
  const std::shared_ptr<std::atomic<int>> standard_calls_ = std::make_shared<std::atomic<int>>();
};

}  // namespace flotilla::etcd
