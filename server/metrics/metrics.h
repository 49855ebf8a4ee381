// Metrics: what /metrics shows, in the Prometheus text format.
//
// Requests are counted as they are answered; everything else is read from the node, and from the
// system, when somebody asks.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/clock.h"
#include "base/status.h"
#include "node/node.h"
#include "server/metrics/lasting_counts.h"
#include "server/metrics/request_metrics.h"
#include "server/net/http_server.h"

namespace flotilla {

// Times one request from its construction on.
class RequestTimer {
 public:
  RequestTimer(RequestMetrics* metrics, Method method, const Clock* clock)
      : metrics_(metrics), method_(method), clock_(clock), start_(clock->Now()) {}
  void Done(const Status& status) const {
    metrics_->Count(method_, status, clock_->Now() - start_);
  }

 private:
  RequestMetrics* metrics_;
  Method method_;
  const Clock* clock_;
  MonoTime start_;
};

// Where a node's data is, and how much is to stay free there.
struct DataDisk {
  std::string directory;
  std::uint64_t reserve_bytes = 0;
};

inline constexpr char kMetricsPageType[] = "text/plain; version=0.0.4; charset=utf-8";

class MetricsPage {
 public:
  // CPU seconds and resident bytes of this process.
  struct Process {
    double cpu_seconds = 0;
    std::uint64_t resident_bytes = 0;
  };
  static Process ReadProcess();

  // Blocks until the node has described itself, for 2 s at most.
  static HttpServer::Page Serve(Node& node,
                                const std::function<std::string(const NodeInfo&)>& render);

  // Nothing is said of a disk without a directory. `lasting`: of the pages before; null: this is
  // the first.
  static std::string Render(const RequestMetrics& requests, const NodeInfo& node,
                            const DataDisk& disk = {}, LastingCounts* lasting = nullptr,
                            std::uint64_t dropped_log_lines = 0, std::int64_t tls_expiry = 0);
};

}  // namespace flotilla
