#include "shard/txn/transaction.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/types/limits.h"
#include "shard/api/one_answer.h"
#include "shard/api/txn_meter.h"
#include "shard/txn/commit_guards.h"

namespace flotilla {
TransactionImpl::TransactionImpl(const World* world, std::shared_ptr<Open> open,
                                 const TxnOptions& options, Timestamp start)
    : world_(world),
      open_(std::move(open)),
      options_(options),
      id_(start.value()),
      start_(options.read_timestamp ? options.read_timestamp : start),
      begun_(world->client->Now()),
      reads_at_(start_) {}

TransactionImpl::~TransactionImpl() {
  {
    std::lock_guard lock(open_->mutex);
    open_->by_id.erase(id_);
  }
  LetGo(locked_);
}

Status TransactionImpl::CheckOpen() const {
  if (phase_ == TxnPhase::kOpen) return absl::OkStatus();
  if (!why_ended_.ok()) return why_ended_;
  return Error(Reason::kBadRequest, "the transaction has ended, or is being committed");
}

Status TransactionImpl::CheckWritable() const {
  RETURN_IF_ERROR(CheckOpen());
  if (!options_.read_only) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               "the transaction is read-only: begin a read-write transaction instead");
}

// ---- reads ------------------------------------------------------------------------------------

void TransactionImpl::BeginRead(MonoTime deadline, UniqueFunction<void(StatusOr<Timestamp>)> then) {
  Status open;
  Timestamp as_of;
  {
    std::lock_guard lock(mutex_);
    open = CheckOpen();
    if (open.ok()) ++reads_open_;
    if (options_.isolation >= kv::Isolation::kRepeatableRead) reads_at_used_ = true;
    as_of = reads_at_;
  }
  if (!open.ok()) {
    then(open);
    return;
  }
  if (ReadsAt() == kv::Consistency::kProvisional) {
    then(Timestamp());
    return;
  }
  if (ReadsAtStart()) {
    then(as_of);
    return;
  }
  world_->client->TakeTimestamp(deadline, [self = shared_from_this(), then = std::move(then)](
                                              const StatusOr<Timestamp>& taken) mutable {
    if (!taken.ok()) self->EndRead();
    then(taken);
  });
}

void TransactionImpl::EndRead() {
  std::lock_guard lock(mutex_);
  --reads_open_;
}

void TransactionImpl::EndRead(const GatewayAnswer& answer) {
  std::lock_guard lock(mutex_);
  --reads_open_;
  if (answer.status.ok()) NoteHome(answer.origin);
}

void TransactionImpl::NoteHome(const AnswerOrigin& origin) {
  if (home_.group) return;
  home_ = HomeOf(origin);
}

TxnHome TransactionImpl::home() const {
  std::lock_guard lock(mutex_);
  return home_;
}

void TransactionImpl::Read(GatewayCall call, MonoTime deadline,
                           UniqueFunction<void(GatewayAnswer)> done) {
  std::vector<GatewayRequest> requests(1);
  requests[0].deadline = std::min(deadline, expires());
  requests[0].call = std::move(call);
  auto sink = std::make_shared<OneAnswer>(std::move(done));
  if (options_.meter != nullptr)
    return options_.meter->Submit(std::move(requests), std::move(sink));
  world_->client->gateway()->Submit(std::move(requests), std::move(sink));
}

