// EtcdBatcher: combines changes into few atomic writes, in their order. Not thread-safe.
//
// Only the last change of a key in a batch is written. Two things start a new batch, because they
// need a later create revision: creating a key that the batch deletes, and creating a leased key
// after another one with the same parent. etcd's locks and elections queue by create revision.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "client/options.h"
#include "shard/api/lease_space.h"

namespace flotilla::kvctl {

struct EtcdChange {
  std::string key = {};
  // Absent for a deletion.
  std::optional<std::string> value = {};
  std::int64_t lease = 0;
  // The key's create revision in etcd, if this change creates it with a lease. Otherwise 0.
  std::int64_t queued_at = 0;
};

// The key up to and including its last slash.
inline std::string_view ParentOfKey(std::string_view key) {
  return key.substr(0, key.rfind('/') + 1);
}

class EtcdBatcher {
 public:
  using Write = std::function<Status(const client::WriteBatch&)>;

  explicit EtcdBatcher(Write write, LeaseSpace space = {})
      : write_(std::move(write)), space_(space) {}

  // Moves the changes into one batch, or into several if they exceed the limits of a write.
  Status AddTogether(std::span<EtcdChange> changes);
  Status Add(EtcdChange change) { return AddTogether({&change, 1}); }
  Status Flush();

 private:
  bool FitsBatch(std::span<const EtcdChange> changes, std::size_t keys_max,
                 std::size_t bytes_max) const;

  const Write write_;
  const LeaseSpace space_;
  std::map<std::string, EtcdChange> pending_;
  std::size_t bytes_ = 0;
  std::set<std::int64_t> leases_;
  // The `queued_at` of the pending changes, by parent.
  std::map<std::string, std::int64_t, std::less<>> queues_;
};

}  // namespace flotilla::kvctl
