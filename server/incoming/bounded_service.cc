#include "server/incoming/bounded_service.h"

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>

#include <utility>

namespace flotilla {
namespace {

class ForwardingHandler final : public grpc::internal::MethodHandler {
 public:
  // `reader` is null if the handler reads for itself.
  ForwardingHandler(RequestReader* reader, RequestReader::Method method)
      : reader_(reader), method_(method) {}

  void RunHandler(const HandlerParameter& call) override {
    reader_ != nullptr ? reader_->ReadAndRun(method_, call) : method_.handler->RunHandler(call);
  }

 private:
  RequestReader* const reader_;
  const RequestReader::Method method_;
};

}  // namespace

void BoundedService::Add(std::string path, RequestReader::Method method, bool reads_stream) {
  const int index = static_cast<int>(paths_.size());
  AddMethod(new grpc::internal::RpcServiceMethod(paths_.emplace_back(std::move(path)).c_str(),
                                                 grpc::internal::RpcMethod::BIDI_STREAMING,
                                                 nullptr));
  MarkMethodRawCallback(index, new ForwardingHandler(reads_stream ? nullptr : reader_, method));
}

void BoundedService::AddAll(const std::string& full_name, grpc::Service& service) {
  const google::protobuf::ServiceDescriptor& descriptor =
      *google::protobuf::DescriptorPool::generated_pool()->FindServiceByName(full_name);
  constexpr auto kGetHandler = &BoundedService::GetHandler;  // It is protected.
  for (int i = 0; i < descriptor.method_count(); ++i) {
    Add(fmt::format("/{}/{}", full_name, descriptor.method(i)->name()),
        {(service.*kGetHandler)(i), descriptor.method(i)->input_type()},
        descriptor.method(i)->client_streaming());
  }
}

}  // namespace flotilla