void TransactionImpl::Get(kv::KeyspaceId keyspace, std::vector<std::string> keys,
                          std::optional<TxnLock> lock, MonoTime deadline, GetDone done) {
  if (!lock && LocksReads()) lock = TxnLock{.strength = LockStrength::kShare};
  if (lock) {
    GetLocked(keyspace, std::move(keys), *lock, deadline, std::move(done));
    return;
  }
  Got results(keys.size());
  std::vector<std::string> others;
  std::vector<std::size_t> places;
  std::size_t own_bytes = 0;  // of values; a key may be named often
  {
    std::lock_guard guard(mutex_);
    for (std::size_t i = 0; i < keys.size() && own_bytes <= kv::kBatchBytesMax; ++i) {
      if (auto own = writes_.Find(keyspace, keys[i])) {
        own_bytes += own->value.size();
        results[i] = *std::move(own);
      } else {
        others.push_back(std::move(keys[i]));
        places.push_back(i);
      }
    }
  }
  if (own_bytes > kv::kBatchBytesMax) {
    done(kv::ValuesTooLarge(keys.size()));
    return;
  }
  BeginRead(deadline, [self = shared_from_this(), keyspace, others = std::move(others),
                       places = std::move(places), results = std::move(results), deadline,
                       done = std::move(done)](const StatusOr<Timestamp>& as_of) mutable {
    if (!as_of.ok()) {
      done(as_of.status());
      return;
    }
    Status noted = self->NoteKeys(keyspace, others);
    if (!noted.ok() || others.empty()) {
      self->EndRead();
      if (noted.ok()) {
        done(std::move(results));
      } else {
        done(std::move(noted));
      }
      return;
    }
    GatewayCall call;
    if (others.size() == 1) {
      call = GetCall{.keyspace = keyspace,
                     .consistency = self->ReadsAt(),
                     .key = std::move(others.front()),
                     .as_of = *as_of,
                     .reader = self->Reader()};
    } else {
      call = BatchGetCall{.keyspace = keyspace,
                          .consistency = self->ReadsAt(),
                          .keys = std::move(others),
                          .as_of = *as_of,
                          .reader = self->Reader()};
    }
    TransactionImpl* const txn = self.get();
    txn->Read(std::move(call), deadline,
              [self = std::move(self), places = std::move(places), results = std::move(results),
               done = std::move(done)](GatewayAnswer answer) mutable {
                self->EndRead(answer);
                if (!answer.status.ok()) {
                  done(self->NoteFailure(std::move(answer.status)));
                  return;
                }
                if (auto* one = std::get_if<kv::GetResult>(&answer.result)) {
                  results[places.front()] = std::move(*one);
                } else {
                  auto& found = std::get<Got>(answer.result);
                  for (std::size_t i = 0; i < places.size(); ++i) {
                    results[places[i]] = std::move(found[i]);
                  }
                }
                done(std::move(results));
              });
  });
}

void TransactionImpl::Scan(kv::ScanRequest request, std::optional<TxnLock> lock, MonoTime deadline,
                           ScanDone done) {
  if (!lock && LocksReads()) lock = TxnLock{.strength = LockStrength::kShare};
  if (lock) {
    // The commit checks the range only from the time of the lock, so it must be read at that time.
    request.as_of = {};
    ScanLocked(std::move(request), *lock, deadline, std::move(done));
    return;
  }
  BeginRead(deadline, [self = shared_from_this(), request = std::move(request), deadline,
                       done = std::move(done)](const StatusOr<Timestamp>& as_of) mutable {
    if (!as_of.ok()) {
      done(as_of.status());
      return;
    }
    request.as_of = *as_of;
    // Giving way to others is not to make it run out of time.
    if (self->world_->client->Now() > self->begun_ + self->options_.timeout / 2) {
      request.paced = false;
    }
    ScanCall call{.consistency = self->ReadsAt(), .request = request, .reader = self->Reader()};
    TransactionImpl* const txn = self.get();
    txn->Read(std::move(call), deadline,
              [self = std::move(self), request = std::move(request),
               done = std::move(done)](GatewayAnswer answer) mutable {
                Status status = self->NoteFailure(answer.status);
                kv::ScanPage page;
                if (status.ok()) {
                  page = std::get<kv::ScanPage>(std::move(answer.result));
                  status = self->NoteScan(request, page);
                }
                if (status.ok()) {
                  std::lock_guard guard(self->mutex_);
                  self->writes_.Overlay(request, page);
                }
                self->EndRead(answer);
                if (status.ok()) {
                  done(std::move(page));
                } else {
                  done(std::move(status));
                }
              });
  });
}

Status TransactionImpl::NoteKeys(kv::KeyspaceId keyspace, const std::vector<std::string>& keys) {
  if (!Tracks()) return absl::OkStatus();
  std::lock_guard lock(mutex_);
  for (const std::string& key : keys) {
    RETURN_IF_ERROR(reads_.AddKey(kv::EncodeKey(keyspace, key), reads_at_));
  }
  return absl::OkStatus();
}

Status TransactionImpl::NoteScan(const kv::ScanRequest& request, const kv::ScanPage& page) {
  if (!Tracks() || Planted(Plant::kScansUnchecked)) return absl::OkStatus();
  std::lock_guard lock(mutex_);
  const kv::PageSpan span = kv::SpanOf(request, page);
  // Of a hashed keyspace every slot has a part of the range.
  if (kv::IsHashed(request.keyspace)) {
    return reads_.AddRange(kv::KeyspaceStart(request.keyspace),
                           {.end = kv::KeyspaceEnd(request.keyspace),
                            .as_of = reads_at_,
                            .user_start = span.start,
                            .user_end = span.end});
  }
  return reads_.AddRange(kv::RangeStart(request.keyspace, span.start),
                         kv::RangeEnd(request.keyspace, span.end), reads_at_);
}

