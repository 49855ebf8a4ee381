// FeedMirror: the checker of one watch, through all its resumptions. It checks the order of the
// updates as they arrive, and rebuilds the watched rows from them, so that these can be compared
// with snapshot reads.
//
// Receiving and applying are separate steps, so the rows can be compared at any timestamp up to the
// checkpoint. Invariant: start() <= applied() <= checkpoint().
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "shard/api/feeds.h"

namespace flotilla::sim {

bool RangeHasKey(const WatchRange& range, std::string_view key);

class FeedMirror {
 public:
  explicit FeedMirror(WatchSpec spec);

  // The request that starts the watch, or resumes it. The next update must be kCreated.
  WatchSpec Resume(std::uint64_t id);
  // Takes any update except kFailed.
  void Receive(const WatchUpdate& update);

  // Applies the events up to `timestamp`, and checks each against the row that it replaces.
  void Apply(Timestamp timestamp);
  // `rows` are a snapshot of the keys in [start, end) at applied(). They may include keys of other
  // slots. An empty end is the end of the keyspace.
  void Compare(const std::vector<kv::ScanRow>& rows, const std::string& start,
               const std::string& end);
  // Gives a watch without a snapshot all its rows at applied().
  void Adopt(const std::vector<kv::ScanRow>& rows);
  // A put of this key was committed. It must have been reported if the watch has passed it.
  void ExpectPut(const std::string& key, Timestamp version);

  const WatchSpec& spec() const { return spec_; }
  // The start timestamp is known, and the snapshot, if any, is complete.
  bool streaming() const { return start_ && !spec_.snapshot_from; }
  bool has_rows() const { return has_rows_; }
  // These are zero until a watch from now has been created.
  Timestamp start() const { return start_; }
  Timestamp applied() const { return applied_; }
  Timestamp checkpoint() const { return spec_.after; }
  // The events that were received and not applied.
  std::size_t pending() const { return events_.size() - applied_events_; }
  const kv::Change& pending_event(std::size_t index) const {
    return *events_[applied_events_ + index];
  }

  // The first broken promise, or empty.
  const std::string& failure() const { return failure_; }
  std::string Describe() const;

 private:
  struct Row {
    Timestamp version;
    std::string value;
    std::uint64_t expires_at_ms = 0;
  };

  void ReceiveCreated(Timestamp start);
  void ReceiveSnapshot(const WatchUpdate& update);
  void ReceiveChanges(const WatchUpdate& update);
  void ApplyEvent(const kv::Change& event);
  void Fail(std::string_view what);
  void Fail(const kv::Change& event, std::string_view what);

  // `after` and `snapshot_from` advance with the updates.
  WatchSpec spec_;
  // kCreated has arrived since the last Resume().
  bool created_ = false;
  bool has_rows_;
  Timestamp start_;
  Timestamp applied_;
  std::map<std::string, Row> rows_;
  // All events since the start, in order.
  std::vector<std::shared_ptr<const kv::Change>> events_;
  std::size_t applied_events_ = 0;
  std::string failure_;
};

}  // namespace flotilla::sim
