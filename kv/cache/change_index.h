// ChangeIndex: which keys a group has changed lately, by timestamp. It spares watches a scan.
//
// It may name a key that has not changed, but never omits one that changed after its floor. A
// reader takes the changes themselves from the versions, except for the latest puts without a TTL,
// which are here whole. It is empty and costs writes nothing until a reader uses it, and again
// soon after the last one has.
//
// Any thread.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/mutex.h"
#include "base/types.h"
#include "kv/types/key_metadata.h"

namespace flotilla::kv {

class ChangeIndex {
 public:
  // What a put has replaced. The version is zero if the key did not exist.
  struct Previous {
    Timestamp version = {};
    std::string value = {};
    KeyMetadata metadata = {};
  };
  struct Details {
    KeyMetadata metadata = {};
    std::optional<Previous> previous = {};
  };
  struct Entry {
    Timestamp timestamp;
    // Encoded.
    std::string key;
    // Only a put without a TTL may have one.
    std::optional<std::string> value = {};
    // The size of the value, also if it is not here.
    std::size_t value_bytes = 0;
    // It goes with the value. Null if it would be empty.
    std::shared_ptr<const Details> details = nullptr;
  };
  static constexpr std::size_t kValueBytesMax = 64 << 10;
  // What one write batch changes.
  struct Batch {
    std::vector<Entry> written;
    // Keys that have left the expiry index, with the time of that. They expired no later, if at
    // all.
    std::vector<Entry> expired;
  };
  struct Found {
    // Encoded, and in no order. A key may be repeated.
    std::vector<std::string> keys;
    // The entries that have all that was requested. Their keys need not be in `keys`.
    std::vector<Entry> puts;
    // Both together have all keys that changed up to this timestamp.
    Timestamp through;
  };

  // Values take up to `value_bytes_max` in addition, or half of `bytes_max` if that is more. `time`
  // returns the largest timestamp of any batch for which active() has been called.
  ChangeIndex(std::size_t bytes_max, std::function<Timestamp()> time,
              std::size_t value_bytes_max = 0)
      : bytes_max_(bytes_max),
        value_bytes_max_(std::max(value_bytes_max, bytes_max / 2)),
        time_(std::move(time)) {}

  // Whether Add() wants the next batch.
  bool active() const { return active_.load(); }
  // Whether a reader has asked for previous values since the index became active.
  bool wants_previous() const { return wants_previous_.load(); }
  // Call it before the batch is written.
  void Add(Batch batch);
  // Keys have changed up to `timestamp` without a call of Add(), or added batches were undone.
  void RaiseFloor(Timestamp timestamp);

  // The keys that `wanted` accepts and that changed in (after, as_of], or in a first part of that.
  // That part ends once its values exceed `bytes_max`. It returns nothing if the index does not
  // reach back to `after`.
  std::optional<Found> Find(Timestamp after, Timestamp as_of, bool with_previous,
                            const std::function<bool(std::string_view)>& wanted,
                            std::size_t bytes_max = SIZE_MAX);

 private:
  void Trim(Timestamp now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void TrimValues(Timestamp now, std::size_t bytes_max) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::size_t bytes_max_;
  const std::size_t value_bytes_max_;
  const std::function<Timestamp()> time_;
  std::atomic<bool> active_{false};
  std::atomic<bool> wants_previous_{false};

  Mutex mutex_;
  // Both are ordered by timestamp.
  std::deque<Entry> written_ ABSL_GUARDED_BY(mutex_);
  std::deque<Entry> expired_ ABSL_GUARDED_BY(mutex_);
  std::size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  Timestamp floor_ ABSL_GUARDED_BY(mutex_);
  // No entry up to this timestamp has a value.
  Timestamp values_floor_ ABSL_GUARDED_BY(mutex_);
  std::size_t value_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  Timestamp last_read_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::kv
