#include "shard/replica/read/read_evaluator.h"

#include <algorithm>
#include <string>
#include <utility>

#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "kv/mvcc/page_builder.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/types/limits.h"
#include "shard/request/answers.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// How many rows beyond its limit a skip-locked scan may examine.
constexpr std::uint32_t kSkippedMax = 1'000;

LockSpan KeyLockSpan(kv::KeyspaceId keyspace, const std::string& key, const LockRequest& lock) {
  return {.start = kv::EncodeKey(keyspace, key), .strength = lock.strength};
}

LockSpan SlotsLockSpan(const kv::ScanRequest& request, const LockRequest& lock) {
  return {.start = kv::SlotBound(request.keyspace, request.first_slot),
          .end = kv::SlotBound(request.keyspace, request.past_last_slot),
          .strength = lock.strength};
}

// The range that a page covers. It is not clipped to the group's range: the group held all of it
// when the page was read, but may have split since.
LockSpan PageLockSpan(const kv::ScanRequest& request, const kv::ScanPage& page,
                      const LockRequest& lock) {
  if (kv::IsHashed(request.keyspace)) return SlotsLockSpan(request, lock);
  const kv::PageSpan covered = kv::SpanOf(request, page);
  return {.start = kv::RangeStart(request.keyspace, covered.start),
          .end = kv::RangeEnd(request.keyspace, covered.end),
          .strength = lock.strength};
}

}  // namespace

void ReadEvaluator::Evaluate(const std::vector<Ticket>& reads, std::vector<Ticket>* not_in_memory) {
  AnswerCollector answers;
  for (const Blocked& blocked :
       ReadAnswers(store_, reads, Origin(), answers, {.not_in_memory = not_in_memory})) {
    concurrency_.WaitForIntent(blocked.obstacle, blocked.ticket);
  }
  for (const Ticket& read : reads) {
    switch (ExecutionPathOf(read.request())) {
      case ExecutionPath::kLockingGet:
        LockingGet(read, answers, not_in_memory);
        break;
      case ExecutionPath::kLockingScan:
        LockingScan(read, answers, not_in_memory);
        break;
      case ExecutionPath::kTxnRecord:
        TxnRecord(read, answers);
        break;
      case ExecutionPath::kRead:   // ReadAnswers() has evaluated it.
      case ExecutionPath::kWrite:  // These never come here.
      case ExecutionPath::kTail:
      case ExecutionPath::kUnlock:
        break;
    }
  }
}

void ReadEvaluator::Respond(const Ticket& read, GatewayAnswer answer, AnswerCollector& answers) {
  async_.AnswerOnceCommitted(store_.applied(), read, std::move(answer), answers);
}

void ReadEvaluator::OnIntent(const Ticket& locking_read, const kv::Obstacle& obstacle,
                             AnswerCollector& answers) {
  if (LockOf(locking_read.request())->patience == LockPatience::kNoWait) {
    answers.Fail(locking_read, kv::Locked(obstacle));
  } else {
    concurrency_.WaitForIntent(obstacle, locking_read);
  }
}

void ReadEvaluator::TxnRecord(const Ticket& read, AnswerCollector& answers) {
  const auto& call = std::get<TxnRecordCall>(read.request().call);
  GatewayAnswer answer;
  answer.origin = Origin();
  auto record = store_.Record(call.anchor, call.txn);
  answer.status = record.status();
  if (record.ok()) answer.result = TxnRecordResult{.record = *std::move(record)};
  Respond(read, std::move(answer), answers);
}

void ReadEvaluator::LockingGet(const Ticket& read, AnswerCollector& answers,
                               std::vector<Ticket>* not_in_memory) {
  const auto& call = std::get<BatchGetCall>(read.request().call);
  const LockRequest& lock = *call.lock;
  const std::vector<std::string_view> keys(call.keys.begin(), call.keys.end());
  std::optional<kv::Obstacle> obstacle;
  auto results = [&] {
    const kv::MemoryOnlyReads scope(not_in_memory != nullptr);
    return store_.BatchGet(call.keyspace, keys,
                           {.obstacle = &obstacle, .keys_only = lock.keys_only});
  }();
  if (results.status() == kv::NotInMemory()) return not_in_memory->push_back(read);
  if (obstacle) return OnIntent(read, *obstacle, answers);
  GatewayAnswer answer;
  answer.status = results.status();
  if (results.ok()) {
    for (std::size_t i = 0; i < keys.size() && lock.patience == LockPatience::kSkipLocked; ++i) {
      const LockSpan span = KeyLockSpan(call.keyspace, call.keys[i], lock);
      if (!concurrency_.locks().Holds(lock.owner.txn, span)) (*results)[i] = {.skipped = true};
    }
    answer.result = *std::move(results);
  }
  answer.origin = Origin();  // Taken after the read, so that nothing it saw is newer.
  Respond(read, std::move(answer), answers);
}

