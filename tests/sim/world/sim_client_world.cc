#include "tests/sim/world/sim_client_world.h"

#include <algorithm>
#include <deque>
#include <functional>
#include <optional>
#include <vector>

#include "flotilla/v1/cluster.pb.h"
#include "flotilla/v1/lease.pb.h"
#include "flotilla/v1/watch.pb.h"
#include "server/v1/codec/decode_parts.h"
#include "server/v1/codec/replication_codec.h"
#include "server/v1/session/watch_session.h"

namespace flotilla::sim {
namespace {

constexpr std::uint32_t kClientLinkTrace = 31;
constexpr Duration kServedCallTimeout = std::chrono::seconds(5);

// Passes a serialized response or an error to the client.
using SendResponse = std::function<void(StatusOr<std::string>)>;

// A callback that encodes a successful result as a `Response`, and sends it.
template <class Response, class Result, class Encode>
Leases::Done<Result> SendEncoded(SendResponse send, Encode encode) {
  return [send = std::move(send), encode](const StatusOr<Result>& result) {
    if (!result.ok()) return send(result.status());
    Response response;
    encode(*result, response);
    send(response.SerializeAsString());
  };
}

template <class Request>
Request ParsedRequest(const std::string& bytes) {
  Request request;
  CHECK(request.ParseFromString(bytes));
  return request;
}

// Does what kvd's service for `method` does. Returns what cancels the call, or null.
std::function<void()> ServeUnary(Node& node, MonoTime deadline, const std::string& method,
                                 const std::string& bytes, SendResponse send) {
  if (method == "/flotilla.v1.Leases/Grant") {
    const auto request = ParsedRequest<v1::GrantLeaseRequest>(bytes);
    node.leases().Grant(
        {.ttl = DecodeDuration(request.ttl()).value()}, deadline,
        SendEncoded<v1::GrantLeaseResponse, LeaseInfo>(send, [](const LeaseInfo& lease, auto& out) {
          out.mutable_lease()->set_lease_id(lease.id.value());
          EncodeDuration(lease.ttl, *out.mutable_lease()->mutable_ttl());
        }));
  } else if (method == "/flotilla.v1.Leases/KeepAlive") {
    node.leases().KeepAlive({LeaseId(ParsedRequest<v1::KeepAliveRequest>(bytes).lease_ids(0))},
                            {deadline},
                            SendEncoded<v1::KeepAliveResponse, std::vector<Duration>>(
                                send, [](const std::vector<Duration>& ttls, auto& out) {
                                  out.add_ttl_ms(ttls[0] / std::chrono::milliseconds(1));
                                }));
  } else if (method == "/flotilla.v1.Leases/Revoke") {
    node.leases().Revoke(
        LeaseId(ParsedRequest<v1::RevokeLeaseRequest>(bytes).lease_id()), {deadline},
        [send](const Status& status) { send(status.ok() ? StatusOr<std::string>("") : status); });
  } else if (method == "/flotilla.v1.Locks/Acquire") {
    const auto request = ParsedRequest<v1::AcquireLockRequest>(bytes);
    AcquireRequest acquire{.lock = {.name = request.name()}, .lease = LeaseId(request.lease_id())};
    if (request.has_wait()) acquire.wait = DecodeDuration(request.wait()).value();
    return node.named_locks().Acquire(
        std::move(acquire), SendEncoded<v1::AcquireLockResponse, AcquireResult>(
                                send, [](const AcquireResult& result, auto& out) {
                                  if (!result.fence) return;
                                  out.set_acquired(true);
                                  out.mutable_fence()->set_key(result.fence->key);
                                  out.mutable_fence()->set_token(result.fence->token.value());
                                }));
  } else if (method == "/flotilla.v1.Locks/Release") {
    const auto request = ParsedRequest<v1::ReleaseLockRequest>(bytes);
    node.named_locks().Release(
        {.name = request.name()}, LeaseId(request.lease_id()), Timestamp(request.token()), deadline,
        SendEncoded<v1::ReleaseLockResponse, bool>(
            send, [](bool released, auto& out) { out.set_released(released); }));
  } else if (method == "/flotilla.v1.Cluster/ListNodes") {
    node.ListMembers(deadline, SendEncoded<v1::ListNodesResponse, std::vector<MemberInfo>>(
                                   send, [](const std::vector<MemberInfo>& members, auto& out) {
                                     for (const MemberInfo& member : members)
                                       out.add_nodes()->set_address(member.address);
                                   }));
  } else {
    send(Error(Reason::kUnimplemented, method + " is not simulated"));
  }
  return nullptr;
}

}  // namespace

// One call to one life of a node. Both ends share it.
class SimClientWorld::Link : public std::enable_shared_from_this<Link> {
 public:
  Link(SimClientWorld* world, std::string address)
      : world_(world),
        network_(world->network_),
        cluster_(world->cluster_),
        client_(world->process_),
        address_(std::move(address)),
        node_(cluster_->MachineAt(address_)) {}

