// Locks everything that a transaction will use, for update and in the order of keys.
//
// This is how the server retries a request whose keys it knows, after an optimistic attempt has
// conflicted. Such retries are served in order, and cannot deadlock with each other.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "kv/types/branches.h"
#include "shard/api/transactions.h"
#include "shard/directory/image.h"

namespace flotilla {

class OrderedLocks {
 public:
  // It copies the keys.
  void Add(kv::KeyspaceId keyspace, const kv::KeySpan& keys);
  // Keys that `image` has in one shard are locked by one request. `done` runs on any thread, and
  // gets the errors of a locking read.
  void Acquire(std::shared_ptr<Transaction> txn, const DirectoryImage& image, MonoTime deadline,
               UniqueFunction<void(Status)> done) &&;

 private:
  struct Span {
    // Where it begins, encoded.
    std::string position;
    kv::KeyspaceId keyspace;
    std::string key;
    bool is_range = false;
    std::string end;
  };

  std::vector<Span> spans_;
};

}  // namespace flotilla
