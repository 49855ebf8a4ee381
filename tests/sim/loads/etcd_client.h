// Calls to the etcd front ends of simulated nodes, without a transport.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "tests/sim/loads/etcd_frontends.h"

namespace flotilla::sim {

// The client's side of one call.
class EtcdCall final : public etcd::Call {
 public:
  static std::unique_ptr<etcd::Message> Copy(const etcd::Message& message) {
    std::unique_ptr<etcd::Message> copy(message.New());
    copy->CopyFrom(message);
    return copy;
  }

  // The node must run. `request` is null for a stream. The call ends with ABORTED if the node does.
  // It has the certificate of `user`, unless that is empty.
  static std::shared_ptr<EtcdCall> Start(SimCluster& cluster, int node, std::string_view path,
                                         const etcd::Message* request = nullptr,
                                         bool require_leader = false,
                                         const std::string& user = "") {
    EtcdFrontends& frontends = EtcdFrontends::Of(cluster, node);
    etcd::Frontend& frontend = user.empty() ? frontends.Open() : frontends.Secured();
    auto call = std::make_shared<EtcdCall>();
    call->user_ = user;
    call->node_end_ = cluster.BeforeEnd(
        node, [raw = call.get()] { raw->End(absl::AbortedError("the node has ended"), nullptr); });
    frontend.Start({etcd::FindMethod(path), call, request != nullptr ? Copy(*request) : nullptr,
                    require_leader});
    return call;
  }

  void Request(const etcd::Message& request) {
    requests_.push_back(Copy(request));
    if (wants_request_) BeginRead();
  }
  // A stream sends nothing more until its response was taken.
  template <class Response>
  std::optional<Response> Take() {
    if (response_ == nullptr) return std::nullopt;
    OnWritten();
    return std::move(static_cast<Response&>(*std::exchange(response_, nullptr)));
  }
  const std::optional<Status>& end() const { return end_; }
  // Waits until it has a response or has ended, or until Notify().
  Task<> Changed() {
    if (response_ == nullptr && !end_) {
      co_await AwaitCallback<bool>(
          [this](Completion<bool> done) { client_.emplace(std::move(done)); });
    }
  }
  void Notify() {
    if (auto done = std::exchange(client_, std::nullopt)) (*done)(true);
  }

  auth::Credentials credentials() const override {
    return {.tls = !user_.empty(), .common_name = user_};
  }
  void End(const Status& status, etcd::Message* response) override {
    if (end_) return;
    end_ = status;
    response != nullptr ? BeginWrite(*response) : Notify();
  }

 private:
  void BeginRead() override {
    wants_request_ = requests_.empty();
    if (wants_request_) return;
    OnRead(std::move(requests_.front()));
    requests_.pop_front();
  }
  void BeginWrite(const etcd::Message& response) override {
    response_ = Copy(response);
    Notify();
  }

  std::string user_;
  std::deque<std::unique_ptr<etcd::Message>> requests_;
  bool wants_request_ = false;
  std::unique_ptr<etcd::Message> response_;
  std::optional<Status> end_;
  std::optional<Completion<bool>> client_;
  SimCluster::EndHook node_end_;
};

// A call with one response. The node must run.
template <class Response>
Task<StatusOr<Response>> InvokeEtcd(SimCluster* cluster, int node, const char* path,
                                    const etcd::Message* request, std::string user = "") {
  const auto call = EtcdCall::Start(*cluster, node, path, request, /*require_leader=*/false, user);
  co_await call->Changed();
  if (std::optional<Response> response = call->Take<Response>()) co_return *std::move(response);
  co_return call->end().value_or(Status());
}

}  // namespace flotilla::sim