  // Runs `serve` on the node. Its result, unless null, runs there once either end has gone.
  using Serve = std::function<std::function<void()>(Node& node, SimProcess& process)>;
  void Open(Serve serve) {
    if (!cluster_->running(node_)) return Reset("connection refused");
    life_ = cluster_->life(node_);
    hook_ = cluster_->BeforeEnd(node_, [this] {
      EndServing();
      Reset("connection reset");
    });
    if (!network_->CanPass(client_, SimCluster::IdOf(node_))) return;
    OnNode([this, serve = std::move(serve)] {
      if (world_ != nullptr)
        end_serving_ = serve(*cluster_->node(node_), *cluster_->process(node_));
    });
  }
  void OpenUnary(const std::string& method, std::string request) {
    Open([this, method, request = std::move(request)](Node& node, SimProcess& process) {
      return ServeUnary(node, process.Now() + kServedCallTimeout, method, request,
                        [self = shared_from_this()](StatusOr<std::string> response) {
                          self->Send(std::move(response));
                        });
    });
  }
  void OnNode(Closure work) {
    network_->loop().At(network_->loop().now() + network_->Latency(), SimCluster::IdOf(node_),
                        kClientLinkTrace,
                        [self = shared_from_this(), work = std::move(work)]() mutable {
                          if (self->cluster_->running(self->node_) &&
                              self->cluster_->life(self->node_) == self->life_)
                            work();
                        });
  }
  // From the node. After one message is lost, all later ones are too.
  void Send(StatusOr<std::string> message) {
    silent_ = silent_ || !network_->CanPass(SimCluster::IdOf(node_), client_);
    if (silent_) return;
    arrival_ = std::max(arrival_, network_->loop().now() + network_->Latency());
    network_->loop().At(arrival_, client_, kClientLinkTrace,
                        [self = shared_from_this(), message = std::move(message)] {
                          if (self->world_ == nullptr) return;
                          self->received_.push_back(message);
                          self->world_->threads_.Notify();
                        });
  }

  // The client's end.
  bool has_message() const { return !received_.empty(); }
  Status Receive(google::protobuf::Message& message, MonoTime deadline,
                 const std::stop_token& stop) {
    if (!world_->threads_.Wait([this] { return has_message(); }, deadline, stop)) {
      if (stop.stop_requested()) return client::StoppedByCaller();
      return Error(Reason::kDeadlineExceeded, address_ + " did not respond in time");
    }
    const StatusOr<std::string> bytes = std::move(received_.front());
    received_.pop_front();
    RETURN_IF_ERROR(bytes.status());
    CHECK(message.ParseFromString(*bytes));
    return absl::OkStatus();
  }
  void Close() {
    world_ = nullptr;
    OnNode([this] { EndServing(); });
  }

 private:
  void Reset(const std::string& why) {
    Send(Error(Reason::kUnreachable, address_ + ": " + why));
    silent_ = true;
  }
  void EndServing() {
    if (const auto end = std::exchange(end_serving_, nullptr)) end();
  }

