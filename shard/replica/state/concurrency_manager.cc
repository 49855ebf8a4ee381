#include "shard/replica/state/concurrency_manager.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <string>
#include <utility>

#include "base/planted.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"
#include "shard/locking/write_spans.h"
#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

Status TooManyLocks(GroupId group) {
  return Error(
      Reason::kOverloaded,
      fmt::format(
          "too many locks are held or awaited in group {}: finish open transactions, and try again",
          group.value()));
}

}  // namespace

ConcurrencyManager::ConcurrencyManager(const kv::Store& store, const raft::Group& group,
                                       const Leadership& leadership, ReplicaInbox& inbox,
                                       ReplicaHost& host, const Clock& clock)
    : store_(store),
      group_(group),
      leadership_(leadership),
      inbox_(inbox),
      host_(host),
      clock_(clock) {}

void ConcurrencyManager::OnDeposed() {
  RetryIntentWaiters();
  Resubmit(locks_.Close());
}

void ConcurrencyManager::Stop(const Status& status, AnswerCollector& answers) {
  blocked_writes_.Clear();
  for (const Ticket& ticket : intent_waits_.TakeAll()) answers.Fail(ticket, status);
  for (const Ticket& ticket : locks_.Close()) answers.Fail(ticket, status);
}

void ConcurrencyManager::Resubmit(std::vector<Ticket> tickets) {
  std::erase_if(tickets, [](const Ticket& ticket) { return ticket.batch->Answered(ticket.slot); });
  if (!tickets.empty()) inbox_.Submit(std::move(tickets));
}

bool ConcurrencyManager::Acquire(const Ticket& read, std::vector<LockSpan> spans,
                                 AnswerCollector& answers, const raft::LogEnd& arrival) {
  GroupLocks::Taken taken =
      locks_.Acquire(*LockOf(read.request()), std::move(spans), clock_.Now(), read, arrival);
  switch (taken.answer) {
    case LockTable::Answer::kHeld:
      return true;
    case LockTable::Answer::kWaits:
      Resume(std::move(taken.freed));
      host_.OnLockWait();
      return false;
    case LockTable::Answer::kRefused:
      answers.Fail(read, LockedError(taken.blocker.key, taken.blocker.owner, Duration(0)));
      return false;
    case LockTable::Answer::kFull:
      answers.Fail(read, TooManyLocks(leadership_.id()));
      return false;
  }
  return false;
}

bool ConcurrencyManager::AcquireKeys(const Ticket& read, AnswerCollector& answers,
                                     const raft::LogEnd& arrival) {
  const auto& call = std::get<BatchGetCall>(read.request().call);
  std::vector<LockSpan> spans;
  for (const std::string& key : call.keys) {
    spans.push_back({.start = kv::EncodeKey(call.keyspace, key), .strength = call.lock->strength});
  }
  std::ranges::sort(spans, {}, &LockSpan::start);
  return Acquire(read, std::move(spans), answers, arrival);
}

bool ConcurrencyManager::AdmitWrite(const Ticket& write) {
  if (blocked_writes_.empty()) return PassLocks(write);
  const bool passes = PassLocks(write);
  const std::optional<kv::Obstacle> obstacle = passes ? FindIntentAhead(write) : std::nullopt;
  if (!obstacle) {
    blocked_writes_.Remove(write);
    return passes;
  }
  OnWriteEnded(write);
  WaitForIntent(*obstacle, write);
  return false;
}

std::optional<kv::Obstacle> ConcurrencyManager::FindIntentAhead(const Ticket& write) {
  // Prepares that follow the write in the log would take new locks if it failed there again.
  if (kv::CommandView command; blocked_writes_.Contains(write)) {
    return kv::DecodeCommand(write.command(), command).ok() ? store_.locks().ObstacleTo(command)
                                                            : std::nullopt;
  }
  // Plain writes and one-phase commits leave no locks.
  kv::TxnId txn;
  if (!kv::PeekTxnId(write.command(), txn) || kv::PeekOnePhase(write.command(), txn) ||
      Planted(Plant::kBlockedWriteOvertaken)) {
    return std::nullopt;
  }
  // The blocked write may wait for what this transaction has already.
  if (store_.locks().Holds(txn)) return std::nullopt;
  std::vector<LockSpan> spans = SpansOf(write.command()).spans;
  std::erase_if(spans, [&](const LockSpan& span) { return locks_.Holds(txn, span); });
  return blocked_writes_.FindAhead(std::move(spans), store_.locks(), clock_.Now());
}

bool ConcurrencyManager::PassLocks(const Ticket& write) {
  if (locks_.empty()) return true;
  GroupLocks::Taken taken = locks_.Pass(write, clock_.Now());
  if (taken.answer == LockTable::Answer::kHeld) return true;
  if (taken.answer == LockTable::Answer::kFull) {
    AnswerCollector answers;
    answers.Fail(write, TooManyLocks(leadership_.id()));
  } else if (taken.answer == LockTable::Answer::kRefused) {
    const Status locked = LockedError(taken.blocker.key, taken.blocker.owner, Duration(0));
    AnswerCollector answers;
    answers.Fail(write, Error(Reason::kTxnConflict, MessageOf(locked)));
  } else {
    Resume(std::move(taken.freed));
    host_.OnLockWait();
  }
  return false;
}

void ConcurrencyManager::OnWriteEnded(const Ticket& write) {
  if (!locks_.empty()) Resume(locks_.Done(write));
}

