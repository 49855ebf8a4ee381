// EtcdMetricsPage: the metrics that etcd's alerts and dashboard use, with their meanings here
// (docs/etcd-operations.md). Any thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <utility>

#include "server/etcd/api/frontend.h"
#include "server/metrics/families.h"
#include "server/metrics/metrics.h"

namespace flotilla::etcd {

class EtcdMetricsPage {
 public:
  // The pointers outlive it.
  EtcdMetricsPage(Frontend* frontend, Node* node, DataDisk disk)
      : frontend_(frontend), node_(node), disk_(std::move(disk)) {}

  std::string Render(const NodeInfo& info);
  // Only what no other tenant can affect.
  std::string RenderForTenant(const std::string& tenant) const;

 private:
  void AddIdentity(Families& out, const DirectoryImage& image) const;
  void AddConsensus(Families& out, const NodeInfo& info, const DirectoryImage& image);
  void AddSizes(Families& out, const NodeInfo& info, const DirectoryImage& image) const;

  Frontend* const frontend_;
  Node* const node_;
  const DataDisk disk_;
  LastingCounts lasting_;
  // The directory's term when a page first showed a leader.
  std::atomic<std::uint64_t> first_term_ = 0;
};

}  // namespace flotilla::etcd
