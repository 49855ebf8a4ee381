// RequestStream: the reactor of a bidirectional stream, which reads through a RequestReader.
#pragma once

#include <google/protobuf/descriptor.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/impl/codegen/proto_utils.h>
#include <grpcpp/impl/codegen/server_callback_handlers.h>

#include <atomic>
#include <string>
#include <utility>

#include "server/incoming/request_reader.h"
#include "server/net/grpc_calls.h"

namespace flotilla {

template <class Response>
using RawRequestReactor = grpc::ServerBidiReactor<grpc::ByteBuffer, Response>;

// Both outlive the stream.
struct StreamSource {
  RequestReader* reader = nullptr;
  grpc::CallbackServerContext* context = nullptr;
};

template <class Response>
class RequestStream : public RawRequestReactor<Response> {
 public:
  RequestStream(StreamSource source, ReadKind kind) : source_(source), kind_(kind) {}

 protected:
  // These two replace StartRead() and OnReadDone().
  void ReadRequest() {
    position_ = source_.reader->arriving().Add(source_.context, kind_);
    this->StartRead(&bytes_);
  }
  virtual void OnRequest(bool ok) = 0;
  // Call these within OnRequest(). Parsing frees the bytes.
  std::size_t request_bytes() const { return bytes_.Length(); }
  bool ParseRequest(google::protobuf::Message& request) {
    const grpc::Status fits = source_.reader->CheckElements(bytes_, *request.GetDescriptor());
    if (!fits.ok()) {
      CancelCall(source_.context->c_call(), fits);
      return false;
    }
    return grpc::SerializationTraits<google::protobuf::Message>::Deserialize(&bytes_, &request)
        .ok();
  }
  // It hides gRPC's, which must wait while another thread handles a compressed request.
  void Finish(const grpc::Status& status) {
    status_ = status;
    ReleaseHold();
  }

 private:
  void OnReadDone(bool ok) final {
    ArrivingRequests& arriving = source_.reader->arriving();
    if (!arriving.Remove(position_, bytes_.Length())) return Deliver(arriving.RefusalOf(kind_));
    if (!ok) return OnRequest(false);
    if (const auto expanded = RequestReader::ExpandSmall(bytes_)) return Deliver(*expanded);
    if (!TryHold()) return;
    source_.reader->ExpandLarge(&bytes_, [this](const grpc::Status& expanded) {
      Deliver(expanded);
      ReleaseHold();
    });
  }
  void Deliver(const grpc::Status& status) {
    if (!status.ok()) CancelCall(source_.context->c_call(), status);
    OnRequest(status.ok());
  }

  // Returns false if the stream has finished.
  bool TryHold() {
    for (int holds = holds_; holds > 0;) {
      if (holds_.compare_exchange_weak(holds, holds + 1)) return true;
    }
    return false;
  }
  void ReleaseHold() {
    if (--holds_ == 0) RawRequestReactor<Response>::Finish(status_);
  }

  const StreamSource source_;
  const ReadKind kind_;
  ArrivingRequests::Position position_;
  grpc::ByteBuffer bytes_;
  // One until Finish(), and one for each request on the other thread.
  std::atomic<int> holds_ = 1;
  grpc::Status status_;
};

// The callback service of the generated class `Generated`, with one stream of raw requests.
template <class Generated, class Response>
class ServiceWithStream : public Generated::CallbackService {
 protected:
  ServiceWithStream(const std::string& method, RequestReader* reader) {
    const auto* const service =
        google::protobuf::DescriptorPool::generated_pool()->FindServiceByName(
            Generated::service_full_name());
    this->MarkMethodCallback(service->FindMethodByName(method)->index(),
                             new grpc::internal::CallbackBidiHandler<grpc::ByteBuffer, Response>(
                                 [this, reader](grpc::CallbackServerContext* context) {
                                   return OpenStream({reader, context});
                                 }));
  }

 private:
  virtual RawRequestReactor<Response>* OpenStream(StreamSource source) = 0;
};

}  // namespace flotilla
