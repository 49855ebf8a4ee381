// OrderedLocks: locks declared keys for a transaction, and caches what it finds under the locks.
//
// A call that waits for locks takes them in the order of keys, so such calls cannot deadlock with
// each other. Other calls ask all shards at once.
//
// Its tasks run on one strand. Get() and Scan() may be called on any thread, one at a time and
// while no task runs. It must outlive its tasks and reads.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/task.h"
#include "shard/api/footprint.h"
#include "shard/api/transactions.h"
#include "shard/local/local_client.h"

namespace flotilla {

class OrderedLocks {
 public:
  // The transaction is pessimistic and serializable. With no room in the cache, Acquire() reads no
  // values.
  OrderedLocks(const LocalClient* client, std::shared_ptr<Transaction> txn, std::size_t cache_bytes)
      : client_(client), txn_(std::move(txn)), room_bytes_(cache_bytes), newest_(txn_->start()) {}

  // The keys of one shard are locked by one request. It returns the errors of a locking read.
  Task<Status> Acquire(KeySet keys, LockPatience patience, MonoTime deadline);
  // The arguments of all calls that have succeeded.
  const KeySet& held() const { return held_; }
  // The largest timestamp that it has seen. The commit will be above it.
  Timestamp newest() const { return newest_; }

  // As in Transaction. `done` runs inline if the cache has the result.
  void Get(kv::KeyspaceId keyspace, std::vector<std::string> keys, MonoTime deadline,
           Transaction::GetDone done);
  void Scan(const kv::ScanRequest& request, MonoTime deadline, Transaction::ScanDone done);

 private:
  Task<Status> LockKeys(kv::KeyspaceId keyspace, std::vector<std::string> keys, TxnLock lock,
                        MonoTime deadline);
  Task<Status> LockRange(KeySet::Range range, TxnLock lock, MonoTime deadline);
  void Keep(kv::KeyspaceId keyspace, const std::vector<std::string>& keys,
            const std::vector<kv::GetResult>& results);
  void Keep(const kv::ScanRequest& request, const kv::ScanPage& page);
  bool TakeRoom(std::size_t bytes);

  const LocalClient* const client_;
  const std::shared_ptr<Transaction> txn_;
  std::size_t room_bytes_;
  Timestamp newest_;
  KeySet held_;
  std::map<KeySet::Key, kv::GetResult> values_;
  // Forward pages of the largest size, by their range and `keys_only`.
  std::map<std::pair<KeySet::Range, bool>, kv::ScanPage> pages_;
};

}  // namespace flotilla
