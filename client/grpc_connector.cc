#include "client/grpc_connector.h"

#include <google/protobuf/arena.h>
#include <grpc/support/time.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>
#include <grpcpp/support/proto_buffer_reader.h>
#include <grpcpp/support/proto_buffer_writer.h>

#include "base/address.h"
#include "base/check.h"
#include "client/errors.h"
#include "client/internal/transport/cluster_check.h"
#include "flotilla/v1/cluster.grpc.pb.h"
#include "flotilla/v1/directory.grpc.pb.h"
#include "flotilla/v1/kv.grpc.pb.h"
#include "flotilla/v1/transactions.grpc.pb.h"

namespace flotilla::client {
namespace {

using Gate = GrpcConnector::Gate;
using ByteStub = grpc::TemplatedGenericStub<grpc::ByteBuffer, grpc::ByteBuffer>;

constexpr char kPipelineMethod[] = "/flotilla.v1.KV/Pipeline";
constexpr char kTransactMethod[] = "/flotilla.v1.Transactions/Transact";
// Of the arena that answers are parsed into: a batch of 64 small answers fits.
constexpr std::size_t kArenaBlockBytes = 64 << 10;
// The directory changes seldom: its silence says nothing of the node.
constexpr Duration kDirectoryWatch = std::chrono::seconds(10);

google::protobuf::ArenaOptions ArenaWith(char* block) {
  google::protobuf::ArenaOptions options;
  options.initial_block = block;
  options.initial_block_size = kArenaBlockBytes;
  return options;
}

// One stream of whichever method. It keeps itself alive until OnDone.
template <class Requests, class Responses>
class GrpcStream final : public Stream<Requests>,
                         public grpc::ClientBidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>,
                         public std::enable_shared_from_this<GrpcStream<Requests, Responses>> {
 public:
  GrpcStream(const char* method, std::string address, Tls* tls, std::shared_ptr<Login> login,
             std::shared_ptr<StreamObserver<Responses>> observer, std::shared_ptr<Gate> gate)
      : method_(method),
        address_(std::move(address)),
        observer_(std::move(observer)),
        gate_(std::move(gate)),
        login_(std::move(login)),
        stub_(NewChannel(address_, {}, tls, login_.get())),
        arena_block_(new char[kArenaBlockBytes]),
        arena_(ArenaWith(arena_block_.get())) {}

  // `cluster` outlives the stream.
  void Start(ClusterCheck* cluster) {
    cluster_ = cluster;
    cluster_->Prepare(address_, context_);
    gate_->Enter();
    self_ = this->shared_from_this();
    stub_.PrepareBidiStreamingCall(&context_, method_, {}, this);
    AddHold();  // Send() starts writes from outside of reactions
    StartRead(&incoming_);
    // An empty batch: its answer tells that the node is there, before any request can be lost with
    // the connection, and how far it is.
    Write(Requests());
    StartCall();
  }

  void Send(const Requests& batch) override {
    std::lock_guard lock(mutex_);
    if (!over_) Write(batch);
  }

  void Close() override { context_.TryCancel(); }

  void OnWriteDone(bool ok) override {
    if (!ok) return;  // OnDone says why
    if (greeted_) {
      observer_->OnSent();
    } else {
      greeted_ = true;
      StepConnected();
    }
  }

  void OnReadDone(bool ok) override {
    if (!ok) {
      std::lock_guard lock(mutex_);
      over_ = true;
      RemoveHold();
      return;
    }
    auto* responses = Responses::default_instance().New(&arena_);
    const grpc::Status parsed =
        grpc::SerializationTraits<Responses>::Deserialize(&incoming_, responses);
    incoming_.Clear();
    if (parsed.ok() && !newest_) {
      newest_ = Timestamp(std::max<std::uint64_t>(responses->timestamp(), 1));
      if constexpr (requires { responses->cluster_id(); }) {
        cluster_->Learn(address_, responses->cluster_id());
      }
      StepConnected();
    } else if (parsed.ok()) {
      observer_->OnResponses(*responses);
    } else {
      malformed_ = true;
      context_.TryCancel();
    }
    arena_.Reset();
    StartRead(&incoming_);
  }

  void OnDone(const grpc::Status& status) override {
    auto self = std::move(self_);
    const auto gate = gate_;
    if (malformed_) {
      observer_->OnClosed(Error(Reason::kUnreachable, address_ + " sent a malformed response"));
    } else if (status.ok()) {
      observer_->OnClosed(Error(Reason::kUnreachable, address_ + " closed the connection"));
    } else if (login_ && status.error_code() == grpc::StatusCode::UNAUTHENTICATED &&
               !status.error_details().empty()) {
      // The next connection logs in again, and learns whether the password still holds.
      login_->DiscardToken();
      observer_->OnClosed(Error(Reason::kUnreachable, address_ + ": " + status.error_message()));
    } else {
      observer_->OnClosed(FromGrpc(static_cast<int>(status.error_code()), status.error_message(),
                                   status.error_details(), address_));
    }
    observer_.reset();
    self.reset();  // often the end of this object
    gate->Leave();
  }

 private:
  // The greeting has left, and its answer has come: in whatever order.
  void StepConnected() {
    {
      std::lock_guard lock(mutex_);
      if (--steps_to_connected_ > 0) return;
    }
    observer_->OnConnected(newest_);
  }

  void Write(const Requests& batch) {
    bool own = false;
    outgoing_.Clear();
    const grpc::Status serialized =
        grpc::SerializationTraits<Requests>::Serialize(batch, &outgoing_, &own);
    CHECK(serialized.ok()) << serialized.error_message();
    StartWrite(&outgoing_);
  }

  const char* const method_;
  const std::string address_;
  std::shared_ptr<StreamObserver<Responses>> observer_;
  const std::shared_ptr<Gate> gate_;
  const std::shared_ptr<Login> login_;
  ClusterCheck* cluster_ = nullptr;
  ByteStub stub_;
  grpc::ClientContext context_;
  std::shared_ptr<GrpcStream> self_;

  // Of the reactions, which come one at a time per direction.
  bool greeted_ = false;
  Timestamp newest_;  // zero: the greeting is not answered
  bool malformed_ = false;
  grpc::ByteBuffer incoming_;
  std::unique_ptr<char[]> arena_block_;
  google::protobuf::Arena arena_;

  std::mutex mutex_;
  int steps_to_connected_ = 2;  // guarded by mutex_
  bool over_ = false;           // guarded by mutex_: nothing may be written any more
  grpc::ByteBuffer outgoing_;   // of whoever may write
};

// The directory's stream. It keeps itself alive until OnDone.
class GrpcDirectoryWatch final : public DirectoryWatch,
                                 public grpc::ClientReadReactor<v1::WatchDirectoryResponse>,
                                 public std::enable_shared_from_this<GrpcDirectoryWatch> {
 public:
  GrpcDirectoryWatch(std::string address, Tls* tls, Login* login,
                     std::shared_ptr<DirectoryObserver> observer, std::shared_ptr<Gate> gate)
      : address_(std::move(address)),
        observer_(std::move(observer)),
        gate_(std::move(gate)),
        stub_(NewChannel(address_, kDirectoryWatch, tls, login)) {}

  void Start(const ClusterCheck& cluster) {
    cluster.Prepare(address_, context_);
    gate_->Enter();
    self_ = shared_from_this();
    stub_.async()->WatchDirectory(&context_, &request_, this);
    StartRead(&change_);
    StartCall();
  }

  void Close() override { context_.TryCancel(); }

  void OnReadDone(bool ok) override {
    if (!ok) return;  // OnDone says why
    observer_->OnDirectory(change_);
    change_.Clear();
    StartRead(&change_);
  }

  void OnDone(const grpc::Status& status) override {
    auto self = std::move(self_);
    const auto gate = gate_;
    if (status.ok()) {
      observer_->OnDirectoryClosed(Error(Reason::kUnreachable, address_ + " closed the stream"));
    } else {
      observer_->OnDirectoryClosed(FromGrpc(static_cast<int>(status.error_code()),
                                            status.error_message(), status.error_details(),
                                            address_));
    }
    observer_.reset();
    self.reset();  // often the end of this object
    gate->Leave();
  }

 private:
  const std::string address_;
  std::shared_ptr<DirectoryObserver> observer_;
  const std::shared_ptr<Gate> gate_;
  v1::Directory::Stub stub_;
  grpc::ClientContext context_;
  v1::WatchDirectoryRequest request_;
  v1::WatchDirectoryResponse change_;
  std::shared_ptr<GrpcDirectoryWatch> self_;
};

struct MembersCall {
  explicit MembersCall(const std::shared_ptr<grpc::Channel>& channel) : stub(channel) {}

