// DeletedRuns: ranges of encoded keys that hold only deleted keys, so that a walk can seek past
// them.
//
// Tombstones stay for the retention, and a queue or a lock prefix has far more of them than live
// keys. Unlike the RangeCache this depends on no clock, so commands may use it, and it also serves
// reads at a timestamp.
//
// Only the apply strand changes it. Any thread may call EndOfRun().
#pragma once

#include <atomic>
#include <cstddef>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "base/mutex.h"
#include "base/types.h"

namespace flotilla::kv {

class DeletedRuns {
 public:
  // Finds the runs in one walk over the newest versions in the database.
  class Finder {
   public:
    // No deletion that the vacuum has removed is later than `now`.
    Finder(DeletedRuns& runs, Timestamp now) : runs_(runs), since_(now) {}

    // Returns the key at which the walk may continue, if it can skip some.
    std::optional<std::string> OnTombstone(std::string_view key, Timestamp timestamp);
    // The walk has reached its end, or a key that is not known to be deleted.
    void EndRunAt(std::string_view key);

   private:
    DeletedRuns& runs_;
    Timestamp since_;
    std::string start_;
    std::size_t tombstones_ = 0;
  };

  // No key from `key` up to the result exists at `as_of`, whose writes must have been applied.
  std::optional<std::string> EndOfRun(std::string_view key, Timestamp as_of) const;
  // Call it before a version of the key becomes visible.
  void BeginWrite(std::string_view key);
  void Forget();

 private:
  struct Run {
    std::string start;
    // All its keys were deleted by then.
    Timestamp since;
  };

  void Add(Run run, std::string_view end) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  std::atomic<bool> used_ = false;
  mutable Mutex mutex_;
  // By their exclusive ends. They do not overlap.
  std::map<std::string, Run, std::less<>> runs_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::kv
