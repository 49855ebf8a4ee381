// LockTable: which transactions hold and want which keys and ranges of one group.
//
// Purpose: strict two-phase locks (Eswaran, Gray, Lorie, Traiger: The Notions of Consistency and
// Predicate Locks in a Database System, 1976) with queues in the order of arrival, so that nobody
// starves: a request also waits for the earlier requests that conflict with it. A lock request
// takes its spans one by one, and keeps those that it has while it waits for the next.
//
// Early requests, and writes, do not wait for a transaction whose commit is under way: what they do
// comes after it, or to nothing (Graefe et al.: Controlled Lock Violation, 2013).
//
// Requests that pass are writes which are about to be proposed. Such a write waits for all its
// spans at once and holds none meanwhile. It never waits for another write, because the log orders
// them. After a wait it holds its spans until it is done.
//
// A transaction does not queue behind a request that waits for it, directly or through others in
// this table. Every cycle of waits here therefore runs through locks that transactions hold, and
// Waits() reports it.
//
// Pure; one thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "shard/api/lock_request.h"

namespace flotilla {

class LockTable {
 public:
  // The number of a request that waits, or passes; they grow.
  using Number = std::uint64_t;

  // Who is in the way, and where.
  struct Blocker {
    std::string key;
    LockOwner owner;
  };

  enum class Answer : std::uint8_t {
    kHeld,     // all of it, or, skipping what is locked, all that is free
    kWaits,    // by `number`; it comes back in Freed
    kRefused,  // kNoWait: `blocker` is in the way
    kFull,     // there are too many locks here
  };
  // What a change has brought about.
  struct Freed {
    std::vector<Number> granted = {};
    std::vector<Number> dropped = {};
  };
  struct Outcome {
    Answer answer = Answer::kHeld;
    Number number = 0;
    Blocker blocker = {};
    // kWaits: the requests that no longer queue, because others now wait for them through this one.
    Freed freed = {};
  };

