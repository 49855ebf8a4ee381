// What a transaction locks on its way: see shard/locking.
//
// Every key that was locked must have the version with which it was found when the transaction
// commits, and every range be unchanged since: a lock that was lost is noticed there.

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/types/limits.h"
#include "shard/api/one_answer.h"
#include "shard/txn/transaction.h"

namespace flotilla {
namespace {

// For locks to be let go; after that they go by themselves.
constexpr Duration kLetGoWithin = std::chrono::seconds(1);

Status Overtaken() {
  return Error(Reason::kTxnConflict,
               "a key that the transaction locked was modified after the transaction's first read: "
               "retry the transaction, and lock keys before reading");
}

// As they were found when they were read again, one result for each.
std::vector<kv::ScanRow> RowsThatWereGot(std::vector<kv::ScanRow> rows,
                                         std::vector<kv::GetResult> got) {
  std::vector<kv::ScanRow> found;
  for (std::size_t i = 0; i < rows.size(); ++i) {
    if (!got[i].found) continue;
    found.push_back({.key = std::move(rows[i].key),
                     .value = std::move(got[i].value),
                     .version = got[i].version,
                     .expires_at_ms = got[i].expires_at_ms,
                     .metadata = got[i].metadata});
  }
  return found;
}

}  // namespace

LockOwner TransactionImpl::Owner() const {
  return {.txn = id_,
          .coordinator = world_->client->self(),
          .since = options_.first_try ? options_.first_try : id_};
}

LockRequest TransactionImpl::RequestOf(const TxnLock& lock) const {
  return {.owner = Owner(),
          .strength = lock.strength,
          .patience = lock.patience,
          .within = lock.within == Duration(0) ? options_.lock_timeout : lock.within,
          // Where reads are as of one time, every commit looks at what was locked.
          .early = options_.early_reads && ReadsAtStart()};
}

void TransactionImpl::NoteLocked(const std::string& start, const std::string& end) {
  const std::shared_ptr<const DirectoryImage> image = world_->client->image();
  if (end.empty()) {
    const ShardDescriptor* shard = image->Locate(start);
    if (shard != nullptr) locked_.emplace(shard->group, start);
    return;
  }
  for (const ShardDescriptor* shard : image->Overlapping(start, end)) {
    locked_.emplace(shard->group, std::max(start, shard->start));
  }
}

bool TransactionImpl::has_locks() const {
  std::lock_guard lock(mutex_);
  return !locked_.empty();
}

Status TransactionImpl::CheckMayLock() const {
  RETURN_IF_ERROR(CheckWritable());
  return world_->stopping->load() ? TxnStoppingError() : absl::OkStatus();
}

Status TransactionImpl::BeginLocking(kv::KeyspaceId keyspace,
                                     const std::vector<std::string>& keys) {
  std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(CheckMayLock());
  for (const std::string& key : keys) NoteLocked(kv::EncodeKey(keyspace, key), {});
  ++reads_open_;
  return absl::OkStatus();
}

// Whatever comes of it, some of what it looks at may be locked then.
Status TransactionImpl::BeginLocking(const kv::ScanRequest& request) {
  std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(CheckMayLock());
  ++reads_open_;
  if (kv::IsHashed(request.keyspace)) {
    NoteLocked(kv::KeyspaceStart(request.keyspace), kv::KeyspaceEnd(request.keyspace));
    return absl::OkStatus();
  }
  // One shard serves it: that in which it begins.
  const std::shared_ptr<const DirectoryImage> image = world_->client->image();
  const std::string start = kv::RangeStart(request.keyspace, request.start);
  const ShardDescriptor* const shard =
      request.reverse ? image->LocateBelow(kv::RangeEnd(request.keyspace, request.end))
                      : image->Locate(start);
  if (shard != nullptr) locked_.emplace(shard->group, std::max(start, shard->start));
  return absl::OkStatus();
}

Status TransactionImpl::EndLocking(const GatewayAnswer& answer,
                                   const std::function<Status()>& note) {
  Locked locked;
  Status status = answer.status;
  {
    std::lock_guard lock(mutex_);
    --reads_open_;
    if (status.ok()) status = CheckOpen();
    if (status.ok()) status = note();
    if (status.ok()) {
      NoteHome(answer.origin);
      found_locked_ = true;
      return status;
    }
    failed_to_lock_ = true;
    const Reason reason = ReasonOf(status);
    const bool over = reason == Reason::kDeadlock || reason == Reason::kTxnConflict ||
                      reason == Reason::kTxnAborted;
    if (over && phase_ == TxnPhase::kOpen) locked = End(status);
    if (phase_ == TxnPhase::kEnded && locked.empty()) locked = std::exchange(locked_, {});
  }
  LetGo(locked);
  return status;
}

Status TransactionImpl::MoveReads(Timestamp seen_by, Timestamp newest) {
  if (options_.isolation < kv::Isolation::kRepeatableRead) return absl::OkStatus();
  if (!reads_at_used_) {
    reads_at_ = std::max({reads_at_, seen_by, newest});
    return absl::OkStatus();
  }
  return newest > reads_at_ ? Overtaken() : absl::OkStatus();
}

Status TransactionImpl::NoteGot(kv::KeyspaceId keyspace, const std::vector<std::string>& keys,
                                const Got& got, LockStrength strength, Timestamp seen_by) {
  Timestamp newest;
  for (std::size_t i = 0; i < keys.size(); ++i) {
    if (got[i].skipped) continue;
    newest = std::max(newest, got[i].version);
    found_proposed_ |= got[i].proposed;
    std::string key = kv::EncodeKey(keyspace, keys[i]);
    if (strength == LockStrength::kUpdate) locked_keys_.insert(key);
    if (Planted(Plant::kLocksTrusted)) continue;
    // Nothing tells since when a key is not there: perhaps not when the others were read.
    const bool gone = reads_at_used_ && !got[i].version;
    RETURN_IF_ERROR(gone ? reads_.AddKey(std::move(key), reads_at_)
                         : reads_.AddLocked(std::move(key), got[i].version));
  }
  return MoveReads(seen_by, newest);
}

Status TransactionImpl::NotePage(const kv::ScanRequest& request, const TxnLock& lock,
                                 const kv::ScanPage& page, Timestamp seen_by) {
  // A row that was gone when it was locked is not in the page.
  if (kv::IsHashed(request.keyspace) && lock.patience == LockPatience::kSkipLocked) {
    failed_to_lock_ = true;
  }
  Timestamp newest;
  for (const kv::ScanRow& row : page.rows) {
    newest = std::max(newest, row.version);
    if (lock.patience != LockPatience::kSkipLocked) continue;
    std::string key = kv::EncodeKey(request.keyspace, row.key);
    NoteLocked(key, {});
    RETURN_IF_ERROR(reads_.AddLocked(std::move(key), row.version));
  }
  for (const kv::LockedRange& range : page.locked) {
    NoteLocked(range.start, range.end);
    if (Planted(Plant::kLocksTrusted)) continue;
    // Likewise of what is not there.
    const Timestamp as_of = reads_at_used_ ? std::min(range.as_of, reads_at_) : range.as_of;
    RETURN_IF_ERROR(reads_.AddRange(range.start, range.end, as_of));
  }
  return MoveReads(seen_by, newest);
}

void TransactionImpl::GetLocked(kv::KeyspaceId keyspace, std::vector<std::string> keys,
                                const TxnLock& lock, MonoTime deadline, GetDone done) {
  const Status begun = BeginLocking(keyspace, keys);
  if (!begun.ok() || keys.empty()) {
    if (begun.ok()) EndRead();
    done(begun.ok() ? StatusOr<Got>(Got()) : begun);
    return;
  }
  BatchGetCall call{.keyspace = keyspace, .keys = keys, .lock = RequestOf(lock)};
  call.lock->keys_only = lock.keys_only;
  Read(std::move(call), deadline,
       [self = shared_from_this(), keyspace, keys = std::move(keys), strength = lock.strength,
        done = std::move(done)](GatewayAnswer answer) mutable {
         Got* const got = std::get_if<Got>(&answer.result);
         Status status = self->EndLocking(answer, [&] {
           Status noted = self->NoteGot(keyspace, keys, *got, strength, answer.origin.timestamp);
           std::size_t own_bytes = 0;
           for (std::size_t i = 0; noted.ok() && i < keys.size(); ++i) {
             if ((*got)[i].skipped) continue;
             auto own = self->writes_.Find(keyspace, keys[i]);
             if (!own) continue;
             own_bytes += own->value.size();
             if (own_bytes > kv::kBatchBytesMax) noted = kv::ValuesTooLarge(keys.size());
             (*got)[i] = *std::move(own);
           }
           return noted;
         });
         if (status.ok()) {
           done(std::move(*got));
         } else {
           done(std::move(status));
         }
       });
}

struct TransactionImpl::LockedScan {
  kv::ScanRequest request;
  TxnLock lock;
  MonoTime deadline;
  ScanDone done;
};

void TransactionImpl::ScanLocked(kv::ScanRequest request, const TxnLock& lock, MonoTime deadline,
                                 ScanDone done) {
  const Status begun = BeginLocking(request);
  if (!begun.ok()) {
    done(begun);
    return;
  }
  const auto scan = std::make_shared<LockedScan>(request, lock, deadline, std::move(done));
  if (kv::IsHashed(request.keyspace) && lock.patience == LockPatience::kSkipLocked) {
    return FindFreeRows(scan, std::move(request));
  }
  Read(ScanCall{.request = std::move(request), .lock = RequestOf(lock)}, deadline,
       [self = shared_from_this(), scan](GatewayAnswer answer) {
         self->EndScan(*scan, std::move(answer));
       });
}

void TransactionImpl::FindFreeRows(const std::shared_ptr<LockedScan>& scan, kv::ScanRequest rest) {
  Read(ScanCall{.request = std::move(rest), .lock = RequestOf(scan->lock)}, scan->deadline,
       [self = shared_from_this(), scan](GatewayAnswer answer) {
         auto* const page = std::get_if<kv::ScanPage>(&answer.result);
         if (!answer.status.ok() || page->rows.empty() || self->ended()) {
           return self->EndScan(*scan, std::move(answer));
         }
         self->LockRows(scan, std::move(*page));
       });
}

void TransactionImpl::LockRows(const std::shared_ptr<LockedScan>& scan, kv::ScanPage free) {
  BatchGetCall call{.keyspace = scan->request.keyspace, .keys = {}, .lock = RequestOf(scan->lock)};
  call.lock->keys_only = scan->request.keys_only;
  for (const kv::ScanRow& row : free.rows) call.keys.push_back(row.key);
  Read(std::move(call), scan->deadline,
       [self = shared_from_this(), scan, page = std::move(free)](GatewayAnswer answer) mutable {
         if (!answer.status.ok()) return self->EndScan(*scan, std::move(answer));
         page.rows = RowsThatWereGot(std::move(page.rows), std::get<Got>(std::move(answer.result)));
         if (page.rows.empty() && page.more) {  // others were quicker
           kv::ScanRequest rest = scan->request;
           (rest.reverse ? rest.end : rest.start) = std::move(page.resume_key);
           return self->FindFreeRows(scan, std::move(rest));
         }
         kv::LimitPage(scan->request, page);  // values may have grown
         answer.result = std::move(page);
         self->EndScan(*scan, std::move(answer));
       });
}

void TransactionImpl::EndScan(LockedScan& scan, GatewayAnswer answer) {
  auto* const page = std::get_if<kv::ScanPage>(&answer.result);
  Status status = EndLocking(answer, [&] {
    Status noted = NotePage(scan.request, scan.lock, *page, answer.origin.timestamp);
    if (noted.ok()) writes_.Overlay(scan.request, *page);
    return noted;
  });
  if (status.ok()) {
    scan.done(std::move(*page));
  } else {
    scan.done(std::move(status));
  }
}

struct TransactionImpl::LockedWrite {
  std::vector<TxnMutation> mutations;
  std::map<kv::KeyspaceId, std::vector<std::string>> keys;  // that are not locked yet
  MonoTime deadline;
  UniqueFunction<void(Status)> done;
};

void TransactionImpl::Write(std::vector<TxnMutation> mutations, MonoTime deadline,
                            UniqueFunction<void(Status)> done) {
  if (options_.locking == Locking::kOptimistic) {
    done(Add(std::move(mutations)));
    return;
  }
  auto write = std::make_shared<LockedWrite>();
  {
    // Others wait for a key that is asked for a lot: its holder takes no second way to it.
    std::lock_guard lock(mutex_);
    for (const TxnMutation& one : mutations) {
      if (locked_keys_.contains(kv::EncodeKey(one.keyspace, one.key))) continue;
      write->keys[one.keyspace].push_back(one.key);
    }
  }
  write->mutations = std::move(mutations);
  write->deadline = deadline;
  write->done = std::move(done);
  LockToWrite(std::move(write));
}

void TransactionImpl::LockToWrite(std::shared_ptr<LockedWrite> write) {
  if (write->keys.empty()) {
    write->done(Add(std::move(write->mutations)));
    return;
  }
  auto next = write->keys.extract(write->keys.begin());
  const MonoTime deadline = write->deadline;
  GetLocked(next.key(), std::move(next.mapped()), {.keys_only = true}, deadline,
            [self = shared_from_this(), write = std::move(write)](const StatusOr<Got>& got) {
              if (got.ok()) {
                self->LockToWrite(write);
              } else {
                write->done(got.status());
              }
            });
}

void TransactionImpl::LetGo(const Locked& locked) {
  if (locked.empty()) return;
  {
    // A node that is destroyed with its tasks rolls back their transactions after `world_` is gone.
    const std::lock_guard lock(open_->mutex);
    if (open_->closed) return;
  }
  std::vector<GatewayRequest> requests;
  for (const auto& [group, key] : locked) {
    GatewayRequest& request = requests.emplace_back();
    request.deadline = world_->client->Now() + kLetGoWithin;
    request.call = UnlockCall{.key = key, .txn = id_};
  }
  class Nobody final : public AnswerSink {
   public:
    void OnAnswers(std::vector<GatewayAnswer>) override {}
  };
  world_->client->gateway()->Submit(std::move(requests), std::make_shared<Nobody>());
}

}  // namespace flotilla
