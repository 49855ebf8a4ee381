// ProbePages: etcd's /version, /health, /livez, /readyz and /metrics. They need no credentials.
//
// Any thread. Its method may block for a few seconds.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "server/etcd/api/alarms.h"
#include "server/etcd/net/metrics_page.h"

namespace flotilla::etcd {

class ProbePages {
 public:
  // The arguments of a URL. A name may repeat.
  using Query = std::vector<std::pair<std::string, std::string>>;
  // The pointers outlive this object.
  struct World {
    Frontend* frontend = nullptr;
    Node* node = nullptr;
    // Whether the node can serve linearizable requests.
    std::function<bool()> healthy;
    DataDisk disk;
  };
  explicit ProbePages(World world)
      : world_(std::move(world)), metrics_(world_.frontend, world_.node, world_.disk) {}

  // Nothing if it has no such page. A `tenant` gets its own alarms and metrics.
  std::optional<HttpServer::Page> Serve(std::string_view path, const Query& query,
                                        const std::string& tenant);

 private:
  HttpServer::Page Health(const Query& query, const std::string& tenant) const;
  // `path` is empty for all checks, and otherwise a slash and the name of one.
  std::optional<HttpServer::Page> RunChecks(bool readiness, std::string_view path,
                                            const Query& query, const std::string& tenant) const;
  // Why it fails, or nothing.
  std::string Check(std::string_view name, const std::string& tenant) const;
  std::string KeyspaceOf(const std::string& tenant) const {
    return tenant.empty() ? world_.frontend->options().keyspace : tenant;
  }
  std::vector<etcdserverpb::AlarmMember> Alarms(const std::string& tenant) const;

  const World world_;
  EtcdMetricsPage metrics_;
};

}  // namespace flotilla::etcd