  // Null once the client has closed the call.
  SimClientWorld* world_;
  SimNetwork* const network_;
  SimCluster* const cluster_;
  const ProcessId client_;
  const std::string address_;
  const int node_;
  std::uint64_t life_ = 0;
  SimCluster::EndHook hook_;
  std::function<void()> end_serving_;
  bool silent_ = false;
  MonoTime arrival_;
  std::deque<StatusOr<std::string>> received_;
};

class SimClientWorld::Stream final : public client::WatchStream {
 public:
  Stream(std::shared_ptr<Link> link, std::stop_token stop)
      : link_(std::move(link)), stop_(std::move(stop)) {}
  ~Stream() override { link_->Close(); }

  Status Start(const v1::WatchCreate& create, MonoTime) override {
    link_->Open([link = link_.get(), create](Node& node, SimProcess& process) {
      const auto wire = std::make_shared<Wire>(link);
      const auto session = std::make_shared<WatchSession>(
          WatchSession::World{.feeds = &node.feeds(),
                              .gateway = &node.gateway(),
                              .clock = &process,
                              .cluster_id = [&node] { return node.cluster_id(); }},
          wire.get());
      wire->session = session;
      v1::WatchRequest request;
      *request.add_create() = create;
      session->OnRequest(std::move(request), [] {});
      return [wire, session] { session->Close(); };
    });
    return absl::OkStatus();
  }

  StatusOr<v1::WatchUpdate*> Read(MonoTime deadline) override {
    while (next_ == response_.updates_size()) {
      next_ = 0;
      RETURN_IF_ERROR(link_->Receive(response_, deadline, stop_));
    }
    return response_.mutable_updates(next_++);
  }

 private:
  struct Wire final : WatchSession::Wire {
    explicit Wire(Link* to) : link(to) {}
    void Send(std::vector<std::string> messages) override {
      for (std::string& message : messages) link->Send(std::move(message));
      link->OnNode([weak = session] {
        if (const auto open = weak.lock()) open->Consumed(1);
      });
    }
    void End(const Status& error) override { link->Send(error); }

    Link* const link;
    std::weak_ptr<WatchSession> session;
  };

  const std::shared_ptr<Link> link_;
  const std::stop_token stop_;
  v1::WatchResponse response_;
  int next_ = 0;
};

class SimClientWorld::Members final : public client::MemberRequest {
 public:
  explicit Members(std::shared_ptr<Link> link) : link_(std::move(link)) {
    link_->OpenUnary("/flotilla.v1.Cluster/ListNodes", "");
  }
  ~Members() override { link_->Close(); }

  std::optional<std::vector<std::string>> Poll() override {
    if (!link_->has_message()) return std::nullopt;
    v1::ListNodesResponse response;
    link_->Receive(response, MonoTime::max(), {}).IgnoreError();
    std::vector<std::string> addresses;
    for (const v1::MemberStatus& member : response.nodes()) addresses.push_back(member.address());
    return addresses;
  }

 private:
  const std::shared_ptr<Link> link_;
};

bool SimClientWorld::PauseUntil(MonoTime deadline, const std::stop_token& stop) {
  threads_.Wait([] { return false; }, deadline, stop);
  return !stop.stop_requested();
}

Status SimClientWorld::Connect(const std::string& address, MonoTime deadline,
                               const std::stop_token& stop) {
  const ProcessId node = SimCluster::IdOf(cluster_->MachineAt(address));
  if (network_->CanPass(process_, node) && network_->CanPass(node, process_))
    return absl::OkStatus();
  if (!PauseUntil(deadline, stop)) return client::StoppedByCaller();
  return Error(Reason::kDeadlineExceeded, address + " did not accept a connection in time");
}

Status SimClientWorld::Call(const std::string& address, const UnaryCall& call, MonoTime deadline,
                            const std::stop_token& stop) {
  const auto link = std::make_shared<Link>(this, address);
  link->OpenUnary(call.method, call.request->SerializeAsString());
  Status status = link->Receive(*call.response, deadline, stop);
  link->Close();
  return status;
}

std::unique_ptr<client::WatchStream> SimClientWorld::OpenWatch(const std::string& address,
                                                               const std::stop_token& stop) {
  return std::make_unique<Stream>(std::make_shared<Link>(this, address), stop);
}

std::unique_ptr<client::MemberRequest> SimClientWorld::RequestMembers(const std::string& address) {
  return std::make_unique<Members>(std::make_shared<Link>(this, address));
}

}  // namespace flotilla::sim