// ---- writes -----------------------------------------------------------------------------------

Status TransactionImpl::Add(std::vector<TxnMutation> mutations) {
  {
    std::lock_guard lock(mutex_);
    RETURN_IF_ERROR(CheckWritable());
    RETURN_IF_ERROR(writes_.Add(std::move(mutations)));
    if (options_.meter == nullptr || options_.meter->HoldWrites(writes_.bytes())) return {};
  }
  // It cannot wait, because the others may be waiting for its locks.
  Status full = Error(Reason::kTxnAborted,
                      "other large transactions hold the node's memory for uncommitted writes: "
                      "retry the transaction");
  Abort(full);
  return full;
}

Status TransactionImpl::DeleteRanges(std::vector<TxnRangeDeletion> ranges) {
  std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(CheckWritable());
  std::ranges::move(ranges, std::back_inserter(deletions_));
  return absl::OkStatus();
}

Status TransactionImpl::SetSavepoint(const std::string& name) {
  std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(CheckOpen());
  return writes_.SetSavepoint(name);
}

Status TransactionImpl::RollBackTo(const std::string& name) {
  std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(CheckOpen());
  return writes_.RollBackTo(name);
}

// ---- the end ----------------------------------------------------------------------------------

CommitRequest TransactionImpl::TakeRequest(WriteBuffer::Writes writes, std::size_t bytes) {
  phase_ = TxnPhase::kCommitting;
  keys_committing_ = writes.size();
  keys_checked_ = reads_.size();
  CommitRequest request;
  request.txn = id_;
  request.isolation = options_.isolation;
  request.no_wait = options_.footprint != nullptr;
  request.reads_at = reads_at_;
  request.holds_locks = found_locked_;
  request.writes = std::move(writes);
  request.deletions = std::move(deletions_);
  request.reads = std::move(reads_);
  SetCommitDeadline(request, bytes, begun_, world_->client->Now());
  return request;
}

StatusOr<CommitRequest> TransactionImpl::BeginCommit(WriteBuffer::Writes writes,
                                                     std::size_t bytes) {
  std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(CheckOpen());
  return TakeRequest(std::move(writes), bytes);
}

void TransactionImpl::EndCommit(const Status& status, const AnswerOrigin& origin) {
  Locked locked;
  {
    std::lock_guard lock(mutex_);
    if (options_.meter != nullptr) options_.meter->HoldWrites(0);
    NoteHome(origin);
    phase_ = TxnPhase::kEnded;
    why_ended_ = status;
    locked = std::exchange(locked_, {});
    // Its locks go in each group with what it has prepared there.
    if (status.ok() && !failed_to_lock_) locked.clear();
  }
  LetGo(locked);
}

void TransactionImpl::Commit(MonoTime deadline, UniqueFunction<void(StatusOr<Timestamp>)> done) {
  CommitRequest request;
  StatusOr<Timestamp> at_once = start_;
  bool commits = false;
  Locked locked;
  {
    std::lock_guard lock(mutex_);
    const Status open = CheckOpen();
    if (!open.ok()) {
      at_once = open;
    } else if (reads_open_ > 0) {
      at_once = Error(Reason::kBadRequest, "a read of the transaction is still in flight");
    } else if (writes_.empty() && deletions_.empty() &&
               !(ReadsAtStart() && found_locked_ && !reads_.empty())) {
      // Reads as of one timestamp need nothing more.
      at_once = reads_at_;
      phase_ = TxnPhase::kEnded;
      locked = std::exchange(locked_, {});
    } else {
      commits = true;
      const std::size_t bytes = writes_.bytes();
      request = TakeRequest(writes_.TakeWrites(), bytes);
    }
  }
  if (!commits) {
    LetGo(locked);
    done(std::move(at_once));
    return;
  }
  auto shared = std::make_shared<UniqueFunction<void(StatusOr<Timestamp>)>>(std::move(done));
  const bool begun = world_->spawn([self = shared_from_this(), request = std::move(request),
                                    deadline, shared](Coordinator& coordinator) mutable {
    return Commit(std::move(self), &coordinator, std::move(request), deadline, std::move(*shared));
  });
  if (begun) return;
  const Status stopping = TxnStoppingError();
  {
    std::lock_guard lock(mutex_);
    locked = End(stopping);
  }
  LetGo(locked);
  (*shared)(stopping);
}

