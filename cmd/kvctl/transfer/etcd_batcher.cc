#include "cmd/kvctl/transfer/etcd_batcher.h"

#include "kv/types/limits.h"

namespace flotilla::kvctl {
namespace {

// Only changes that belong together make a larger batch.
constexpr std::size_t kEtcdBatchKeys = 4'000;
constexpr std::size_t kEtcdBatchBytes = 2 << 20;
// The server's limit.
constexpr std::size_t kEtcdBatchLeasesMax = 100;

std::size_t BytesOfChange(const EtcdChange& change) {
  return change.key.size() + (change.value ? change.value->size() : 0);
}

}  // namespace

bool EtcdBatcher::FitsBatch(std::span<const EtcdChange> changes, std::size_t keys_max,
                            std::size_t bytes_max) const {
  std::size_t bytes = bytes_;
  std::set<std::int64_t> new_leases;
  for (const EtcdChange& change : changes) {
    bytes += BytesOfChange(change);
    if (change.lease != 0 && !leases_.contains(change.lease)) new_leases.insert(change.lease);
    const auto earlier = pending_.find(change.key);
    if (change.value && earlier != pending_.end() && !earlier->second.value) return false;
    if (change.queued_at == 0) continue;
    const auto queue = queues_.find(ParentOfKey(change.key));
    if (queue != queues_.end() && queue->second != change.queued_at) return false;
  }
  return pending_.size() + changes.size() <= keys_max && bytes <= bytes_max &&
         leases_.size() + new_leases.size() <= kEtcdBatchLeasesMax;
}

Status EtcdBatcher::AddTogether(std::span<EtcdChange> changes) {
  if (!FitsBatch(changes, kEtcdBatchKeys, kEtcdBatchBytes)) RETURN_IF_ERROR(Flush());
  for (EtcdChange& change : changes) {
    // Half of each limit is left for the encoding, and for the rows that attach keys to leases.
    if (!FitsBatch({&change, 1}, kv::kBatchOpsMax / 2, kv::kBatchBytesMax / 2)) {
      RETURN_IF_ERROR(Flush());
    }
    bytes_ += BytesOfChange(change);
    if (change.lease != 0) leases_.insert(change.lease);
    if (change.queued_at != 0) queues_.emplace(ParentOfKey(change.key), change.queued_at);
    EtcdChange& slot = pending_[change.key];
    slot = std::move(change);
  }
  return absl::OkStatus();
}

Status EtcdBatcher::Flush() {
  client::WriteBatch batch;
  for (auto& entry : std::exchange(pending_, {})) {
    EtcdChange& change = entry.second;
    if (change.value) {
      batch.PutWithLease(std::move(change.key), *std::move(change.value),
                         space_.ToStored(change.lease).value());
    } else {
      batch.Delete(std::move(change.key));
    }
  }
  bytes_ = 0;
  leases_.clear();
  queues_.clear();
  return batch.empty() ? absl::OkStatus() : write_(batch);
}

}  // namespace flotilla::kvctl
