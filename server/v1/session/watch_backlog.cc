#include "server/v1/session/watch_backlog.h"

#include <algorithm>
#include <span>
#include <utility>

namespace flotilla {
namespace {

constexpr std::size_t kPortionBytes = 128 << 10;
constexpr std::size_t kUpdateHeaderBytes = 32;
// Only the changes of a larger timestamp are divided.
constexpr std::size_t kWholeTimestampBytesMax = 2 << 20;
constexpr std::size_t kWaitingUpdatesMax = 1 << 19;

bool IsWithinTimestamp(const WatchUpdate& update, std::size_t at) {
  return update.kind == WatchUpdate::Kind::kChanges && at > 0 && at < update.changes.size() &&
         update.changes[at]->timestamp == update.changes[at - 1]->timestamp;
}

// Where the piece ends that begins at `first`. It divides a timestamp only if that fills it alone.
std::size_t EndOfPiece(const WatchUpdate& update, std::size_t first) {
  std::size_t bytes = 0;
  std::size_t whole = first;
  std::size_t fragment = first;
  for (std::size_t next = first; next < update.changes.size(); ++next) {
    if (!IsWithinTimestamp(update, next)) whole = next;
    if (bytes <= kPortionBytes) fragment = std::max(next, first + 1);
    bytes += update.changes[next]->bytes();
    if (bytes <= kPortionBytes) continue;
    if (whole > first) return whole;
    if (bytes > kWholeTimestampBytesMax || IsWithinTimestamp(update, first)) return fragment;
  }
  return update.changes.size();
}

WatchUpdate PieceOf(const WatchUpdate& update, std::size_t first, std::size_t end) {
  const auto changes = std::span(update.changes).subspan(first, end - first);
  WatchUpdate piece;
  piece.id = update.id;
  piece.kind = update.kind;
  piece.changes.assign(changes.begin(), changes.end());
  piece.checkpoint = update.checkpoint;
  if (end == update.changes.size()) {
    piece.snapshot_from = update.snapshot_from;
  } else if (update.kind == WatchUpdate::Kind::kSnapshot) {
    piece.snapshot_from = update.changes[end]->key;
  } else if (IsWithinTimestamp(update, end)) {
    piece.checkpoint = {};
  } else {
    piece.checkpoint = changes.back()->timestamp;
    const Timestamp marked = GapCheckpointFor(piece.checkpoint);
    if (piece.checkpoint <= update.last_in_gap && marked < update.changes[end]->timestamp)
      piece.checkpoint = std::max(piece.checkpoint, marked);
  }
  return piece;
}

}  // namespace

void WatchBacklog::Add(std::vector<WatchUpdate> updates, std::size_t credit) {
  for (WatchUpdate& update : updates) waiting_.push_back({.update = std::move(update)});
  if (!updates.empty()) waiting_.back().credit = credit;
}

WatchBacklog::Portion WatchBacklog::Take() {
  Portion portion;
  if (unwritten_bytes_ >= kPortionBytes / 2) return portion;
  while (!waiting_.empty() && portion.weight.bytes < kPortionBytes) {
    auto& [update, credit] = waiting_.front();
    const std::size_t first = next_change_;
    next_change_ = EndOfPiece(update, first);
    const bool last = next_change_ == update.changes.size();
    portion.updates.push_back(first == 0 && last ? std::move(update)
                                                 : PieceOf(update, first, next_change_));
    portion.weight.bytes += kUpdateHeaderBytes;
    for (const auto& change : portion.updates.back().changes)
      portion.weight.bytes += change->bytes();
    if (!last) break;
    portion.weight.credit += credit;
    next_change_ = 0;
    waiting_.pop_front();
  }
  return portion;
}

void WatchBacklog::NoteSent(Weight weight) {
  unwritten_.push_back(weight);
  unwritten_bytes_ += weight.bytes;
}

std::size_t WatchBacklog::NoteWritten(std::size_t portions) {
  std::size_t credit = 0;
  for (; portions > 0; --portions, unwritten_.pop_front()) {
    credit += unwritten_.front().credit;
    unwritten_bytes_ -= unwritten_.front().bytes;
  }
  return credit;
}

bool WatchBacklog::full() const { return waiting_.size() >= kWaitingUpdatesMax; }

}  // namespace flotilla