  explicit LockTable(std::size_t locks_max = 200'000) : locks_max_(locks_max) {}

  // For a transaction, which holds them until Release(). `until`: see LateAt().
  Outcome Acquire(const LockRequest& request, std::vector<LockSpan> spans, MonoTime now,
                  MonoTime until);
  // For a write: kHeld means that nobody is in its way, and that it holds nothing. Otherwise it
  // holds its spans from when it is granted until Done(). With `no_wait` it is refused instead.
  Outcome Pass(const LockOwner& owner, std::vector<LockSpan> spans, MonoTime now,
               bool no_wait = false);

  // All that the transaction holds or waits for.
  Freed Release(kv::TxnId txn);
  // Its commit is under way.
  Freed BeginCommit(kv::TxnId txn);
  // A write that passed has taken effect, or failed.
  Freed Done(Number number) { return Drop(number); }
  // It is not wanted any more.
  Freed Drop(Number number);
  // What lies elsewhere. An empty end: there is none.
  Freed KeepOnly(std::string_view start, std::string_view end);
  // All that wait.
  std::vector<Number> Clear();

  // Those that wait, and whose time is up; they are still there.
  struct Late {
    Number number = 0;
    Blocker blocker;
    Duration waited{0};
  };
  std::vector<Late> LateAt(MonoTime now) const;

  // Whether the transaction holds this, with that strength or more.
  bool Holds(kv::TxnId txn, const LockSpan& span) const;
  // Whether it would get this without waiting.
  bool IsFree(const LockRequest& wanted, const LockSpan& span) const;
  // Of locks and of requests.
  std::size_t size() const { return locks_ + requests_.size(); }
  bool waits() const { return waiting_ > 0; }

  // A transaction that waits for others.
  struct Wait {
    Number number = 0;
    LockOwner owner;
    std::string key;
    MonoTime since;
    std::vector<LockOwner> for_whom;
  };
  std::vector<Wait> Waits(std::size_t count) const;

  // One that holds locks here, and since when it held the first.
  struct Holder {
    LockOwner owner;
    MonoTime since;
    bool wanted = false;  // somebody waits for it, or for somebody else
  };
  std::vector<Holder> Holders() const;

  struct Listed {
    LockSpan span;
    LockOwner owner;
    Duration held{0};
    std::uint64_t waiting = 0;
  };
  // In the order of keys, those of keys before those of ranges.
  std::vector<Listed> List(MonoTime now, std::size_t count) const;

 private:
  // Whose a lock is: a transaction's, or a passing request's.
  struct Held {
    LockOwner owner;
    Number passing = 0;
    LockStrength strength = LockStrength::kUpdate;
    MonoTime since;
    bool committing = false;
  };
  // A request's place in the queue of one span.
  struct Queued {
    LockStrength strength = LockStrength::kUpdate;
    kv::TxnId txn;
    bool passing = false;
  };
  struct QueuedRange {
    LockSpan span;
    Queued queued;
  };
  struct Point {
    std::vector<Held> held;
    std::map<Number, Queued> queue;
    bool empty() const { return held.empty() && queue.empty(); }
  };
  struct Range {
    std::string start;
    std::string end;
    Held held;
  };
  struct Request {
    LockOwner owner;
    std::vector<LockSpan> spans;
    std::size_t next = 0;  // a span that it waits for, or their number once it has all
    bool passing = false;
    bool early = false;
    // See LockPatience::kWaitForIntents.
    bool only_for_commits = false;
    MonoTime since;
    MonoTime until;

    bool waits() const { return next < spans.size(); }
    // The spans in whose queues it waits.
    std::span<const LockSpan> wanted() const {
      return passing ? std::span(spans) : std::span(spans).subspan(next, 1);
    }
    Queued In(const LockSpan& span) const { return {span.strength, owner.txn, passing}; }
  };
  struct Txn {
    LockOwner owner;
    std::set<std::string> points;
    bool ranges = false;
    std::set<Number> requests;
    MonoTime since;
    // Its prepare has arrived, so it takes no further locks.
    bool prepares = false;
  };
  // DependentsOf() a request's transaction, kept while its spans are examined, because computing it
  // visits all of the transaction's locks. Granting it a span can only add to them.
  struct Dependents {
    std::set<Number> numbers;
    bool complete = false;
  };
  using Points = std::map<std::string, Point, std::less<>>;

  static bool IsRange(const LockSpan& span) { return !span.end.empty(); }
  static bool Covers(std::string_view start, std::string_view end, std::string_view key) {
    return key >= start && key < end;
  }
  static bool Conflicts(const Queued& wanted, bool early, const Held& held);
  static bool Conflicts(const Queued& a, const Queued& b);
  bool HoldsAny(kv::TxnId txn) const;
  bool HoldsKey(const Request& request, std::string_view key) const;
  // These two call `found(key, blocker)` until it returns true, and then return true. The first
  // finds the locks that conflict with the span. The second finds the numbers of the earlier
  // requests that the request queues behind, from the nearest on.
  template <class Found>
  bool FindHolder(const Request& request, const LockSpan& span, Found found) const;
  template <class Found>
  bool FindEarlier(const Request& request, Number number, const LockSpan& span,
                   Dependents& dependents, Found found) const;
  // Calls `visit(number, queued)` for the requests in (`after`, `before`) that want part of the
  // span.
  template <class Visit>
  void ForEachQueued(const LockSpan& span, Number after, Number before, Visit visit) const;
  // The requests that wait for the transaction, directly or through others in this table.
  std::set<Number> DependentsOf(kv::TxnId txn) const;
  std::optional<Blocker> BlockedAt(const Request& request, Number number,
                                   const LockSpan& span) const {
    Dependents dependents;
    return BlockedAt(request, number, span, dependents);
  }
  std::optional<Blocker> BlockedAt(const Request& request, Number number, const LockSpan& span,
                                   Dependents& dependents) const;
  // Returns false, and changes nothing, if the span is not free.
  bool GrantIfFree(const Request& request, Number number, const LockSpan& span,
                   Dependents& dependents);
  // A transaction that blocks one of the request's remaining spans, and may take further locks.
  std::optional<Blocker> FindOpenBlocker(const Request& request, Number number) const;
  void Grant(const Request& request, Number number, const LockSpan& span);
  void Enqueue(const Request& request, Number number);
  void Dequeue(const Request& request, Number number);
  // Takes what is free; false: it waits for its next span.
  bool GoOn(Request& request, Number number);
  // Whether a write has to wait. It then sets `next` to a span that is not free.
  bool MustWait(Request& write, Number number) const;
  Outcome StartWaiting(Request request, Number number);
  // Retries the transactions that may now be queued behind a request that waits for them.
  void Reorder(Freed& freed);
  // Takes out all locks that fit, and wakes who has waited for them.
  struct Woken {
    std::set<std::string> points;
    bool ranges = false;
  };
  void RemoveHeld(const std::string& key, kv::TxnId txn, Number passing, Woken& woken);
  void RemoveRanges(kv::TxnId txn, Number passing, Woken& woken);
  // Takes a request out of its queue, and, if it passes, its locks.
  void Forget(Number number, Woken& woken);
  void Wake(Woken woken, Freed& freed);
  void WakePoint(const std::string& key, Freed& freed);
  void TryAgain(Number number, Freed& freed);
  void EraseIfEmpty(const std::string& key);
  void ForgetTxn(kv::TxnId txn);
  // The requests that wait, without those that were sent again. A copy is granted with its
  // original, so the transactions between the two would only seem to be in a deadlock with it.
  std::set<Number> DistinctWaiters() const;
  // Adds the transactions that the request waits for: enough of them to show any cycle.
  void AddOwners(const Request& request, Number number, std::set<kv::TxnId>& seen,
                 std::vector<LockOwner>& owners) const;
  std::vector<LockOwner> OwnersAwaitedBy(const Request& request, Number number) const;

  const std::size_t locks_max_;
  Number next_ = 1;
  Points points_;
  std::vector<Range> ranges_;
  std::multimap<Number, QueuedRange> range_queue_;
  std::map<Number, Request> requests_;
  std::map<kv::TxnId, Txn> txns_;
  std::size_t locks_ = 0;
  std::size_t waiting_ = 0;
  // A transaction with locks here has begun to wait since the last Reorder().
  bool reorder_due_ = false;
};

}  // namespace flotilla
