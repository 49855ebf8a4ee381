// GrpcTransport's receiving side: the service that peers call.
#include <grpc/grpc_security_constants.h>
#include <spdlog/fmt/fmt.h>

#include <utility>

#include "raft/transport/codec.h"
#include "raft/transport/grpc_transport.h"

namespace flotilla::raft {
namespace {

bool HasTls(const grpc::CallbackServerContext& context) {
  const std::shared_ptr<const grpc::AuthContext> caller = context.auth_context();
  if (caller == nullptr) return false;
  const auto types = caller->FindPropertyValues(GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME);
  return !types.empty() && types.front() != "insecure";
}

// Answers one CallAddress(). Dropped without an answer (the node stops), it says so.
class AddressReply {
 public:
  AddressReply(grpc::ServerUnaryReactor* reactor, internal::AddressCallReply* reply)
      : reactor_(reactor), reply_(reply) {}
  AddressReply(AddressReply&& other) noexcept
      : reactor_(std::exchange(other.reactor_, nullptr)), reply_(other.reply_) {}
  AddressReply& operator=(AddressReply&&) = delete;
  ~AddressReply() { Finish({grpc::StatusCode::UNAVAILABLE, "the node is stopping"}); }

  void Send(StatusOr<Bytes> answer) {
    if (!answer.ok()) {
      Finish({static_cast<grpc::StatusCode>(answer.status().code()),
              std::string(MessageOf(answer.status()))});
      return;
    }
    reply_->set_body(std::string(answer->view()));
    Finish(grpc::Status::OK);
  }

 private:
  void Finish(const grpc::Status& status) {
    if (auto* const reactor = std::exchange(reactor_, nullptr)) reactor->Finish(status);
  }

  grpc::ServerUnaryReactor* reactor_;
  internal::AddressCallReply* const reply_;
};

}  // namespace

// One incoming stream. Deletes itself when gRPC is done with it.
class GrpcTransport::ExchangeReader : public grpc::ServerReadReactor<internal::PeerBatch> {
 public:
  ExchangeReader(GrpcTransport* transport, grpc::CallbackServerContext* context)
      : transport_(transport), context_(context) {
    if (grpc::Status admitted = transport_->Admit(*context); !admitted.ok()) {
      Finish(std::move(admitted));
      return;
    }
    Next();
  }

  void OnReadDone(bool ok) override {
    if (!ok) {
      Finish(grpc::Status::OK);
      return;
    }
    if (!from_) {
      const grpc::Status known = transport_->CheckHello(batch_->hello());
      if (!batch_->has_hello() || !known.ok()) {
        Finish(known.ok() ? grpc::Status(grpc::StatusCode::INVALID_ARGUMENT,
                                         "the stream did not begin with a hello message")
                          : known);
        return;
      }
      from_ = NodeId(batch_->hello().from());
      transport_->NoteProcess(batch_->hello());
      context_->AddInitialMetadata(kPeerAcceptedKey, std::to_string(transport_->process_));
      if (batch_->hello().direct() && transport_->options_.direct) OfferDirect();
      StartSendInitialMetadata();
    }
    transport_->Deliver(std::move(batch_), from_, complained_);
    Next();
  }
  void OnDone() override {
    transport_->receivers_.Revoke(ticket_id_);
    // Answers of the peer may have been on their way.
    if (from_) transport_->Lost(from_);
    delete this;
  }

 private:
  void OfferDirect() {
    const std::optional<DirectTicket> ticket = transport_->receivers_.Issue(
        HasTls(*context_), [transport = transport_, from = from_, complained = false](
                               std::shared_ptr<const internal::PeerBatch> batch) mutable {
          transport->Deliver(std::move(batch), from, complained);
        });
    if (!ticket) return;
    ticket_id_ = ticket->id;
    context_->AddInitialMetadata(kPeerTicketKey, ticket->Encode());
  }

  void Next() {
    batch_ = std::make_shared<internal::PeerBatch>();
    StartRead(batch_.get());
  }

  GrpcTransport* const transport_;
  grpc::CallbackServerContext* const context_;
  NodeId from_;
  bool complained_ = false;
  std::string ticket_id_;
  std::shared_ptr<internal::PeerBatch> batch_;
};

class GrpcTransport::Service final : public internal::Peer::CallbackService {
 public:
  explicit Service(GrpcTransport* transport) : transport_(transport) {}

  grpc::ServerReadReactor<internal::PeerBatch>* Exchange(grpc::CallbackServerContext* context,
                                                         internal::ExchangeReply*) override {
    return new ExchangeReader(transport_, context);
  }