void ReadEvaluator::LockingScan(const Ticket& read, AnswerCollector& answers,
                                std::vector<Ticket>* not_in_memory) {
  const auto& call = std::get<ScanCall>(read.request().call);
  const LockRequest& lock = *call.lock;
  const bool skips = lock.patience == LockPatience::kSkipLocked;
  kv::ScanRequest request = call.request;
  const std::size_t limit = kv::LimitOf(request);
  if (skips) {
    request.limit =
        static_cast<std::uint32_t>(std::min<std::size_t>(limit + kSkippedMax, kv::kScanRowsMax));
  } else if (kv::IsHashed(request.keyspace)) {
    // The commit validates all locked slots, so an intent beyond the page would make it fail too.
    // No new ones appear once the lock is held.
    const LockSpan span = SlotsLockSpan(request, lock);
    const auto intent = concurrency_.locks().Holds(lock.owner.txn, span)
                            ? store_.locks().IntentIn(span.start, span.end, Timestamp())
                            : std::nullopt;
    if (intent) return OnIntent(read, *intent, answers);
  }
  const Timestamp as_of = store_.last_timestamp();
  std::optional<kv::Obstacle> obstacle;
  StatusOr<kv::ScanPage> page = [&] {
    const kv::MemoryOnlyReads scope(not_in_memory != nullptr);
    return store_.Scan(request, &obstacle);
  }();
  if (page.status() == kv::NotInMemory()) return not_in_memory->push_back(read);
  if (obstacle) return OnIntent(read, *obstacle, answers);
  GatewayAnswer answer;
  if (!page.ok()) {
    answer.status = page.status();
  } else if (skips && kv::IsHashed(request.keyspace)) {
    std::erase_if(page->rows, [&](const kv::ScanRow& row) {
      return !concurrency_.locks().IsFree(lock, KeyLockSpan(request.keyspace, row.key, lock));
    });
    kv::LimitPage(call.request, *page);
  } else if (skips) {
    if (!LockFreeRows(read, limit, *page, answers)) return;
  } else {
    const LockSpan span = PageLockSpan(request, *page, lock);
    if (!concurrency_.locks().Holds(lock.owner.txn, span)) {
      // Lock the range and read it again, because a write may come between.
      if (!read.batch->Return(read.slot)) return;
      if (concurrency_.Acquire(read, {span}, answers)) inbox_.Submit({read});
      return;
    }
    page->locked.push_back({.start = span.start, .end = span.end, .as_of = as_of});
  }
  if (page.ok()) answer.result = *std::move(page);
  answer.origin = Origin();  // Taken after the read, so that nothing it saw is newer.
  Respond(read, std::move(answer), answers);
}

bool ReadEvaluator::LockFreeRows(const Ticket& read, std::size_t limit, kv::ScanPage& page,
                                 AnswerCollector& answers) {
  const auto& call = std::get<ScanCall>(read.request().call);
  const auto span_of = [&](const std::string& key) {
    return KeyLockSpan(call.request.keyspace, key, *call.lock);
  };
  const auto holds = [&](const std::string& key) {
    return concurrency_.locks().Holds(call.lock->owner.txn, span_of(key));
  };
  std::size_t held = 0;
  bool acquired = false;
  for (std::size_t i = 0; i < page.rows.size() && held < limit; ++i) {
    const std::string& key = page.rows[i].key;
    const bool before = holds(key);
    if (!before && !concurrency_.Acquire(read, {span_of(key)}, answers)) return false;
    const bool now = before || holds(key);
    held += now ? 1 : 0;
    acquired |= now && !before;
  }
  if (acquired) {
    // The rows may have changed just before they were locked.
    if (read.batch->Return(read.slot)) inbox_.Submit({read});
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

}  // namespace flotilla
