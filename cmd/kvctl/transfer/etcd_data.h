// EtcdData: the keys and leases that an import reads, from a running etcd or from a snapshot.
//
// Any thread. Calls block. A revision that is no longer available is TIMESTAMP_TOO_OLD.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/status.h"
#include "etcd/mvcc.pb.h"

namespace flotilla::kvctl {

class EtcdData {
 public:
  // It may move from its argument.
  using Visitor = std::function<Status(mvccpb::KeyValue&)>;

  virtual ~EtcdData() = default;

  // The present revision.
  virtual StatusOr<std::int64_t> Revision() = 0;
  // Calls `visit` in key order until it fails. With revision 0, each key may be read at another
  // recent revision.
  virtual Status Scan(std::int64_t revision, const Visitor& visit) = 0;
  virtual StatusOr<std::optional<mvccpb::KeyValue>> Get(const std::string& key,
                                                        std::int64_t revision) = 0;
  // In ascending order. The list of a running etcd may be stale.
  virtual StatusOr<std::vector<std::int64_t>> LeaseIds() = 0;
  // 0 if the lease has ended.
  virtual StatusOr<std::chrono::seconds> GrantedTtl(std::int64_t lease) = 0;
};

}  // namespace flotilla::kvctl
