#include "kv/mvcc/slot_scan.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "kv/engine/database.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/mvcc/visible_rows.h"

namespace flotilla::kv {
namespace {

// The first rows of those that were added, in the direction of the scan: as few as fill a page.
// Keys that have nothing to show are among them: a page looks at no more than so many.
class FirstRows {
 public:
  FirstRows(const ScanRequest& request, const UserRange& range)
      : limit_(LimitOf(request)),
        keys_only_(request.keys_only),
        reverse_(request.reverse),
        range_(range) {}

  // Whether a row of this key comes after all of a full page. There is then more than the page.
  bool Refuses(std::string_view encoded) {
    if (!IsFull(shown_, rows_.size(), bytes_)) return false;
    if (Before(encoded, rows_.front().encoded)) return false;
    NoteNext(encoded);
    return true;
  }

  // `rows` is at this version.
  Status Add(VersionIterator& rows, std::string_view encoded, Timestamp timestamp,
             VersionView& version) {
    if (!keys_only_) RETURN_IF_ERROR(rows.ReadValue(version));
    Add({.encoded = std::string(encoded),
         .shown = true,
         .row = {.value = keys_only_ ? std::string() : std::string(version.value),
                 .version = timestamp,
                 .expires_at_ms = version.expires_at_ms,
                 .metadata = version.metadata}});
    return absl::OkStatus();
  }
  // It was looked at, and has nothing to show.
  void Pass(std::string_view encoded) { Add({.encoded = std::string(encoded)}); }

  StatusOr<ScanPage> Finish() {
    std::sort_heap(rows_.begin(), rows_.end(), InOrder{*this});
    ScanPage page;
    page.rows.reserve(shown_);
    KeyspaceId keyspace;
    for (Row& row : rows_) {
      if (!row.shown) continue;
      if (!DecodeKey(row.encoded, keyspace, row.row.key)) return Malformed();
      page.rows.push_back(std::move(row.row));
    }
    if (next_.empty()) return page;
    page.more = true;
    // In reverse the end is exclusive: the next page ends with the last key of this one.
    const std::string& at = reverse_ ? rows_.back().encoded : next_;
    if (!DecodeKey(at, keyspace, page.resume_key)) return Malformed();
    return page;
  }

 private:
  struct Row {
    std::string encoded;
    bool shown = false;
    ScanRow row = {};  // without its key
  };

  // Of a heap whose front is the last row.
  struct InOrder {
    const FirstRows& rows;
    bool operator()(const Row& a, const Row& b) const { return rows.Before(a.encoded, b.encoded); }
  };

  bool Before(std::string_view a, std::string_view b) const {
    const int order = range_.UserPart(a).compare(range_.UserPart(b));
    return reverse_ ? order > 0 : order < 0;
  }
  std::size_t WeightOf(const Row& row) const {
    return range_.UserPart(row.encoded).size() + row.row.value.size() + kRowOverheadBytes;
  }
  bool IsFull(std::size_t shown, std::size_t looked_at, std::size_t bytes) const {
    return shown >= limit_ || looked_at >= kRowsLookedAtMax || bytes >= kScanBytesMax;
  }
  bool IsFullWithoutLast() const {
    const Row& last = rows_.front();
    return IsFull(shown_ - (last.shown ? 1 : 0), rows_.size() - 1, bytes_ - WeightOf(last));
  }
  void Add(Row row) {
    bytes_ += WeightOf(row);
    shown_ += row.shown ? 1 : 0;
    rows_.push_back(std::move(row));
    std::push_heap(rows_.begin(), rows_.end(), InOrder{*this});
    while (IsFullWithoutLast()) {
      std::pop_heap(rows_.begin(), rows_.end(), InOrder{*this});
      const Row& last = rows_.back();
      bytes_ -= WeightOf(last);
      shown_ -= last.shown ? 1 : 0;
      NoteNext(last.encoded);
      rows_.pop_back();
    }
  }
  void NoteNext(std::string_view encoded) {
    if (next_.empty() || Before(encoded, next_)) next_ = encoded;
  }

  const std::size_t limit_;
  const bool keys_only_;
  const bool reverse_;
  const UserRange& range_;
  std::vector<Row> rows_;
  std::size_t shown_ = 0;  // of them
  std::size_t bytes_ = 0;
  std::string next_;  // the first key that has no place
};

using Place = UserRange::Place;

Status WalkForward(VersionIterator& rows, const UserRange& range, Timestamp as_of,
                   std::uint64_t now_ms, FirstRows& first) {
  VisibleRows visible(rows, as_of);
  rows.Seek(range.first());
  while (rows.Valid()) {
    std::string_view encoded;
    Timestamp timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp)) {
      return Malformed();
    }
    Place place = range.PlaceOf(encoded);
    if (place == Place::kInside && first.Refuses(encoded)) place = Place::kAfter;
    if (place != Place::kInside) {
      range.SkipForward(rows, encoded, place);
      continue;
    }
    if (!visible.Descend()) {
      first.Pass(visible.last());
      continue;
    }
    VersionView version;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp) ||
        !rows.Decode(version)) {
      return Malformed();
    }
    if (version.Exists(now_ms)) {
      RETURN_IF_ERROR(first.Add(rows, encoded, timestamp, version));
    } else {
      first.Pass(encoded);
    }
    visible.NextKey();
  }
  return FromRocks(rows.status(), "scanning");
}

// Backwards the oldest version of a key comes first.
Status WalkBackward(VersionIterator& rows, const UserRange& range, Timestamp as_of,
                    std::uint64_t now_ms, FirstRows& first) {
  std::string found;
  rows.SeekForPrev(range.past_last());
  while (rows.Valid()) {
    std::string_view encoded;
    Timestamp timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp)) {
      return Malformed();
    }
    Place place = range.PlaceOf(encoded);
    if (place == Place::kInside && first.Refuses(encoded)) place = Place::kBefore;
    if (place != Place::kInside) {
      const bool after = place == Place::kAfter;
      StepBackBefore(rows, after ? range.RunEnd(encoded) : range.SlotStart(encoded));
      continue;
    }
    found = encoded;
    VersionView version;
    ASSIGN_OR_RETURN(const bool visible, ReadVisible(rows, found, as_of, timestamp, version));
    if (visible && version.Exists(now_ms)) {
      RETURN_IF_ERROR(first.Add(rows, found, timestamp, version));
    } else {
      first.Pass(found);
    }
    StepBackBefore(rows, found);
  }
  return FromRocks(rows.status(), "scanning");
}

}  // namespace

StatusOr<ScanPage> ScanEachSlot(VersionIterator& rows, const UserRange& range,
                                const ScanRequest& request, std::uint64_t now_ms) {
  FirstRows first(request, range);
  const auto walk = request.reverse ? WalkBackward : WalkForward;
  RETURN_IF_ERROR(walk(rows, range, request.as_of, now_ms, first));
  ASSIGN_OR_RETURN(ScanPage page, first.Finish());
  // The last row may reach beyond the limit of bytes.
  LimitPage(request, page);
  return page;
}

}  // namespace flotilla::kv
