// Locks of transactions at the group's leader: see shard/replica/replica.h and shard/locking.
//
//   read with a lock ──▶ locking_ ──▶ lock table: keys ──▶ reads_ ──▶ the store
//                            ▲                                          │ a page that speaks of
//                            └──────────── lock table: ranges ◀─────────┘ what is not locked yet
//   write ──▶ writes_ ──▶ lock table: does anybody hold its keys? ──▶ entry

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "kv/format/txn_command.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/types/limits.h"
#include "shard/locking/write_spans.h"
#include "shard/replica/replica.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// Rows that a page which skips what is locked may look at beyond its own.
constexpr std::uint32_t kSkippedMax = 1'000;
// Of a larger commit nobody sees anything before it is applied.
constexpr std::size_t kEarlyBytesMax = 64 * 1024;

Status TooManyLocks(GroupId group) {
  return Error(
      Reason::kOverloaded,
      fmt::format(
          "too many locks are held or awaited in group {}: finish open transactions, and try again",
          group.value()));
}

LockSpan SpanOf(kv::KeyspaceId keyspace, const std::string& key, LockStrength strength) {
  return {.start = kv::EncodeKey(keyspace, key), .end = {}, .strength = strength};
}

// What a page speaks of. The group held all of that when it was read; since then it may have split.
LockSpan SpanOf(const kv::ScanRequest& request, const kv::ScanPage& page, LockStrength strength) {
  LockSpan span{.start = {}, .end = {}, .strength = strength};
  if (kv::IsHashed(request.keyspace)) {
    span.start = kv::SlotBound(request.keyspace, request.first_slot);
    span.end = kv::SlotBound(request.keyspace, request.past_last_slot);
  } else {
    const kv::PageSpan spoken = kv::SpanOf(request, page);
    span.start = kv::RangeStart(request.keyspace, spoken.start);
    span.end = kv::RangeEnd(request.keyspace, spoken.end);
  }
  return span;
}

}  // namespace

void Replica::AnswerUnlock(const Ticket& ticket) {
  Unlock(std::get<UnlockCall>(ticket.request().call).txn);
  GatewayAnswer answer;
  answer.origin = Origin();
  AnswerCollector answers;
  answers.Add(ticket, std::move(answer));
}

void Replica::TakeLocks() {
  AnswerCollector answers;
  for (Ticket& ticket : std::exchange(locking_, {})) {
    if (ticket.batch->Answered(ticket.slot)) continue;
    const LockRequest& lock = *LockOf(ticket.request());
    std::vector<LockSpan> spans;
    if (const auto* gets = std::get_if<BatchGetCall>(&ticket.request().call)) {
      for (const std::string& key : gets->keys) {
        spans.push_back(SpanOf(gets->keyspace, key, lock.strength));
      }
      std::sort(spans.begin(), spans.end(),
                [](const LockSpan& a, const LockSpan& b) { return a.start < b.start; });
    }
    const raft::LogEnd came{.term = group_->core().term(), .index = group_->core().last_index()};
    if (!AcquireFor(ticket, std::move(spans), answers, came)) continue;
    if (AnswerEarly(ticket, answers)) continue;
    // It sees what was proposed before.
    read_after_ = std::max(read_after_, last_proposed_);
    reads_.push_back(std::move(ticket));
  }
}

bool Replica::AcquireFor(const Ticket& ticket, std::vector<LockSpan> spans,
                         AnswerCollector& answers, const raft::LogEnd& came) {
  const LockRequest& lock = *LockOf(ticket.request());
  const GroupLocks::Taken taken =
      locks_.Acquire(lock, std::move(spans), world_.clock->Now(), ticket, came);
  switch (taken.answer) {
    case LockTable::Answer::kHeld:
      return true;
    case LockTable::Answer::kWaits:
      world_.host->OnLockWait();
      return false;
    case LockTable::Answer::kRefused:
      answers.Fail(ticket, LockedError(taken.blocker.key, taken.blocker.owner, Duration(0)));
      return false;
    case LockTable::Answer::kFull:
      answers.Fail(ticket, TooManyLocks(id_));
      return false;
  }
  return false;
}

bool Replica::MayPropose(const Ticket& ticket) {
  if (locks_.empty()) return true;
  const GroupLocks::Taken taken = locks_.Pass(ticket, world_.clock->Now());
  if (taken.answer == LockTable::Answer::kHeld) return true;
  if (taken.answer == LockTable::Answer::kFull) {
    AnswerCollector answers;
    answers.Fail(ticket, TooManyLocks(id_));
  } else {
    world_.host->OnLockWait();
  }
  return false;
}

