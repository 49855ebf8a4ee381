// BoundedService: a gRPC service whose requests a RequestReader reads. It must outlive its server,
// and the reader and the handlers must outlive its calls.
#pragma once

#include <grpcpp/grpcpp.h>
#include <grpcpp/impl/service_type.h>

#include <deque>
#include <string>

#include "server/incoming/request_reader.h"

namespace flotilla {

class BoundedService final : public grpc::Service {
 public:
  explicit BoundedService(RequestReader* reader) : reader_(reader) {}

  // Adds a method of the callback API. With `reads_stream`, the handler reads for itself.
  void Add(std::string path, RequestReader::Method method, bool reads_stream = false);
  // Adds all methods of a generated callback service.
  void AddAll(const std::string& full_name, grpc::Service& service);

 private:
  RequestReader* const reader_;
  std::deque<std::string> paths_;
};

}  // namespace flotilla
