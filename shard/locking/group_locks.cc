#include "shard/locking/group_locks.h"

#include <algorithm>

#include "base/planted.h"
#include "shard/locking/write_spans.h"

namespace flotilla {

void GroupLocks::Note() {
  in_use_.store(table_.size() > 0);
  waits_.store(table_.waits());
}

GroupLocks::Taken GroupLocks::Acquire(const LockRequest& request, std::vector<LockSpan> spans,
                                      MonoTime now, const Ticket& ticket,
                                      const raft::LogEnd& came) {
  const bool one_key = spans.size() == 1 && spans.front().end.empty();
  std::lock_guard lock(mutex_);
  if (!open_) return {};
  // One shard had refused its part of a read, say, before others got theirs.
  if (released_.Contains(request.owner.txn)) {
    return {.answer = LockTable::Answer::kRefused, .blocker = {.key = {}, .owner = request.owner}};
  }
  const MonoTime deadline = ticket.request().deadline;
  const MonoTime until = request.within == Duration(0) || deadline - now < request.within
                             ? MonoTime::max()
                             : now + request.within;
  LockTable::Outcome outcome = table_.Acquire(request, std::move(spans), now, until);
  if (outcome.answer == LockTable::Answer::kWaits) {
    waiting_.emplace(outcome.number,
                     Waited{.ticket = ticket, .came = one_key ? came : raft::LogEnd()});
  }
  return {.answer = outcome.answer,
          .blocker = std::move(outcome.blocker),
          .freed = Take(outcome.freed)};
}

GroupLocks::Taken GroupLocks::Pass(const Ticket& ticket, MonoTime now) {
  WriteSpans write = SpansOf(std::get<WriteCall>(ticket.request().call).command.view());
  if (write.spans.empty()) return {};
  std::lock_guard lock(mutex_);
  if (!open_ || passing_.contains(KeyOf(ticket))) return {};
  const LockOwner owner{.txn = write.txn, .coordinator = {}, .since = write.txn};
  // If it has lost its lock, every new holder in turn would deadlock with its other parts.
  if (!write.locked_key.empty() &&
      !table_.Holds(write.txn, {.start = write.locked_key, .strength = LockStrength::kShare}) &&
      !Planted(Plant::kLostLockAwaited)) {
    write.no_wait = true;
  }
  const LockTable::Outcome outcome = table_.Pass(owner, std::move(write.spans), now, write.no_wait);
  if (outcome.answer == LockTable::Answer::kWaits) {
    waiting_.emplace(outcome.number, Waited{.ticket = ticket, .came = {}});
    passing_.emplace(KeyOf(ticket), outcome.number);
  }
  return {.answer = outcome.answer, .blocker = outcome.blocker, .freed = Take(outcome.freed)};
}

bool GroupLocks::Holds(kv::TxnId txn, const LockSpan& span) const {
  std::lock_guard lock(mutex_);
  return table_.Holds(txn, span);
}

bool GroupLocks::IsFree(const LockRequest& request, const LockSpan& span) const {
  std::lock_guard lock(mutex_);
  return table_.IsFree(request, span);
}

void GroupLocks::Freed::Add(Freed more) {
  std::move(more.reads.begin(), more.reads.end(), std::back_inserter(reads));
  std::move(more.go_on.begin(), more.go_on.end(), std::back_inserter(go_on));
  std::move(more.dropped.begin(), more.dropped.end(), std::back_inserter(dropped));
}

GroupLocks::Waited GroupLocks::TakeWaited(LockTable::Number number) {
  const auto found = waiting_.find(number);
  Waited waited = std::move(found->second);
  waiting_.erase(found);
  return waited;
}

GroupLocks::Freed GroupLocks::Take(const LockTable::Freed& freed) {
  Freed taken;
  for (const LockTable::Number number : freed.granted) {
    Waited waited = TakeWaited(number);
    if (waited.ticket.is_write()) granted_.emplace(number, waited.ticket);
    if (waited.came.term) {
      taken.reads.push_back(std::move(waited));
    } else {
      taken.go_on.push_back(std::move(waited.ticket));
    }
  }
  for (const LockTable::Number number : freed.dropped) {
    Ticket ticket = TakeWaited(number).ticket;
    passing_.erase(KeyOf(ticket));
    taken.dropped.push_back(std::move(ticket));
  }
  Note();
  return taken;
}

GroupLocks::Freed GroupLocks::Done(const Ticket& ticket) {
  std::lock_guard lock(mutex_);
  const auto found = passing_.find(KeyOf(ticket));
  if (found == passing_.end()) return {};
  const LockTable::Number number = found->second;
  passing_.erase(found);
  granted_.erase(number);
  waiting_.erase(number);
  return Take(table_.Done(number));
}

GroupLocks::Freed GroupLocks::BeginCommit(kv::TxnId txn) {
  std::lock_guard lock(mutex_);
  return Take(table_.BeginCommit(txn));
}

GroupLocks::Freed GroupLocks::Release(kv::TxnId txn) {
  std::lock_guard lock(mutex_);
  released_.Add(txn);
  return Take(table_.Release(txn));
}

GroupLocks::Freed GroupLocks::Tidy(std::string_view start, std::string_view end) {
  std::map<LockTable::Number, Ticket> answered;  // Destroyed after the unlock; see Ticket.
  std::lock_guard lock(mutex_);
  Freed freed = Take(table_.KeepOnly(start, end));
  std::move(freed.dropped.begin(), freed.dropped.end(), std::back_inserter(freed.go_on));
  freed.dropped.clear();
  const auto look = [&answered](LockTable::Number number, const Ticket& ticket) {
    if (ticket.batch->Answered(ticket.slot)) answered.emplace(number, ticket);
  };
  for (const auto& [number, waited] : waiting_) look(number, waited.ticket);
  for (const auto& [number, ticket] : granted_) look(number, ticket);
  for (const auto& [number, ticket] : answered) {
    passing_.erase(KeyOf(ticket));
    waiting_.erase(number);
    granted_.erase(number);
    freed.Add(Take(table_.Drop(number)));
  }
  return freed;
}

std::vector<GroupLocks::Late> GroupLocks::TakeLate(MonoTime now, Freed& freed) {
  std::vector<Late> late;
  std::lock_guard lock(mutex_);
  for (LockTable::Late& one : table_.LateAt(now)) {
    const auto found = waiting_.find(one.number);
    if (found == waiting_.end()) continue;  // an earlier one's end has freed it
    late.push_back({.ticket = TakeWaited(one.number).ticket,
                    .blocker = std::move(one.blocker),
                    .waited = one.waited});
    freed.Add(Take(table_.Drop(one.number)));
  }
  return late;
}

std::vector<Ticket> GroupLocks::TakeWaiting(kv::TxnId txn, Freed& freed) {
  std::vector<Ticket> tickets;
  std::lock_guard lock(mutex_);
  for (const LockTable::Wait& wait : table_.Waits(SIZE_MAX)) {
    if (wait.owner.txn != txn) continue;
    const auto found = waiting_.find(wait.number);
    if (found == waiting_.end()) continue;
    passing_.erase(KeyOf(found->second.ticket));
    tickets.push_back(TakeWaited(wait.number).ticket);
    freed.Add(Take(table_.Drop(wait.number)));
  }
  return tickets;
}

void GroupLocks::Open() {
  std::lock_guard lock(mutex_);
  open_ = true;
}

std::vector<Ticket> GroupLocks::Close() {
  std::vector<Ticket> tickets;
  decltype(granted_) granted;  // Destroyed after the unlock; see Ticket.
  std::lock_guard lock(mutex_);
  open_ = false;
  table_.Clear();
  for (auto& [number, waited] : waiting_) tickets.push_back(std::move(waited.ticket));
  waiting_.clear();
  passing_.clear();
  granted.swap(granted_);
  Note();
  return tickets;
}

std::vector<ReportedWait> GroupLocks::Waits(MonoTime now, Duration at_least,
                                            std::size_t count) const {
  std::vector<ReportedWait> waits;
  std::lock_guard lock(mutex_);
  for (LockTable::Wait& wait : table_.Waits(count)) {
    if (now - wait.since < at_least) continue;
    waits.push_back(
        {.waiter = wait.owner, .key = std::move(wait.key), .for_whom = std::move(wait.for_whom)});
  }
  return waits;
}

std::vector<LockTable::Holder> GroupLocks::Holders() const {
  std::lock_guard lock(mutex_);
  return table_.Holders();
}

std::vector<LockTable::Listed> GroupLocks::List(MonoTime now, std::size_t count) const {
  std::lock_guard lock(mutex_);
  return table_.List(now, count);
}

}  // namespace flotilla