  v1::Cluster::Stub stub;
  grpc::ClientContext context;
  v1::ListNodesRequest request;
  v1::ListNodesResponse response;
};

}  // namespace

std::shared_ptr<grpc::Channel> NewChannel(const std::string& address, Duration watch) {
  return NewChannel(address, watch, nullptr);
}

std::shared_ptr<grpc::Channel> NewChannel(const std::string& address, Duration watch, Tls* tls) {
  return NewChannel(address, watch, tls, nullptr);
}

std::shared_ptr<grpc::Channel> NewChannel(const std::string& address, Duration watch, Tls* tls,
                                          Login* login) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, 50);
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, 1000);
  if (watch > Duration::zero()) {
    const auto ms =
        static_cast<int>(std::chrono::duration_cast<std::chrono::milliseconds>(watch).count());
    arguments.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, ms);
    arguments.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, ms);
    arguments.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
  }
  arguments.SetMaxSendMessageSize(-1);
  arguments.SetMaxReceiveMessageSize(-1);
  // Admin passes its endpoints on as the user wrote them.
  const std::string target = ParseEndpoint(address).value_or(address);
  if (tls == nullptr && login != nullptr && login->allows_plaintext())
    return login->NewPlaintextChannel(target, arguments);
  return grpc::CreateCustomChannel(target,
                                   tls == nullptr     ? grpc::InsecureChannelCredentials()
                                   : login == nullptr ? tls->CredentialsFor(target)
                                                      : login->CredentialsFor(target, *tls),
                                   arguments);
}

