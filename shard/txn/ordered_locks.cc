#include "shard/txn/ordered_locks.h"

#include <algorithm>

#include "base/task_status.h"
#include "kv/format/key_codec.h"
#include "kv/types/limits.h"

namespace flotilla {
namespace {

// Bounds the size of a request, whatever the size of its keys.
constexpr std::size_t kKeysPerLockRequest = kv::kBatchBytesMax / kv::kKeyBytesMax;
constexpr std::size_t kLockRequestsInFlight = 32;

// One request, for `keys` or else for `range`.
struct LockStep {
  // Where it begins, encoded.
  std::string position;
  KeySet::Range range;
  std::vector<std::string> keys = {};
  KeySet::Access access = KeySet::kWrite;
};

std::vector<LockStep> PlanLocks(const KeySet& set, const DirectoryImage& image) {
  std::vector<LockStep> singles;
  for (const KeySet::Range& range : set.ranges) {
    // In a hashed keyspace every slot has a part of a range.
    singles.push_back({kv::IsHashed(range.keyspace) ? kv::KeyspaceStart(range.keyspace)
                                                    : kv::RangeStart(range.keyspace, range.start),
                       range});
  }
  for (const auto& [key, access] : set.keys) {
    singles.push_back(
        {kv::EncodeKey(key.first, key.second), {key.first, "", ""}, {key.second}, access});
  }
  std::ranges::sort(singles, {}, &LockStep::position);
  std::vector<LockStep> steps;
  for (LockStep& one : singles) {
    LockStep* const last = steps.empty() ? nullptr : &steps.back();
    if (last != nullptr && !one.keys.empty() && !last->keys.empty() && last->range == one.range &&
        last->keys.size() < kKeysPerLockRequest &&
        image.Locate(last->position) == image.Locate(one.position)) {
      last->keys.push_back(std::move(one.keys.front()));
      last->access |= one.access;
    } else {
      steps.push_back(std::move(one));
    }
  }
  return steps;
}

bool IsCacheable(const kv::ScanRequest& request) {
  return !request.reverse && request.limit == kv::kScanRowsMax;
}

std::pair<KeySet::Range, bool> CacheKeyOf(const kv::ScanRequest& request) {
  return {{request.keyspace, request.start, request.end}, request.keys_only};
}

}  // namespace

Task<Status> OrderedLocks::Acquire(KeySet keys, LockPatience patience, MonoTime deadline) {
  std::vector<Task<Status>> parallel;
  for (LockStep& step : PlanLocks(keys, *client_->image())) {
    const bool writes = (step.access & KeySet::kWrite) != 0;
    const TxnLock lock{.strength = writes ? LockStrength::kUpdate : LockStrength::kShare,
                       .patience = patience,
                       .keys_only = (step.access & KeySet::kRead) == 0 || room_bytes_ == 0};
    Task<Status> request =
        step.keys.empty() ? LockRange(std::move(step.range), lock, deadline)
                          : LockKeys(step.range.keyspace, std::move(step.keys), lock, deadline);
    if (patience == LockPatience::kWait) {
      CO_RETURN_IF_ERROR(co_await std::move(request));
    } else {
      parallel.push_back(std::move(request));
    }
  }
  CO_RETURN_IF_ERROR(co_await RunConcurrently(std::move(parallel), kLockRequestsInFlight));
  held_.Add(keys);
  co_return absl::OkStatus();
}

Task<Status> OrderedLocks::LockKeys(kv::KeyspaceId keyspace, std::vector<std::string> keys,
                                    TxnLock lock, MonoTime deadline) {
  const auto get = [&](auto done) { txn_->Get(keyspace, keys, lock, deadline, std::move(done)); };
  auto results = co_await AwaitResult<std::vector<kv::GetResult>>(get);
  if (ReasonOf(results.status()) == Reason::kBatchTooLarge && !lock.keys_only) {
    lock.keys_only = true;
    results = co_await AwaitResult<std::vector<kv::GetResult>>(get);
  }
  if (results.ok() && !lock.keys_only) Keep(keyspace, keys, *results);
  co_return results.status();
}

Task<Status> OrderedLocks::LockRange(KeySet::Range range, TxnLock lock, MonoTime deadline) {
  kv::ScanRequest request{.keyspace = range.keyspace,
                          .start = std::move(range.start),
                          .end = std::move(range.end),
                          .limit = kv::kScanRowsMax,
                          .keys_only = true};
  const auto scan = [&](auto done) { txn_->Scan(request, lock, deadline, std::move(done)); };
  for (;;) {
    CO_ASSIGN_OR_RETURN(kv::ScanPage page, co_await AwaitResult<kv::ScanPage>(scan));
    Keep(request, page);
    if (!page.more) co_return absl::OkStatus();
    request.start = std::move(page.resume_key);
  }
}

void OrderedLocks::Get(kv::KeyspaceId keyspace, std::vector<std::string> keys, MonoTime deadline,
                       Transaction::GetDone done) {
  std::vector<kv::GetResult> cached;
  for (std::size_t bytes = 0; const std::string& key : keys) {
    const auto found = values_.find({keyspace, key});
    if (found == values_.end()) break;
    bytes += found->second.value.size();
    if (bytes > kv::kBatchBytesMax) return done(kv::ValuesTooLarge(keys.size()));
    cached.push_back(found->second);
  }
  if (cached.size() == keys.size()) return done(std::move(cached));
  auto keep = [this, keyspace, keys,
               done = std::move(done)](StatusOr<std::vector<kv::GetResult>> results) mutable {
    if (results.ok()) Keep(keyspace, keys, *results);
    done(std::move(results));
  };
  txn_->Get(keyspace, std::move(keys), deadline, std::move(keep));
}

void OrderedLocks::Scan(const kv::ScanRequest& request, MonoTime deadline,
                        Transaction::ScanDone done) {
  const auto found = pages_.find(CacheKeyOf(request));
  if (found != pages_.end() && IsCacheable(request)) return done(found->second);
  txn_->Scan(request, deadline,
             [this, request, done = std::move(done)](StatusOr<kv::ScanPage> page) mutable {
               if (page.ok()) Keep(request, *page);
               done(std::move(page));
             });
}

void OrderedLocks::Keep(kv::KeyspaceId keyspace, const std::vector<std::string>& keys,
                        const std::vector<kv::GetResult>& results) {
  for (std::size_t i = 0; i < keys.size(); ++i) {
    newest_ = std::max(newest_, results[i].version);
    if (TakeRoom(keys[i].size() + results[i].value.size())) {
      values_[{keyspace, keys[i]}] = results[i];
    }
  }
}

void OrderedLocks::Keep(const kv::ScanRequest& request, const kv::ScanPage& page) {
  std::size_t bytes = sizeof(page);
  for (const kv::ScanRow& row : page.rows) bytes += sizeof(row) + row.key.size() + row.value.size();
  if (IsCacheable(request) && TakeRoom(bytes)) pages_[CacheKeyOf(request)] = page;
}

bool OrderedLocks::TakeRoom(std::size_t bytes) {
  if (bytes > room_bytes_) return false;
  room_bytes_ -= bytes;
  return true;
}

}  // namespace flotilla
