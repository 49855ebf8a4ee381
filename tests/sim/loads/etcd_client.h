// Calls to the etcd front ends of simulated nodes, without a transport.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

#include "server/etcd/api/frontend.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

// The client's side of one call.
class EtcdCall final : public etcd::Call {
 public:
  static std::unique_ptr<etcd::Message> Copy(const etcd::Message& message) {
    std::unique_ptr<etcd::Message> copy(message.New());
    copy->CopyFrom(message);
    return copy;
  }

  // The node must run, and gets a front end if it has none. `request` is null for a stream. The
  // call ends with ABORTED if the node does.
  static std::shared_ptr<EtcdCall> Start(SimCluster& cluster, int node, std::string_view path,
                                         const etcd::Message* request = nullptr,
                                         bool require_leader = false) {
    std::shared_ptr<void>& frontend = cluster.frontend(node);
    if (frontend == nullptr) frontend = NewFrontend(cluster, node);
    auto call = std::make_shared<EtcdCall>();
    call->node_end_ = cluster.BeforeEnd(
        node, [raw = call.get()] { raw->End(absl::AbortedError("the node has ended"), nullptr); });
    static_cast<etcd::Frontend*>(frontend.get())
        ->Start({etcd::FindMethod(path), call, request != nullptr ? Copy(*request) : nullptr,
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

  auth::Credentials credentials() const override { return {}; }
  void End(const Status& status, etcd::Message* response) override {
    if (end_) return;
    end_ = status;
    response != nullptr ? BeginWrite(*response) : Notify();
  }

 private:
  static std::shared_ptr<etcd::Frontend> NewFrontend(SimCluster& cluster, int node) {
    etcd::Frontend::Options options{.timeout = cluster.etcd_timeout(), .lanes = 2};
    options.settings.member = {.address = SimCluster::AddressOf(node),
                               .peer_url = SimCluster::UrlOf(node),
                               .client_urls = {SimCluster::UrlOf(node)}};
    // The workload has few keys. These nodes use range intents anyway, and resolve one key a step.
    if (node % 2 == 1) options.settings.bulk_deletions = {.keys_min = 1, .step_bytes = 1};
    auto frontend = std::make_shared<etcd::Frontend>(
        std::move(options), etcd::Frontend::World{.executor = cluster.process(node),
                                                  .node = cluster.node(node),
                                                  .seed = cluster.life(node)});
    if (cluster.etcd_members()) frontend->PublishMember();
    return frontend;
  }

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
                                    const etcd::Message* request) {
  const auto call = EtcdCall::Start(*cluster, node, path, request);
  co_await call->Changed();
  if (std::optional<Response> response = call->Take<Response>()) co_return *std::move(response);
  co_return call->end().value_or(Status());
}

}  // namespace flotilla::sim