GrpcConnector::GrpcConnector() : GrpcConnector(nullptr) {}

GrpcConnector::GrpcConnector(std::shared_ptr<Tls> tls, std::shared_ptr<Login> login)
    : GrpcConnector(std::move(tls), std::move(login), {}) {}

GrpcConnector::GrpcConnector(std::shared_ptr<Tls> tls, std::shared_ptr<Login> login,
                             const std::vector<std::string>& endpoints)
    : gate_(std::make_shared<Gate>()),
      tls_(std::move(tls)),
      login_(std::move(login)),
      cluster_(std::make_shared<ClusterCheck>(endpoints)) {
  if (login_) login_->AddEndpoints(endpoints);
}

GrpcConnector::~GrpcConnector() { gate_->WaitUntilEmpty(); }

std::shared_ptr<Connection> GrpcConnector::Connect(const std::string& address,
                                                   std::shared_ptr<ConnectionObserver> observer) {
  auto connection = std::make_shared<GrpcStream<v1::PipelineRequest, v1::PipelineResponse>>(
      kPipelineMethod, address, tls_.get(), login_, std::move(observer), gate_);
  connection->Start(cluster_.get());
  return connection;
}

std::shared_ptr<TxnStream> GrpcConnector::ConnectTxns(const std::string& address,
                                                      std::shared_ptr<TxnStreamObserver> observer) {
  auto stream = std::make_shared<GrpcStream<v1::TransactRequest, v1::TransactResponse>>(
      kTransactMethod, address, tls_.get(), login_, std::move(observer), gate_);
  stream->Start(cluster_.get());
  return stream;
}

void GrpcConnector::ListMembers(const std::string& address, Duration timeout,
                                MembersCallback done) {
  gate_->Enter();
  auto call = std::make_shared<MembersCall>(NewChannel(address, {}, tls_.get(), login_.get()));
  call->context.set_deadline(gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                                          gpr_time_from_nanos(timeout.count(), GPR_TIMESPAN)));
  cluster_->Prepare(address, call->context);
  // gRPC wants a copyable function.
  auto shared_done = std::make_shared<MembersCallback>(std::move(done));
  call->stub.async()->ListNodes(
      &call->context, &call->request, &call->response,
      [call, shared_done, address, cluster = cluster_,
       gate = gate_](const grpc::Status& status) mutable {
        if (status.ok()) {
          cluster->Learn(address, call->context);
          std::vector<MemberAddress> members;
          for (const v1::MemberStatus& member : call->response.nodes()) {
            members.push_back({NodeId(member.node_id()), member.address()});
          }
          (*shared_done)(std::move(members));
        } else {
          (*shared_done)(FromGrpc(static_cast<int>(status.error_code()), status.error_message(),
                                  status.error_details(), address));
        }
        call.reset();
        gate->Leave();
      });
}

std::shared_ptr<DirectoryWatch> GrpcConnector::WatchDirectory(
    const std::string& address, std::shared_ptr<DirectoryObserver> observer) {
  auto watch = std::make_shared<GrpcDirectoryWatch>(address, tls_.get(), login_.get(),
                                                    std::move(observer), gate_);
  watch->Start(*cluster_);
  return watch;
}

void GrpcConnector::Gate::Enter() {
  std::lock_guard lock(mutex_);
  ++inside_;
}

void GrpcConnector::Gate::Leave() {
  std::lock_guard lock(mutex_);
  if (--inside_ == 0) empty_.notify_all();
}

void GrpcConnector::Gate::WaitUntilEmpty() {
  std::unique_lock lock(mutex_);
  empty_.wait(lock, [this] { return inside_ == 0; });
}

}  // namespace flotilla::client
