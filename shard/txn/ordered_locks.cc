#include "shard/txn/ordered_locks.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "kv/format/key_codec.h"
#include "kv/types/limits.h"

namespace flotilla {
namespace {

// Bounds the size of a request, whatever the size of its keys.
constexpr std::size_t kKeysPerLockRequest = kv::kBatchBytesMax / kv::kKeyBytesMax;

// The requests that are still to be sent, one at a time.
struct LockRequests {
  // It locks `keys`, or `range` if there are none.
  struct Request {
    kv::ScanRequest range;
    std::vector<std::string> keys = {};
  };

  std::shared_ptr<Transaction> txn;
  MonoTime deadline;
  UniqueFunction<void(Status)> done;
  std::deque<Request> left = {};
};

void SendNextLockRequest(const std::shared_ptr<LockRequests>& all) {
  if (all->left.empty()) return all->done(absl::OkStatus());
  LockRequests::Request& next = all->left.front();
  if (next.keys.empty()) {
    all->txn->Scan(next.range, TxnLock(), all->deadline, [all](StatusOr<kv::ScanPage> page) {
      if (!page.ok()) return all->done(page.status());
      all->left.front().range.start = std::move(page->resume_key);
      if (!page->more) all->left.pop_front();
      SendNextLockRequest(all);
    });
    return;
  }
  all->txn->Get(next.range.keyspace, std::move(next.keys), TxnLock{.keys_only = true},
                all->deadline, [all](const StatusOr<std::vector<kv::GetResult>>& got) {
                  if (!got.ok()) return all->done(got.status());
                  all->left.pop_front();
                  SendNextLockRequest(all);
                });
}

}  // namespace

void OrderedLocks::Add(kv::KeyspaceId keyspace, const kv::KeySpan& keys) {
  // In a hashed keyspace every slot has a part of a range.
  std::string position = !keys.is_range           ? kv::EncodeKey(keyspace, keys.key)
                         : kv::IsHashed(keyspace) ? kv::KeyspaceStart(keyspace)
                                                  : kv::RangeStart(keyspace, keys.key);
  spans_.push_back({.position = std::move(position),
                    .keyspace = keyspace,
                    .key = std::string(keys.key),
                    .is_range = keys.is_range,
                    .end = std::string(keys.end)});
}

void OrderedLocks::Acquire(std::shared_ptr<Transaction> txn, const DirectoryImage& image,
                           MonoTime deadline, UniqueFunction<void(Status)> done) && {
  std::ranges::sort(spans_, {}, &Span::position);
  const auto all = std::make_shared<LockRequests>(std::move(txn), deadline, std::move(done));
  const ShardDescriptor* last_shard = nullptr;
  for (Span& span : spans_) {
    if (span.is_range) {
      all->left.push_back({.range = {.keyspace = span.keyspace,
                                     .start = std::move(span.key),
                                     .end = std::move(span.end),
                                     .limit = kv::kScanRowsMax,
                                     .keys_only = true}});
      continue;
    }
    const ShardDescriptor* const shard = image.Locate(span.position);
    const LockRequests::Request* const last = all->left.empty() ? nullptr : &all->left.back();
    const bool joins = last != nullptr && last->range.keyspace == span.keyspace &&
                       shard == last_shard && !last->keys.empty() &&
                       last->keys.size() < kKeysPerLockRequest;
    if (!joins) all->left.push_back({.range = {.keyspace = span.keyspace}});
    std::vector<std::string>& keys = all->left.back().keys;
    if (keys.empty() || keys.back() != span.key) keys.push_back(std::move(span.key));
    last_shard = shard;
  }
  SendNextLockRequest(all);
}

}  // namespace flotilla