void Replica::OnWritten(const Ticket& ticket) {
  if (!locks_.empty()) Free(locks_.Done(ticket));
}

// What comes of one transaction commits all of it: nothing else says that it has ended.
std::vector<Ticket> Replica::OnWriteApplied(const Ticket& ticket) {
  if (locks_.empty()) return {};
  GroupLocks::Freed freed = locks_.Done(ticket);
  kv::TxnId txn;
  const auto& command = std::get<WriteCall>(ticket.request().call).command;
  if (kv::PeekOnePhase(command.view(), txn)) freed.Add(locks_.Release(txn));
  std::vector<Ticket> reads;
  std::erase_if(freed.reads, [&](GroupLocks::Waited& read) {
    if (!LedSince(read.came) || !read.ticket.batch->Begin(read.ticket.slot)) return false;
    reads.push_back(std::move(read.ticket));
    return true;
  });
  Free(std::move(freed));
  return reads;
}

// What a majority has taken from this leader since then says that there was no other. Writes do not
// wait for commits that are under way, so that some may come behind this one.
bool Replica::LedSince(const raft::LogEnd& then) const {
  if (store_->applied() < then.index) return false;
  // In this order: the term that it is committed in is no later.
  return settled() && group_->committed() > then.index && group_->term() == then.term;
}

void Replica::LetNextBegin(Timestamp first, raft::Index index, const std::vector<Ticket>& tickets) {
  // Only what has a timestamp of the oracle's, which gives none twice, is known by it.
  if (locks_.empty() || in_force_.asynchronous() || world_.timestamps == nullptr) {
    proposed_.Clear();
    return;
  }
  proposed_.Drop(group_->applied());
  GroupLocks::Freed freed;
  for (std::size_t i = 0; i < tickets.size(); ++i) {
    const std::string_view command = std::get<WriteCall>(tickets[i].request().call).command.view();
    kv::TxnCommand commit;
    if (!IsCertain(command, commit)) {
      ForgetProposed(command);
      continue;
    }
    for (const kv::TxnWrite& write : std::get<kv::TxnPrepare>(commit.step).writes) {
      // Of a key that is not there nobody could say later what it was that he saw.
      if (write.deletes || write.ttl_ms != 0) {
        proposed_.Forget(write.key);
        continue;
      }
      proposed_.Note(write.key,
                     {.value = std::string(write.value), .version = first + i, .index = index});
    }
    freed.Add(locks_.BeginCommit(commit.txn));
  }
  {
    AnswerCollector answers;
    std::erase_if(freed.reads, [&](const GroupLocks::Waited& read) {
      return AnswerEarly(read.ticket, answers);
    });
  }
  Free(std::move(freed));
}

bool Replica::IsCertain(std::string_view command, kv::TxnCommand& commit) const {
  kv::TxnId txn;
  if (command.size() > kEarlyBytesMax || !kv::PeekOnePhase(command, txn)) return false;
  if (!kv::DecodeTxnCommand(command, commit).ok()) return false;
  const auto& prepare = std::get<kv::TxnPrepare>(commit.step);
  const Timestamp applied = store_->last_timestamp();
  return prepare.ranges.empty() &&
         std::ranges::all_of(prepare.checks,
                             [&](const kv::TxnCheck& check) {
                               return check.exact &&
                                      locks_.Holds(txn, {.start = std::string(check.key),
                                                         .strength = LockStrength::kShare}) &&
                                      proposed_.IsGood(check.key, check.version, applied);
                             }) &&
         std::ranges::all_of(prepare.writes, [&](const kv::TxnWrite& write) {
           return locks_.Holds(txn, {.start = std::string(write.key)}) &&
                  store_->locks().IsFree(write.key);
         });
}

void Replica::OnRefused(const Ticket& ticket, Timestamp at) {
  kv::TxnId txn;
  const auto& command = std::get<WriteCall>(ticket.request().call).command;
  if (locks_.empty() || !kv::PeekOnePhase(command.view(), txn)) return;
  std::lock_guard lock(mutex_);
  refused_.push_back(at);
}

