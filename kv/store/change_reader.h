// ChangeReader: serves Store::Changes().
//
// It first finds the keys that may have changed, and ChangeCollector then reads their versions. The
// keys come from the change index, or the version index, or else a scan of the tables with recent
// versions, and from the rows of the expiry index that are due. If the change index has all of a
// key's new values, its versions are not read.
//
// The apply strand keeps writing meanwhile. That is safe because each step looks at a place that a
// change passes before the place of the next step: the applied time, intents, the expiry index, the
// change index, and then the versions.
//
// A read from below the safe point is served if its keys provably have lost no change
// (kv/mvcc/intact_history.h, kv/apply/deletion_summary.h).
//
// Any thread. It has no state of its own.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "kv/apply/applied_state.h"
#include "kv/apply/applier.h"
#include "kv/cache/change_index.h"
#include "kv/engine/engine.h"
#include "kv/format/user_range.h"
#include "kv/mvcc/change_collector.h"
#include "kv/mvcc/safe_point.h"
#include "kv/store.h"
#include "kv/txn/locks.h"

namespace flotilla::kv {

class ChangeReader {
 public:
  ChangeReader(Engine& engine, const Locks& locks, const AppliedState& applied,
               const SafePoint& safe_point, Applier& applier)
      : engine_(engine),
        locks_(locks),
        applied_(applied),
        safe_point_(safe_point),
        applier_(applier) {}

  StatusOr<ChangesPage> Read(const ChangesRequest& request, Store::InTheWay obstacle)
      ABSL_LOCKS_EXCLUDED(engine_.mutex());

 private:
  // The keys of a request that this group holds.
  struct Span {
    const std::string& start;
    const std::string end;
    const UserRange user;

    bool Contains(std::string_view encoded_key) const {
      return encoded_key >= start && encoded_key < end &&
             user.PlaceOf(encoded_key) == UserRange::Place::kInside;
    }
  };
  using Keys = std::vector<std::string>;
  using Puts = std::vector<ChangeIndex::Entry>;

  // An intent in the span that may be committed at `as_of` or before.
  std::optional<Obstacle> FindIntent(const Span& span, Timestamp as_of) const;
  // The keys of the expiry index that may expire up to `as_of`, or nothing if they are too many.
  StatusOr<std::optional<Keys>> FindExpiring(const Span& span, Timestamp as_of) const
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // Finds the changed keys in the version index, and lowers `through` to where they fill a page.
  // Returns false if there is no index for that time, or if a scan of the span is cheaper.
  StatusOr<bool> ReadChangeLog(const ChangesRequest& request, const Span& span, Keys& keys,
                               Timestamp& through) const
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  StatusOr<bool> HasManyKeys(const Span& span) const ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // Lowers `through` to where the versions of any one key fill a page. Versions are collected from
  // the newest on, so each page would otherwise read the whole backlog.
  Status LimitByVersions(const ChangesRequest& request, const Keys& keys, Timestamp& through) const
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // Adds the keys that have a version after `after`. It lowers `end` if they are too many.
  Status ScanForKeys(const Span& span, Timestamp after, Keys& keys, std::string& end) const
      ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());
  // Fills the page with the changes of `keys`, and the `puts` of other keys. It may lower the
  // page's `end` and `through`.
  Status Collect(const ChangesRequest& request, const Span& span, Keys keys, Puts puts,
                 ChangesPage& page) const ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());

  // TIMESTAMP_TOO_OLD if the span may have lost a change after `request.after`. `keys` are those
  // that have changed. `rows` is null if there are none.
  Status CheckNothingLost(const ChangesRequest& request, const Span& span, const Keys& keys,
                          VersionIterator* rows) const ABSL_SHARED_LOCKS_REQUIRED(engine_.mutex());

  Engine& engine_;
  const Locks& locks_;
  const AppliedState& applied_;
  const SafePoint& safe_point_;
  Applier& applier_;
};

}  // namespace flotilla::kv
