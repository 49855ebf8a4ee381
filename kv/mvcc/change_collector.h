// ChangeCollector: derives the changes of keys from their versions, and keeps the earliest that fit
// into a page (kv/types/changes.h).
//
// An expiry is derived from its put. The tombstone that a replica writes for an expired key is no
// change: its timestamp is later, and an overwrite may come first.
//
// One thread at a time.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "base/status.h"
#include "kv/engine/version_iterator.h"
#include "kv/types/changes.h"

namespace flotilla::kv {

// Sorts the changes, drops those after `page.through`, and then lowers that until they
// have at most `bytes_max` or one timestamp is left. Returns their size.
std::size_t FitChanges(ChangesPage& page, std::size_t bytes_max);

class ChangeCollector {
 public:
  // It collects the changes in (request.after, through]. The request outlives the collector.
  ChangeCollector(const ChangesRequest& request, Timestamp through)
      : request_(request), page_{.through = through} {}

  // Keys must be added in ascending order, each by one of these two. `rows` must keep every version
  // that is visible at `request.after` or later.
  Status AddKey(std::string_view encoded_key, VersionIterator& rows);
  // Adds one change of a key that has had nothing but puts without a TTL, and sets its key.
  Status AddPut(std::string_view encoded_key, Change change);
  // One timestamp has filled the page, so no further key should be added.
  bool full() const { return full_; }
  // Sets the page's changes and `through`.
  void Finish(ChangesPage& page);

 private:
  bool InWindow(Timestamp timestamp) const {
    return timestamp > request_.after && timestamp <= page_.through;
  }
  // Adds the change, which replaces the version that the iterator is at.
  Status AddReplacing(Change change, Timestamp timestamp, VersionView& version,
                      VersionIterator& rows);
  // Adds the change of a key that did not exist.
  void AddFirst(Change change);
  void Add(Change change);

  const ChangesRequest& request_;
  ChangesPage page_;
  std::size_t bytes_ = 0;
  bool full_ = false;
};

}  // namespace flotilla::kv