void Replica::ForgetProposed(std::string_view command) {
  if (proposed_.empty()) return;
  if (command.size() > kEarlyBytesMax) return proposed_.Clear();
  for (const LockSpan& span : SpansOf(command).spans) {
    if (span.strength == LockStrength::kShare) continue;
    if (!span.end.empty()) return proposed_.Clear();
    proposed_.Forget(span.start);
  }
}

bool Replica::AnswerEarly(const Ticket& ticket, AnswerCollector& answers) {
  const auto* const gets = std::get_if<BatchGetCall>(&ticket.request().call);
  if (gets == nullptr || gets->keys.size() != 1 || !gets->lock->early) return false;
  const ProposedValues::Value* const found =
      proposed_.Find(kv::EncodeKey(gets->keyspace, gets->keys.front()), group_->applied());
  if (found == nullptr || gets->lock->patience == LockPatience::kSkipLocked) return false;
  if (!ticket.batch->Begin(ticket.slot)) return true;
  kv::GetResult result{.found = true, .proposed = true, .version = found->version};
  if (!gets->lock->keys_only) result.value = found->value;
  GatewayAnswer answer;
  answer.origin = Origin();
  answer.origin.timestamp = found->version;
  answer.result = std::vector<kv::GetResult>{std::move(result)};
  answers.Add(ticket, std::move(answer));
  return true;
}

void Replica::ServeLocked(const Ticket& ticket, AnswerCollector& answers) {
  const LockRequest& lock = *LockOf(ticket.request());
  std::optional<kv::Obstacle> obstacle;
  GatewayAnswer answer;
  bool again = false;
  if (const auto* gets = std::get_if<BatchGetCall>(&ticket.request().call)) {
    answer = GetLocked(*gets, obstacle);
  } else {
    answer = ScanLocked(ticket, obstacle, again, answers);
  }
  if (obstacle && lock.patience == LockPatience::kNoWait) {
    answers.Fail(ticket, kv::Locked(*obstacle));
  } else if (obstacle) {
    WaitFor(*obstacle, ticket);
  } else if (!again) {
    // After the read: what it has seen is no newer.
    answer.origin = Origin();
    if (const raft::Index seen = store_->applied(); seen > group_->committed()) {
      Hold(seen, ticket, std::move(answer));
    } else {
      answers.Add(ticket, std::move(answer));
    }
  }
}

GatewayAnswer Replica::GetLocked(const BatchGetCall& call, std::optional<kv::Obstacle>& obstacle) {
  GatewayAnswer answer;
  const std::vector<std::string_view> keys(call.keys.begin(), call.keys.end());
  auto results = store_->BatchGet(call.keyspace, keys,
                                  {.obstacle = &obstacle, .keys_only = call.lock->keys_only});
  if (!results.ok()) {
    answer.status = results.status();
    return answer;
  }
  for (std::size_t i = 0; i < keys.size(); ++i) {
    kv::GetResult& result = (*results)[i];
    if (call.lock->patience != LockPatience::kSkipLocked) continue;
    const LockSpan span = SpanOf(call.keyspace, call.keys[i], call.lock->strength);
    if (!locks_.Holds(call.lock->owner.txn, span)) result = {.skipped = true};
  }
  answer.result = *std::move(results);
  return answer;
}

// What the page speaks of is locked, and then read anew: others may have come between.
GatewayAnswer Replica::ScanLocked(const Ticket& ticket, std::optional<kv::Obstacle>& obstacle,
                                  bool& again, AnswerCollector& answers) {
  const auto& call = std::get<ScanCall>(ticket.request().call);
  const LockRequest& lock = *call.lock;
  const bool skips = lock.patience == LockPatience::kSkipLocked;
  kv::ScanRequest request = call.request;
  const std::size_t limit = kv::LimitOf(request);
  if (skips) {
    request.limit =
        static_cast<std::uint32_t>(std::min<std::size_t>(limit + kSkippedMax, kv::kScanRowsMax));
  }
  GatewayAnswer answer;
  const Timestamp as_of = store_->last_timestamp();
  StatusOr<kv::ScanPage> page = store_->Scan(request, &obstacle);
  if (obstacle) return answer;
  if (!page.ok()) {
    answer.status = page.status();
    return answer;
  }
  if (skips && kv::IsHashed(request.keyspace)) {
    std::erase_if(page->rows, [&](const kv::ScanRow& row) {
      return !locks_.IsFree(lock, SpanOf(request.keyspace, row.key, lock.strength));
    });
    kv::LimitPage(call.request, *page);
  } else if (skips) {
    again = !SkipLocked(ticket, limit, *page, answers);
  } else {
    const LockSpan span = SpanOf(request, *page, lock.strength);
    if (!locks_.Holds(lock.owner.txn, span)) {
      again = true;
      if (!ticket.batch->Return(ticket.slot)) return answer;
      if (AcquireFor(ticket, {span}, answers)) Submit({ticket});
      return answer;
    }
    page->locked.push_back({.start = span.start, .end = span.end, .as_of = as_of});
  }
  if (!again) answer.result = *std::move(page);
  return answer;
}

