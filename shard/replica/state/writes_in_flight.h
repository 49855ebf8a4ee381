// WritesInFlight: tells whether an entry that this leader has proposed, and not yet applied, may
// write a key. A locking read of other keys need not wait for the disk.
//
// Raft strand.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "raft/core/types.h"

namespace flotilla {

class WritesInFlight {
 public:
  void Add(raft::Index index, const Bytes& payload);
  // Forgets the entries up to `applied`.
  void Drop(raft::Index applied);
  // It says yes for all keys while a large entry, or one that deletes a range, is in flight.
  bool MayWrite(const std::string& encoded_key);

 private:
  struct Entry {
    raft::Index index;
    // It is decoded into `keys` by the first query.
    std::optional<Bytes> payload;
    bool writes_any = false;
    std::set<std::string> keys = {};

    void Decode(const Bytes& batch);
  };

  std::vector<Entry> entries_;
};

}  // namespace flotilla