Task<> TransactionImpl::Commit(std::shared_ptr<TransactionImpl> self, Coordinator* coordinator,
                               CommitRequest request, MonoTime deadline,
                               UniqueFunction<void(StatusOr<Timestamp>)> done) {
  AnswerOrigin origin;
  Status guarded;
  if (CommitGuards::AreNeeded(self->options_.fence, request)) {
    guarded = co_await self->AddGuards(&request, deadline);
  }
  StatusOr<Timestamp> end = guarded.ok() ? StatusOr<Timestamp>(Timestamp()) : guarded;
  if (end.ok()) end = co_await coordinator->Commit(std::move(request), deadline, &origin);
  self->EndCommit(end.status(), origin);
  done(std::move(end));
}

Task<Status> TransactionImpl::AddGuards(CommitRequest* request, MonoTime deadline) const {
  const StatusOr<Timestamp> now = co_await world_->client->FreshTimestamp(deadline);
  if (!now.ok()) co_return now.status();
  CommitGuards guards(world_->calls, request, *now, deadline, Reader());
  Status added = co_await guards.Add(options_.fence);
  co_return added;
}

void TransactionImpl::RollBack() { Abort(absl::OkStatus()); }

// A commit without writes looks at all that was read.
void TransactionImpl::ConfirmAndRollBack(MonoTime deadline, UniqueFunction<void(Status)> done) {
  bool confirms = false;
  Status ended;
  {
    std::lock_guard lock(mutex_);
    if (found_proposed_) ended = why_ended_;
    confirms = phase_ == TxnPhase::kOpen && found_proposed_ && !Planted(Plant::kEarlyUnconfirmed);
    if (confirms) {
      writes_ = WriteBuffer();
      deletions_.clear();
    }
  }
  if (!confirms) {
    RollBack();
    done(std::move(ended));
    return;
  }
  Commit(deadline, [self = shared_from_this(),
                    done = std::move(done)](const StatusOr<Timestamp>& end) mutable {
    self->RollBack();  // it may not even have begun to commit
    if (ReasonOf(end.status()) != Reason::kOutcomeUnknown) return done(end.status());
    done(Error(Reason::kTxnAborted,
               "could not determine whether the data that the transaction read was committed: "
               "retry the transaction"));
  });
}

TransactionImpl::Locked TransactionImpl::End(Status why) {
  if (options_.meter != nullptr) options_.meter->HoldWrites(0);
  phase_ = TxnPhase::kEnded;
  why_ended_ = std::move(why);
  writes_ = WriteBuffer();
  reads_ = ReadSet();
  return std::exchange(locked_, {});
}

bool TransactionImpl::Abort(const Status& why) {
  Locked locked;
  {
    std::lock_guard lock(mutex_);
    if (phase_ != TxnPhase::kOpen) return false;
    locked = End(why);
  }
  LetGo(locked);
  return true;
}

std::optional<Timestamp> TransactionImpl::reads_at() const {
  std::lock_guard lock(mutex_);
  if (phase_ != TxnPhase::kOpen || !ReadsAtStart()) return std::nullopt;
  return start_;
}

LockOwner TransactionImpl::Reader() const {
  std::lock_guard lock(mutex_);
  return locked_.empty() ? LockOwner() : Owner();
}

Status TransactionImpl::NoteFailure(Status status) {
  if (ReasonOf(status) == Reason::kDeadlock) Abort(status);
  // Who names a time may name another.
  const bool outlived =
      ReasonOf(status) == Reason::kTimestampTooOld && ReadsAtStart() && !options_.read_timestamp;
  if (!outlived) return status;
  const double age_s = InSeconds(world_->client->Now() - begun_);
  Status why = Error(
      Reason::kTxnAborted,
      fmt::format("the transaction began {:.0f} s ago, and the versions at its read timestamp are "
                  "no longer retained ({}): retry it and keep it shorter, or retain versions "
                  "longer (`kvctl keyspace alter --retention`, `kvd --vacuum-hold`)",
                  age_s, MessageOf(status)));
  Abort(why);
  return why;
}

bool TransactionImpl::ended() const {
  std::lock_guard lock(mutex_);
  return phase_ == TxnPhase::kEnded;
}

TransactionInfo TransactionImpl::Info() const {
  std::lock_guard lock(mutex_);
  return {.id = id_,
          .isolation = options_.isolation,
          .locking = options_.locking,
          .phase = phase_,
          .age = world_->client->Now() - begun_,
          .keys_written = keys_committing_ + writes_.writes().size(),
          .keys_read = keys_checked_ + reads_.size()};
}

}  // namespace flotilla
