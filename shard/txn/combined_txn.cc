#include "shard/txn/combined_txn.h"

#include "base/check.h"
#include "base/timestamp.h"
#include "kv/types/limits.h"

namespace flotilla {

void CombinedTxn::Submit(Submission submission) {
  CHECK(submit_ != nullptr);
  std::exchange(submit_, nullptr)(std::move(submission));
}

void CombinedTxn::Get(kv::KeyspaceId keyspace, std::vector<std::string> keys,
                      std::optional<TxnLock> /*lock*/, MonoTime deadline, GetDone done) {
  CHECK(submit_ != nullptr);
  auto overlay = [this, keyspace, keys,
                  done = std::move(done)](StatusOr<std::vector<kv::GetResult>> results) mutable {
    std::size_t bytes = 0;
    for (std::size_t i = 0; results.ok() && i < keys.size(); ++i) {
      kv::GetResult& result = (*results)[i];
      shared_->buffer.Overlay({keyspace, keys[i]}, result);
      if (auto own = writes_.Find(keyspace, keys[i])) result = *std::move(own);
      bytes += result.value.size();
      if (bytes > kv::kBatchBytesMax) results = kv::ValuesTooLarge(keys.size());
    }
    done(std::move(results));
  };
  shared_->locks.Get(keyspace, std::move(keys), deadline, std::move(overlay));
}

void CombinedTxn::Scan(kv::ScanRequest request, std::optional<TxnLock> /*lock*/, MonoTime deadline,
                       ScanDone done) {
  CHECK(submit_ != nullptr);
  shared_->locks.Scan(request, deadline,
                      [this, request, done = std::move(done)](StatusOr<kv::ScanPage> page) mutable {
                        if (page.ok()) {
                          shared_->buffer.Overlay(request, *page);
                          writes_.Overlay(request, *page);
                        }
                        done(std::move(page));
                      });
}

void CombinedTxn::RollBack() {
  if (submit_ != nullptr) Submit({});
}

void CombinedTxn::ConfirmAndRollBack(MonoTime /*deadline*/, UniqueFunction<void(Status)> done) {
  Submit({.done = [done = std::move(done)](const StatusOr<Timestamp>& end) mutable {
    done(end.status());
  }});
}

void CombinedTxn::Finalize(kv::GetResult& read) const {
  const Timestamp version = kv::FinalTimestamp(read.version, shared_->commit);
  if (read.expires_at_ms != 0) {
    read.expires_at_ms -= MillisecondsOf(read.version) - MillisecondsOf(version);
  }
  read.version = version;
  read.metadata.created = kv::FinalTimestamp(read.metadata.created, shared_->commit);
}

}  // namespace flotilla
