// EtcdFrontends: the etcd front ends of one simulated process. Each is made at its first use.
//
// The one for tenants has kvd's AccessControl. The other checks no credentials, so that the loads
// without a tenant run alike whether or not authentication is on.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "server/auth/access_control.h"
#include "server/etcd/api/frontend.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {

class EtcdFrontends {
 public:
  EtcdFrontends(SimCluster* cluster, int node) : cluster_(*cluster), node_(node) {
    options_.timeout = cluster_.etcd_timeout();
    options_.lanes = 2;
    options_.settings.member = {.address = SimCluster::AddressOf(node),
                                .peer_url = SimCluster::UrlOf(node),
                                .client_urls = {SimCluster::UrlOf(node)}};
    // The workload has few keys. These nodes use range intents anyway, and resolve one key a step.
    if (node % 2 == 1) options_.settings.bulk_deletions = {.keys_min = 1, .step_bytes = 1};
  }
  // The node must run.
  static EtcdFrontends& Of(SimCluster& cluster, int node) {
    std::shared_ptr<void>& own = cluster.frontend(node);
    if (own == nullptr) own = std::make_shared<EtcdFrontends>(&cluster, node);
    return *static_cast<EtcdFrontends*>(own.get());
  }

  // For the front ends that have not been made yet.
  etcd::Frontend::Options& options() { return options_; }

  etcd::Frontend& Open() {
    if (open_) return *open_;
    open_.emplace(options_, WorldWith(nullptr));
    if (cluster_.etcd_members()) open_->PublishMember();
    return *open_;
  }

  etcd::Frontend& Secured() {
    if (secured_) return *secured_;
    SimProcess* const process = cluster_.process(node_);
    Node* const node = cluster_.node(node_);
    audit_.emplace(process, [](const std::string&, bool) {});
    access_.emplace(
        auth::AccessControl::Options{.tls = true},
        auth::AccessControl::World{.executor = process,
                                   .clock = process,
                                   .audit = &*audit_,
                                   .directory = std::bind_front(&Node::DirectoryView, node),
                                   .refresh = std::bind_front(&Node::RefreshDirectory, node)});
    access_->Start();
    return secured_.emplace(options_, WorldWith(&*access_));
  }

 private:
  etcd::Frontend::World WorldWith(auth::AccessControl* access) const {
    return {.executor = cluster_.process(node_),
            .node = cluster_.node(node_),
            .seed = cluster_.life(node_) + (access != nullptr ? 1U << 30 : 0),
            .access = access};
  }

  SimCluster& cluster_;
  const int node_;
  etcd::Frontend::Options options_;
  std::optional<auth::AuditLog> audit_;
  std::optional<auth::AccessControl> access_;
  std::optional<etcd::Frontend> open_;
  std::optional<etcd::Frontend> secured_;
};

}  // namespace flotilla::sim
