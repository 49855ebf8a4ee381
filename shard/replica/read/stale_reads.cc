#include "shard/replica/read/stale_reads.h"

#include <algorithm>
#include <utility>

#include "base/timestamp.h"
#include "shard/replica/time/moment.h"
#include "shard/request/answers.h"
#include "shard/request/disk_reads.h"
#include "shard/request/long_reads.h"

namespace flotilla {

StaleReads::StaleReads(kv::Store& store, raft::Group& group, ClosedTimes& closed,
                       const Leadership& leadership, ReplicaInbox& inbox, Executor& executor,
                       const Clock& clock)
    : store_(store),
      group_(group),
      closed_(closed),
      leadership_(leadership),
      inbox_(inbox),
      executor_(executor),
      clock_(clock) {}

bool StaleReads::Defer(const Ticket& ticket) {
  if (!ReadsMuch(ticket.request())) return false;
  std::shared_ptr<void> hold = group_.Hold();
  if (hold == nullptr) return false;
  PostLongRead(executor_, ticket.request(), clock_.Now(),
               [this, hold = std::move(hold), ticket] { ServeDeferred({ticket}); });
  return true;
}

void StaleReads::DeferToDisk(std::vector<Ticket> tickets, Unread& unread) {
  if (std::shared_ptr<void> hold = group_.Hold()) {
    PostDiskReads(executor_, std::move(tickets),
                  [this, hold](const std::vector<Ticket>& part) { ServeDeferred(part); });
  } else {
    unread.for_leader.insert(unread.for_leader.end(), tickets.begin(), tickets.end());
  }
}

// The replica's state may have changed since the read was deferred, so everything is checked again.
void StaleReads::ServeDeferred(std::vector<Ticket> tickets) {
  if (!inbox_.stopped() && (leadership_.leads() || store_.applied() <= group_.committed())) {
    Unread unread = Serve(tickets, LongReads::kAtOnce);
    tickets = std::move(unread.for_leader);
    tickets.insert(tickets.end(), unread.behind.begin(), unread.behind.end());
    if (tickets.empty()) return;
  }
  if (leadership_.leads()) return inbox_.Submit(std::move(tickets));
  leadership_.RedirectFromAnyThread(std::move(tickets));
}

StaleReads::Unread StaleReads::Serve(const std::vector<Ticket>& tickets, LongReads long_reads) {
  const MonoTime now = clock_.Now();
  group_.OnRead();
  // The applied index is read first: a closed timestamp holds once its entries are applied, and
  // they are visible by then.
  const ClosedTimes::Closed closed = closed_.At(store_.applied());
  ReplicaState state{.applied = store_.visible_timestamp(), .closed = closed.timestamp};
  if (closed.asked) state.age = now - *closed.asked;

  Unread unread;
  std::vector<Ticket> eventual;
  std::vector<Ticket> snapshot;
  std::vector<Ticket> flexible;  // They name no timestamp, and are all read at `flexible_at`.
  Timestamp flexible_at;
  for (const Ticket& ticket : tickets) {
    const GatewayRequest& request = ticket.request();
    if (Eventual(request)) {
      eventual.push_back(ticket);
      continue;
    }
    const Timestamp exactly = AsOf(request);
    const std::optional<Timestamp> found = MomentFor({.as_of = exactly,
                                                      .seen = request.session.value_or(Timestamp()),
                                                      .staleness_max = request.staleness_max},
                                                     state);
    if (!found) {
      (exactly ? unread.for_leader : unread.behind).push_back(ticket);
    } else if (exactly) {
      snapshot.push_back(ticket);
    } else {
      flexible_at = std::max(flexible_at, *found);
      flexible.push_back(ticket);
    }
  }

  AnswerCollector answers;
  std::vector<Ticket> not_in_memory;
  AnswerOrigin origin = leadership_.Origin(store_.last_timestamp());
  const auto read = [&](std::vector<Ticket>& some, Timestamp at) {
    if (long_reads == LongReads::kLater) {
      std::erase_if(some, [this](const Ticket& ticket) { return Defer(ticket); });
    }
    if (some.empty()) return;
    const ReadRules rules{
        .at = at,
        .too_old_is_blocked = true,
        .not_in_memory = long_reads == LongReads::kLater ? &not_in_memory : nullptr};
    for (Blocked& blocked : ReadAnswers(store_, some, origin, answers, rules)) {
      unread.for_leader.push_back(std::move(blocked.ticket));
    }
  };
  read(snapshot, Timestamp());
  origin.staleness = state.age;
  read(eventual, Timestamp());
  if (state.age && state.closed > flexible_at) {
    *origin.staleness +=
        std::chrono::milliseconds(MillisecondsOf(state.closed) - MillisecondsOf(flexible_at));
  }
  read(flexible, flexible_at);
  if (!not_in_memory.empty()) DeferToDisk(std::move(not_in_memory), unread);
  return unread;
}

}  // namespace flotilla
