// CallTracker: owns a client's calls from submission to their end. It tracks their deadlines and
// back-offs, numbers the writes, and queues each call whenever it is ready to be sent.
//
// Not synchronized.
//
// Invariants:
// - A call is in flight, in the send queue, backing off, or waiting for a sequence number.
// - Each attempt has a new id, so a late response to an earlier attempt finds no call.
// - A write keeps its sequence number across attempts. It gets another only if no attempt can have
//   had an effect.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "base/clock.h"
#include "base/types.h"
#include "client/internal/call/call.h"
#include "client/internal/call/deadlines.h"
#include "client/internal/call/sequences.h"
#include "client/internal/routing/send_queue.h"

namespace flotilla::client {

class CallTracker {
 public:
  // `write_window` is ClientOptions::write_window_max. `queue` outlives the tracker.
  CallTracker(std::uint64_t write_window, std::function<std::uint64_t()> draw_client_id,
              SendQueue* queue)
      : queue_(queue), sessions_(write_window, std::move(draw_client_id)) {}

  std::size_t size() const { return table_.size(); }
  std::vector<Call*> All() { return table_.All(); }
  // Returns null if the call has ended or has begun another attempt.
  Call* Find(std::uint64_t id) { return table_.Find(id); }
  // Also returns null if the call is in flight, which happens to an id that was queued twice.
  Call* FindUnsent(std::uint64_t id) {
    Call* call = table_.Find(id);
    return call != nullptr && call->connection == nullptr ? call : nullptr;
  }

  // Takes the call and queues it behind all others.
  void Add(std::unique_ptr<Call> call);
  // Ends a call that is not in flight. Queues the writes that waited for its sequence number.
  std::unique_ptr<Call> Remove(Call* call);

  // Calls past their deadline. They stay here until they are removed.
  std::vector<Call*> Expired(MonoTime now) const { return deadlines_.Expired(now); }
  // Returns MonoTime::max() if there is no call.
  MonoTime NextDeadline() const { return deadlines_.Next(); }

  // Begins another attempt, which is queued ahead of all others: now, or by RetryDue(at).
  void RetryNow(Call* call);
  void RetryAt(Call* call, MonoTime at);
  // Ends the back-offs that are over. Returns the end of the next one, or MonoTime::max().
  MonoTime RetryDue(MonoTime now);

  // The cluster has reached this timestamp. New write sessions begin at the newest one.
  void ObserveTimestamp(Timestamp timestamp) { newest_ = std::max(newest_, timestamp); }
  // Numbers a write that has no number. Returns false if the window of its group is full. The call
  // is then queued again when there is room.
  bool AssignSequence(Call* call);
  // The server has forgotten the call's session. Returns true if the call cannot have had an effect
  // and will be numbered in a new session.
  bool Renumber(Call* call);

 private:
  void QueueWaitingWrites(WriteSession& session);

  SendQueue* const queue_;
  CallTable table_;
  Deadlines deadlines_;
  std::multimap<MonoTime, std::uint64_t> backoffs_;  // call ids by the end of their back-off
  WriteSessions sessions_;
  Timestamp newest_;
};

}  // namespace flotilla::client
