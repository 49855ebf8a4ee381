#include <google/rpc/error_details.pb.h>

#include <chrono>

#include "client/admin.h"

// Returns the number of nodes, or -1.
extern "C" int CountNodes(const char* endpoint) {
  const google::rpc::RetryInfo retry;
  flotilla::client::Admin admin({endpoint}, std::chrono::seconds(10));
  const auto nodes = admin.ListNodes();
  return nodes.ok() && retry.IsInitialized() ? nodes->nodes_size() : -1;
}
