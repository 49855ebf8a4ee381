// ClusterCheck: keeps calls away from another cluster's node at an address that was discovered.
//
// The configured endpoints define the cluster, so that a restored one can take their place. A
// member's advertised address may be stale, or lead elsewhere from the client's network. Calls to
// such an address name the cluster, and a node of another one refuses them. Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

namespace grpc {
class ClientContext;
}  // namespace grpc

namespace flotilla::client {

class ClusterCheck {
 public:
  // Without endpoints it checks nothing.
  explicit ClusterCheck(const std::vector<std::string>& endpoints);

  // It must not run concurrently with any other call.
  void AddEndpoints(const std::vector<std::string>& endpoints);
  // Call it before each call starts.
  void Prepare(const std::string& address, grpc::ClientContext& context) const;
  // The node at `address` has named its cluster. Zero means that it has not.
  void Learn(const std::string& address, std::uint64_t cluster_id);
  // The same from the context of a successful Cluster.ListNodes or Auth.Login.
  void Learn(const std::string& address, const grpc::ClientContext& context);

 private:
  bool IsEndpoint(const std::string& address) const;

  std::set<std::string> endpoints_;
  std::atomic<std::uint64_t> cluster_id_ = 0;
};

}  // namespace flotilla::client