  grpc::ServerUnaryReactor* Call(grpc::CallbackServerContext* context,
                                 const internal::AddressCall* request,
                                 internal::AddressCallReply* reply) override {
    grpc::ServerUnaryReactor* const reactor = context->DefaultReactor();
    if (grpc::Status admitted = transport_->Admit(*context); !admitted.ok()) {
      reactor->Finish(std::move(admitted));
      return reactor;
    }
    std::shared_lock lock(transport_->handler_mutex_);
    if (!transport_->address_calls_) {
      reactor->Finish({grpc::StatusCode::UNAVAILABLE, "the node is starting or stopping"});
      return reactor;
    }
    transport_->address_calls_(request->method(), Bytes(request->body()),
                               [to = AddressReply(reactor, reply)](StatusOr<Bytes> answer) mutable {
                                 to.Send(std::move(answer));
                               });
    return reactor;
  }

 private:
  GrpcTransport* const transport_;
};

std::unique_ptr<grpc::Service> GrpcTransport::NewService(GrpcTransport* transport) {
  return std::make_unique<Service>(transport);
}

grpc::Status GrpcTransport::Admit(const grpc::CallbackServerContext& context) const {
  return security_.admit ? security_.admit(context) : grpc::Status::OK;
}

grpc::Status GrpcTransport::CheckHello(const internal::Hello& hello) {
  std::lock_guard lock(mutex_);
  if (hello.version() != kPeerProtocolVersion) {
    return {grpc::StatusCode::FAILED_PRECONDITION,
            fmt::format("this node uses peer protocol version {}, not {}", kPeerProtocolVersion,
                        hello.version())};
  }
  // The peer logs these messages, so "this node" would read as the peer itself.
  if (!self_)
    return {grpc::StatusCode::UNAVAILABLE,
            "the process at that address has not joined a cluster yet"};
  if (ClusterId(hello.cluster_id()) == cluster_ && NodeId(hello.to()) != self_) {
    const std::string why = fmt::format(
        "the address of node {0} now belongs to node {1} of the same cluster. This is expected if "
        "node {0} was replaced; otherwise check the addresses of both nodes",
        hello.to(), self_.value());
    LogStranger(hello, why);
    return {grpc::StatusCode::PERMISSION_DENIED, why};
  }
  if (ClusterId(hello.cluster_id()) != cluster_ || NodeId(hello.from()) == self_ ||
      hello.from() == 0) {
    const std::string why = fmt::format(
        "WRONG_CLUSTER: this is node {} of cluster {:016x}, but the peer expects node {} of "
        "cluster {:016x}: check the addresses and data directories of both nodes",
        self_.value(), cluster_.value(), hello.to(), hello.cluster_id());
    LogStranger(hello, why);
    return {grpc::StatusCode::PERMISSION_DENIED, why};
  }
  return grpc::Status::OK;
}

void GrpcTransport::NoteProcess(const internal::Hello& hello) {
  const std::lock_guard lock(mutex_);
  const auto peer = peers_.find(NodeId(hello.from()));
  if (peer == peers_.end()) return;
  // The next address call must not wait on a connection to an earlier process.
  channels_.erase(peer->second.address);
  peer->second.link->NoteProcess(hello.process());
  peer->second.bulk->NoteProcess(hello.process());
}

void GrpcTransport::LogStranger(const internal::Hello& hello, const std::string& why) {
  constexpr std::size_t kStrangersMax = 64;
  if (strangers_.size() >= kStrangersMax) return;
  if (!strangers_.emplace(hello.cluster_id(), hello.from()).second) return;
  logger_->warn("rejected a connection from node {}, which will keep retrying: {}", hello.from(),
                why);
}

void GrpcTransport::Lost(NodeId node) {
  std::shared_lock lock(handler_mutex_);
  if (handler_ != nullptr) handler_->OnUnreachable(node);
}

void GrpcTransport::Deliver(std::shared_ptr<const internal::PeerBatch> batch, NodeId from,
                            bool& complained) {
  NodeId self;
  {
    std::lock_guard lock(mutex_);
    self = self_;
  }
  StatusOr<std::vector<PeerMessage>> messages = DecodeBatch(std::move(batch), from, self);
  if (!messages.ok() && !std::exchange(complained, true)) {
    logger_->warn("node {}: {}; further such messages on this stream are dropped without logging",
                  from.value(), MessageOf(messages.status()));
  }
  if (!messages.ok() || messages->empty()) return;
  std::shared_lock lock(handler_mutex_);
  if (handler_ != nullptr) handler_->OnMessages(*std::move(messages));
}

}  // namespace flotilla::raft