std::vector<Ticket> ConcurrencyManager::OnWriteApplied(const Ticket& write) {
  if (locks_.empty()) return {};
  GroupLocks::Freed freed = locks_.Done(write);
  // A one-phase commit leaves no intents, so nothing else reports the end of its transaction.
  kv::TxnId txn;
  if (kv::PeekOnePhase(write.command(), txn)) freed.Add(locks_.Release(txn));
  std::vector<Ticket> reads;
  std::erase_if(freed.reads, [&](GroupLocks::Waited& read) {
    if (!LedSince(read.came) || !read.ticket.batch->Begin(read.ticket.slot)) return false;
    reads.push_back(std::move(read.ticket));
    return true;
  });
  Resume(std::move(freed));
  return reads;
}

// A majority that has accepted a later entry from this leader proves that there was no other. The
// applied index needs its own check, because writes do not wait for commits in flight and so may
// follow this one in the log.
bool ConcurrencyManager::LedSince(const raft::LogEnd& then) const {
  if (store_.applied() < then.index) return false;
  // The term is read last, so that the commit cannot belong to a later one.
  return store_.applied() <= group_.committed() && group_.committed() > then.index &&
         group_.term() == then.term;
}

void ConcurrencyManager::Resume(GroupLocks::Freed freed) {
  if (!freed.dropped.empty()) {
    AnswerCollector answers;
    for (const Ticket& ticket : freed.dropped) {
      answers.Fail(ticket, Error(Reason::kTxnAborted,
                                 "the transaction was rolled back while it waited for a lock"));
    }
  }
  for (GroupLocks::Waited& read : freed.reads) freed.go_on.push_back(std::move(read.ticket));
  std::vector<Ticket> resumed;
  for (Ticket& ticket : freed.go_on) {
    if (!ticket.batch->Answered(ticket.slot)) {
      resumed.push_back(std::move(ticket));
    } else if (ticket.is_write()) {
      Resume(locks_.Done(ticket));
    }
  }
  if (!resumed.empty()) inbox_.Submit(std::move(resumed));
}

void ConcurrencyManager::ExpireWaits(MonoTime now) {
  if (locks_.empty()) return;
  const kv::ShardRange range = store_.range();
  Resume(locks_.Tidy(range.start, range.end));
  GroupLocks::Freed freed;
  {
    AnswerCollector answers;
    for (const GroupLocks::Late& late : locks_.TakeLate(now, freed)) {
      answers.Fail(late.ticket, LockedError(late.blocker.key, late.blocker.owner, late.waited));
    }
  }
  Resume(std::move(freed));
}

void ConcurrencyManager::WaitForIntent(const kv::Obstacle& obstacle, const Ticket& ticket) {
  if (!ticket.batch->Return(ticket.slot)) return;  // The request has had no effect so far.
  if (!leadership_.leads()) {
    // The leader is the first to learn the transaction's outcome.
    leadership_.RedirectFromAnyThread({ticket});
    return;
  }
  const kv::TxnId txn = obstacle.holder.txn;
  if (ticket.is_write() && !kv::IsTxnCommand(ticket.command())) {
    blocked_writes_.Add(ticket, obstacle);
  }
  intent_waits_.Wait(txn, ticket);
  host_.OnObstacle(leadership_.id(), obstacle);
  host_.OnLockWait();
  // The event that ends the wait may have happened before the request was parked, or the intent may
  // be about to move to another group.
  const bool ends = !leadership_.leads() || inbox_.stopped() || store_.members_fixed();
  if (ends || !store_.locks().Holds(txn)) Resubmit(intent_waits_.Take(txn));
}

void ConcurrencyManager::OnIntentsResolved(kv::TxnId txn) {
  Resubmit(intent_waits_.Take(txn));
  if (!locks_.empty()) Unlock(txn);
}

void ConcurrencyManager::RetryIntentWaiters() {
  blocked_writes_.Clear();
  Resubmit(intent_waits_.TakeAll());
}

void ConcurrencyManager::DropAnswered() {
  intent_waits_.DropAnswered();
  blocked_writes_.DropAnswered();
}

void ConcurrencyManager::RefuseYounger(const kv::Obstacle& obstacle) {
  if (group_.asleep()) DropAnswered();  // An active replica does this in its runs.
  AnswerCollector answers;
  for (const Ticket& ticket : intent_waits_.TakeYounger(obstacle.holder)) {
    answers.Fail(ticket, kv::Preceded(obstacle));
  }
}

std::vector<ReportedWait> ConcurrencyManager::Waits(MonoTime now, Duration at_least,
                                                    std::size_t count) const {
  std::vector<ReportedWait> waits = intent_waits_.Waits(count);
  if (!locks_.waits()) return waits;
  for (ReportedWait& wait : locks_.Waits(now, at_least, count - waits.size())) {
    waits.push_back(std::move(wait));
  }
  return waits;
}

bool ConcurrencyManager::RefuseWaits(kv::TxnId txn, const Status& status) {
  GroupLocks::Freed freed;
  std::vector<Ticket> refused = locks_.TakeWaiting(txn, freed);
  for (Ticket& ticket : intent_waits_.TakeOf(txn)) refused.push_back(std::move(ticket));
  {
    AnswerCollector answers;
    for (const Ticket& ticket : refused) answers.Fail(ticket, status);
  }
  Resume(std::move(freed));
  return !refused.empty();
}

}  // namespace flotilla
