// DeletionSummary: where and when a group has deleted keys, in bounded space.
//
// The collector drops old tombstones, so the versions alone cannot show that a range had no
// deletions. This lets a watch on a quiet range resume from before the safe point. It may report a
// deletion that there was not, but never misses one. Replicas need not agree on it.
//
// Each entry covers the keys with one prefix. It begins as a whole key. If there are too many, the
// entries under a crowded prefix become one, so a busy prefix does not cover its quiet neighbours.
//
//   meta 'deletions': the timestamp after which all deletions are recorded, fixed64
//   meta 'e' | prefix of an escaped user key: the three timestamps of an entry, fixed64 each
//
// MayHave() may be called on any thread, and the rest on the apply strand.
#pragma once

#include <rocksdb/write_batch.h>

#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "base/mutex.h"
#include "base/status.h"
#include "kv/engine/database.h"
#include "kv/mvcc/safe_point.h"

namespace flotilla::kv {

class DeletionSummary {
 public:
  explicit DeletionSummary(const SafePoint& safe_point) : safe_point_(safe_point) {}

  // Replaces all that is in memory.
  Status Load(const Database& database);
  // Starts to record, unless it has started. The group has had no deletion after `since`.
  void Begin(Timestamp since);
  // Call it before the batch with the deletion is written.
  void Note(std::string_view encoded_key, Timestamp at);
  // Adds the deletions of a merged group, whose entries end at `last_timestamp`.
  Status Absorb(const Database& other, Timestamp last_timestamp);
  // Adds what has changed since the last call to the batch.
  Status AddToBatch(const Database& database, rocksdb::WriteBatch& batch);

  // Whether a key in [start, end) may have been deleted in (after, through]. The bounds are escaped
  // user keys or their prefixes, and an empty `end` is none.
  bool MayHave(std::string_view start, std::string_view end, Timestamp after,
               Timestamp through) const;

 private:
  // Every deletion is at or before `older`, or in [first, last]. Keeping the recent ones apart lets
  // a watch resume that has missed only deletions above the safe point.
  struct Times {
    Timestamp older = {};
    Timestamp first = {};
    Timestamp last = {};

    void Add(Times other, Timestamp safe_point);
  };
  using Entries = std::map<std::string, Times, std::less<>>;

  void Add(std::string_view prefix, Times times) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ShrinkIfFull() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Joins the entries under each crowded prefix that has no longer one. Returns whether there was
  // any.
  bool JoinCrowds(Entries::iterator begin, Entries::iterator end)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const SafePoint& safe_point_;
  mutable Mutex mutex_;
  // Nothing until it records.
  std::optional<Timestamp> since_ ABSL_GUARDED_BY(mutex_);
  // No key is a prefix of another.
  Entries entries_ ABSL_GUARDED_BY(mutex_);
  // The keys of the rows that are not up to date.
  std::set<std::string> changed_;
};

}  // namespace flotilla::kv