bool Replica::SkipLocked(const Ticket& ticket, std::size_t limit, kv::ScanPage& page,
                         AnswerCollector& answers) {
  const auto& call = std::get<ScanCall>(ticket.request().call);
  const LockRequest& lock = *call.lock;
  const auto holds = [&](const std::string& key) {
    return locks_.Holds(lock.owner.txn, SpanOf(call.request.keyspace, key, lock.strength));
  };
  std::size_t held = 0;
  bool more = false;
  for (std::size_t i = 0; i < page.rows.size() && held < limit; ++i) {
    const std::string& key = page.rows[i].key;
    const bool before = holds(key);
    if (!before &&
        !AcquireFor(ticket, {SpanOf(call.request.keyspace, key, lock.strength)}, answers)) {
      return false;
    }
    const bool now = before || holds(key);
    held += now ? 1 : 0;
    more |= now && !before;
  }
  if (more) {
    // They may have changed just before.
    if (ticket.batch->Return(ticket.slot)) Submit({ticket});
    return false;
  }
  std::vector<kv::ScanRow> rows;
  for (kv::ScanRow& row : page.rows) {
    if (rows.size() == limit) {
      page.more = true;
      page.resume_key = call.request.reverse ? rows.back().key : row.key;
      break;
    }
    if (holds(row.key)) rows.push_back(std::move(row));
  }
  page.rows = std::move(rows);
  return true;
}

void Replica::Unlock(kv::TxnId txn) { Free(locks_.Release(txn)); }

void Replica::Free(GroupLocks::Freed freed) {
  if (!freed.dropped.empty()) {
    AnswerCollector answers;
    for (const Ticket& ticket : freed.dropped) {
      answers.Fail(ticket, Error(Reason::kTxnAborted,
                                 "the transaction was rolled back while it waited for a lock"));
    }
  }
  for (GroupLocks::Waited& read : freed.reads) freed.go_on.push_back(std::move(read.ticket));
  std::vector<Ticket> go_on;
  for (Ticket& ticket : freed.go_on) {
    if (!ticket.batch->Answered(ticket.slot)) {
      go_on.push_back(std::move(ticket));
    } else if (ticket.is_write()) {
      Free(locks_.Done(ticket));
    }
  }
  if (!go_on.empty()) Submit(std::move(go_on));
}

void Replica::TendLocks(MonoTime now) {
  if (locks_.empty()) return;
  const kv::ShardRange range = store_->range();
  Free(locks_.Tidy(range.start, range.end));
  GroupLocks::Freed freed;
  {
    AnswerCollector answers;
    for (const GroupLocks::Late& late : locks_.TakeLate(now, freed)) {
      answers.Fail(late.ticket, LockedError(late.blocker.key, late.blocker.owner, late.waited));
    }
  }
  Free(std::move(freed));
}

std::vector<ReportedWait> Replica::TxnWaits(MonoTime now, Duration at_least,
                                            std::size_t count) const {
  std::vector<ReportedWait> waits = lock_waits_.Waits(count);
  if (!locks_.waits()) return waits;
  for (ReportedWait& wait : locks_.Waits(now, at_least, count - waits.size())) {
    waits.push_back(std::move(wait));
  }
  return waits;
}

bool Replica::RefuseWaits(kv::TxnId txn, const Status& status) {
  GroupLocks::Freed freed;
  std::vector<Ticket> refused = locks_.TakeWaiting(txn, freed);
  for (Ticket& ticket : lock_waits_.TakeOf(txn)) refused.push_back(std::move(ticket));
  {
    AnswerCollector answers;
    for (const Ticket& ticket : refused) answers.Fail(ticket, status);
  }
  Free(std::move(freed));
  return !refused.empty();
}

}  // namespace flotilla
