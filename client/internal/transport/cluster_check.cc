#include "client/internal/transport/cluster_check.h"

#include <absl/strings/numbers.h>
#include <grpcpp/client_context.h>

#include "base/address.h"
#include "base/cluster_header.h"

namespace flotilla::client {

ClusterCheck::ClusterCheck(const std::vector<std::string>& endpoints) { AddEndpoints(endpoints); }

void ClusterCheck::AddEndpoints(const std::vector<std::string>& endpoints) {
  for (const std::string& one : endpoints) endpoints_.insert(ParseEndpoint(one).value_or(one));
}

void ClusterCheck::Prepare(const std::string& address, grpc::ClientContext& context) const {
  const std::uint64_t cluster_id = cluster_id_;
  if (cluster_id != 0 && !IsEndpoint(address)) {
    context.AddMetadata(kClusterIdHeader, std::to_string(cluster_id));
  }
}

void ClusterCheck::Learn(const std::string& address, std::uint64_t cluster_id) {
  if (cluster_id != 0 && IsEndpoint(address)) cluster_id_ = cluster_id;
}

void ClusterCheck::Learn(const std::string& address, const grpc::ClientContext& context) {
  const auto& headers = context.GetServerInitialMetadata();
  const auto found = headers.find(kClusterIdHeader);
  std::uint64_t cluster_id = 0;
  if (found != headers.end() &&
      absl::SimpleAtoi({found->second.data(), found->second.size()}, &cluster_id)) {
    Learn(address, cluster_id);
  }
}

bool ClusterCheck::IsEndpoint(const std::string& address) const {
  return endpoints_.empty() || endpoints_.contains(ParseEndpoint(address).value_or(address));
}

}  // namespace flotilla::client
