#include "kv/apply/txn_steps.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/apply/range_deletion.h"
#include "kv/format/combined_writes.h"
#include "kv/format/key_codec.h"
#include "kv/format/user_range.h"

namespace flotilla::kv {
namespace {

// Of values that one resolve turns into versions.
constexpr std::size_t kResolveBytesMax = 1 << 20;
// Records and fences that go with one entry.
constexpr std::size_t kForgottenMax = 256;

WriteResult Answer(WriteOutcome outcome, Timestamp timestamp) {
  WriteResult result;
  result.outcome = outcome;
  result.timestamp = timestamp;
  return result;
}

WriteResult LockedBy(Obstacle obstacle, Timestamp at) {
  WriteResult result = Answer(WriteOutcome::kLocked, at);
  result.obstacle = std::make_shared<const Obstacle>(std::move(obstacle));
  return result;
}

WriteResult ChangedTo(Timestamp version, std::string_view key, Timestamp at) {
  WriteResult result = Answer(WriteOutcome::kConflict, at);
  result.actual_version = version;
  result.obstacle = std::make_shared<const Obstacle>(Obstacle{.key = std::string(key)});
  return result;
}

// A resolve that has not been through the whole of its span.
WriteResult GoesOnAt(std::string_view key, WriteResult result) {
  result.obstacle = std::make_shared<const Obstacle>(Obstacle{.key = std::string(key)});
  return result;
}

// What expires by then is found changed: when the transaction is committed at the latest, or before
// the first expiry that is known already.
Timestamp LooksUpTo(Timestamp at, const TxnPrepare& prepare, const WriteResult& result) {
  if (prepare.one_phase) return at;
  const std::uint64_t ms = result.affected != 0 ? result.affected - 1 : prepare.valid_until_ms;
  return std::max(at, Timestamp(ms << kTimestampCounterBits));
}

// What the prepare was answered that has left this lock.
WriteResult PreparedAs(const LockHolder& own) {
  WriteResult result = Answer(WriteOutcome::kApplied, own.prepared);
  result.affected = own.first_expiry_ms;
  return result;
}

// What a record says of how the transaction ended.
WriteResult EndOf(const TxnRecord& record) {
  const bool committed = record.state == TxnState::kCommitted;
  return Answer(committed ? WriteOutcome::kApplied : WriteOutcome::kTxnAborted, record.timestamp);
}

}  // namespace

WriteResult TxnSteps::Apply(const TxnCommand& command, Timestamp entry, Timestamp at) {
  const Context context{.key = command.key, .txn = command.txn, .entry = entry, .at = at};
  return std::visit([&](const auto& step) { return Apply(context, step); }, command.step);
}

// ---- prepare ----------------------------------------------------------------------------------

WriteResult TxnSteps::Apply(const Context& context, const TxnPrepare& prepare) {
  if (!HoldsAll(prepare)) return Answer(WriteOutcome::kWrongShard, context.at);
  WriteResult result = Answer(WriteOutcome::kApplied, context.at);
  if (CameBefore(context, prepare, result)) return result;
  if (range_.closed && !Planted(Plant::kDroppedInUse)) {
    return Answer(WriteOutcome::kWrongShard, context.at);
  }
  if (prepare.session) {
    if (const auto first = AnsweredBefore(context, prepare.session.session)) return *first;
  }
  if (prepare.combined != 0 && RepeatsAny(context, prepare)) {
    return Answer(WriteOutcome::kSessionExpired, context.at);
  }
  if (IsObstructed(context, prepare, result)) return result;
  if (!prepare.one_phase) {
    Lock(context, prepare, result.affected);
    return result;
  }
  for (const TxnWrite& write : prepare.writes) {
    Commit(context, write, prepare.combined != 0, context.at);
  }
  // Looking twice does no harm.
  if (prepare.writes.empty()) return result;
  locks_.AddCommit(context.entry, prepare.valid_until_ms, context.txn, context.at);
  Remember(prepare.session, context.at, context.at);
  return result;
}

std::optional<WriteResult> TxnSteps::AnsweredBefore(const Context& context,
                                                    const Session& session) const {
  if (Planted(Plant::kBatchRepeated)) return std::nullopt;
  std::optional<WriteResult> first = sessions_.Recall(session, context.at);
  if (first && first->outcome == WriteOutcome::kApplied) first->outcome = WriteOutcome::kRepeated;
  return first;
}

bool TxnSteps::RepeatsAny(const Context& context, const TxnPrepare& prepare) const {
  for (const TxnWrite& write : prepare.writes) {
    for (const CombinedWrite& one : DecodeCombinedWrites(write.value)) {
      if (one.session.client && AnsweredBefore(context, one.session)) return true;
    }
  }
  return false;
}

void TxnSteps::Commit(const Context& context, const TxnWrite& write, bool combined,
                      Timestamp commit) {
  if (!combined) return versions_.WriteVersion(write, commit, context.txn);
  std::vector<CombinedWrite> list = DecodeCombinedWrites(write.value);
  if (list.empty()) versions_.Damaged("the intent of a combined commit is malformed");
  for (CombinedWrite& one : list) {
    if (one.kind != CombinedWrite::Kind::kNone) {
      versions_.WriteVersion({.deletes = one.kind == CombinedWrite::Kind::kDelete,
                              .key = write.key,
                              .value = one.value,
                              .ttl_ms = one.ttl_ms,
                              .lease = one.lease},
                             commit + one.position, context.txn);
    }
    if (!one.session.client || Planted(Plant::kCombinedSessionForgotten)) continue;
    one.result.timestamp = commit + one.position;
    one.result.actual_version = FinalTimestamp(one.result.actual_version, commit);
    sessions_.Record(one.session, context.at, one.result);
  }
}

void TxnSteps::Remember(const TxnSession& session, Timestamp commit, Timestamp at) {
  if (!session) return;
  WriteResult result = Answer(WriteOutcome::kApplied, commit);
  result.affected = session.affected;
  sessions_.Record(session.session, at, result);
}

bool TxnSteps::HoldsAll(const TxnPrepare& prepare) const {
  const auto holds = [this](const auto& one) { return range_.Contains(one.key); };
  const auto spans = [this](const auto& one) { return range_.ContainsAll(one.start, one.end); };
  return std::ranges::all_of(prepare.writes, holds) && std::ranges::all_of(prepare.checks, holds) &&
         std::ranges::all_of(prepare.ranges, spans) &&
         std::ranges::all_of(prepare.deletions, spans);
}

bool TxnSteps::CameBefore(const Context& context, const TxnPrepare& prepare,
                          WriteResult& result) const {
  if (prepare.one_phase || !prepare.parts.empty()) {
    if (const auto record = locks_.Record(prepare.anchor, context.txn)) {
      result = EndOf(*record);
      if (record->state != TxnState::kStaged) return true;
      result.outcome = WriteOutcome::kApplied;
      const auto own = locks_.PartAt(context.key, context.txn, prepare.part);
      if (own) result = PreparedAs(*own);
      return true;
    }
  } else if (const auto own = locks_.PartAt(context.key, context.txn, prepare.part)) {
    result = PreparedAs(*own);
    return true;
  } else if (locks_.FenceAt(context.key, context.txn)) {
    result.outcome = WriteOutcome::kTxnAborted;
    return true;
  }
  // It may have come before, and what remembered that may have gone.
  if (MillisecondsOf(context.at) > prepare.valid_until_ms) {
    result.outcome = WriteOutcome::kTxnTooLate;
    return true;
  }
  // What was deleted since its start may leave no trace.
  if (MillisecondsOf(context.at) > MillisecondsOf(Timestamp(context.txn.value())) + kTxnAgeMsMax) {
    result.outcome = WriteOutcome::kTxnTooOld;
    return true;
  }
  return false;
}

bool TxnSteps::IsObstructed(const Context& context, const TxnPrepare& prepare,
                            WriteResult& result) {
  const auto locked = [&](std::optional<Obstacle> obstacle) {
    if (obstacle) result = LockedBy(*std::move(obstacle), context.at);
    return result.outcome == WriteOutcome::kLocked;
  };
  const bool first_wins =
      prepare.isolation >= Isolation::kRepeatableRead && !Planted(Plant::kFirstUnchecked);
  const Timestamp as_of = prepare.as_of ? prepare.as_of : Timestamp(context.txn.value());
  for (const TxnWrite& write : prepare.writes) {
    if (locked(locks_.AgainstWrite(write.key, context.txn))) return true;
    const TxnCheck unchanged{.key = write.key, .version = as_of};
    if (first_wins && HasChanged(context, prepare, unchanged, result)) return true;
  }
  for (const TxnDeletion& deletion : prepare.deletions) {
    if (locked(locks_.AgainstWriteIn(deletion.start, deletion.end, context.txn))) return true;
  }
  if (prepare.one_phase && Planted(Plant::kOnePhaseUnchecked)) return false;
  for (const TxnCheck& check : prepare.checks) {
    if (locked(locks_.AgainstRead(check.key, context.txn))) return true;
    const Timestamp limit = check.exact ? check.version : as_of;
    const TxnCheck unchanged{.key = check.key, .exact = check.exact, .version = limit};
    if (HasChanged(context, prepare, unchanged, result)) return true;
  }
  for (const TxnRange& range : prepare.ranges) {
    std::optional<UserRange> narrow;
    if (range.narrow()) narrow.emplace(KeyspaceOf(range.start), range.user_start, range.user_end);
    const UserRange* const only = narrow ? &*narrow : nullptr;
    if (locked(locks_.AgainstReadIn(range.start, range.end, context.txn, only))) return true;
    TxnRange unchanged = range;
    if (!unchanged.as_of) unchanged.as_of = as_of;
    if (HasChangedIn(context, prepare, unchanged, only, result)) return true;
  }
  return false;
}

bool TxnSteps::HasChanged(const Context& context, const TxnPrepare& prepare, const TxnCheck& check,
                          WriteResult& result) {
  const Timestamp limit = check.version;
  const Timestamp newest = check.exact ? versions_.VersionAt(check.key, context.at)
                                       : versions_.LastChange(check.key, limit, context.at);
  if (check.exact ? newest != limit : newest > limit) {
    result = ChangedTo(newest, check.key, context.at);
    return true;
  }
  if (prepare.one_phase || !limit) return false;
  const Timestamp then =
      versions_.LastChange(check.key, limit, LooksUpTo(context.at, prepare, result));
  if (then > limit) result.affected = MillisecondsOf(then);
  return false;
}

bool TxnSteps::HasChangedIn(const Context& context, const TxnPrepare& prepare, TxnRange range,
                            const UserRange* only, WriteResult& result) {
  std::string start;
  for (;;) {
    const Timestamp up_to = LooksUpTo(context.at, prepare, result);
    const auto found = versions_.ChangeAfter(range.as_of, range.start, range.end, up_to, only);
    if (!found) return false;
    const TxnCheck unchanged{.key = found->first, .version = range.as_of};
    if (HasChanged(context, prepare, unchanged, result)) return true;
    // It only expires. What lies before has not been looked at if the same batch has written it.
    TxnRange before = range;
    before.end = found->first;
    if (HasChangedIn(context, prepare, before, only, result)) return true;
    start = found->first;
    AppendVersionSuffix(start, Timestamp(0));  // which no version has
    range.start = start;
  }
}

void TxnSteps::Lock(const Context& context, const TxnPrepare& prepare,
                    std::uint64_t first_expiry_ms) {
  const LockHolder holder{.txn = context.txn,
                          .anchor = std::string(prepare.anchor),
                          .part = prepare.part,
                          .coordinator = prepare.coordinator,
                          .prepared = context.at,
                          .valid_until_ms = prepare.valid_until_ms,
                          .first_expiry_ms = first_expiry_ms};
  const auto lock = [&](std::string_view key, LockValue value) {
    if (value.kind == LockKind::kShared) {
      Put(LockTag::kLock, key, context.txn, EncodeLock(value));
    } else {
      versions_.WriteIntent(LockRowKey(LockTag::kLock, key, context.txn), EncodeLock(value));
    }
    locks_.AddLock(key, value.kind, std::move(value.holder));
  };
  // First the shared ones: a write of the same key takes the place of its own.
  for (const TxnCheck& check : prepare.checks) {
    if (locks_.HasIntent(check.key, context.txn)) continue;  // of an earlier part
    lock(check.key, {.kind = LockKind::kShared, .holder = holder});
  }
  for (const TxnWrite& write : prepare.writes) {
    lock(write.key, {.kind = write.deletes ? LockKind::kDelete : LockKind::kPut,
                     .holder = holder,
                     .ttl_ms = write.ttl_ms,
                     .value = write.value,
                     .lease = write.lease,
                     .combined = prepare.combined != 0});
  }
  for (const TxnRange& range : prepare.ranges) {
    locks_.AddRange(range.start, range.end, holder);
    Put(LockTag::kRange, range.start, context.txn, EncodeRangeLock(holder, range.end));
  }
  for (const TxnDeletion& deletion : prepare.deletions) {
    // A repeated prepare may find it half resolved. A later timestamp would let reads see that.
    if (locks_.HasRangeIntent(deletion.start, context.txn)) continue;
    SetRangeIntent({.start = std::string(deletion.start),
                    .end = std::string(deletion.end),
                    .step_bytes = deletion.step_bytes,
                    .holder = holder});
  }
  if (prepare.parts.empty()) return;
  SetRecord(prepare.anchor, context.txn,
            {.state = TxnState::kStaged,
             .timestamp = context.at,
             .valid_until_ms = prepare.valid_until_ms,
             .parts = prepare.parts,
             .session = prepare.session});
}

// ---- the outcome ------------------------------------------------------------------------------

WriteResult TxnSteps::Apply(const Context& context, const TxnFence& fence) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  if (const auto own = locks_.PartAt(context.key, context.txn, fence.part)) {
    return PreparedAs(*own);
  }
  if (!Planted(Plant::kNoFence)) {
    locks_.SetFence(context.key, context.txn, fence.valid_until_ms);
    Put(LockTag::kFence, context.key, context.txn, EncodeFence(fence.valid_until_ms));
  }
  return Answer(WriteOutcome::kTxnAborted, context.at);
}

WriteResult TxnSteps::Apply(const Context& context, const TxnDecide& decide) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  std::optional<TxnRecord> record = locks_.Record(context.key, context.txn);
  if (record && record->state != TxnState::kStaged && !Planted(Plant::kDecisionOverwritten)) {
    return ResolveAs(context, *record, decide.last);
  }
  if (record && decide.if_absent && !Planted(Plant::kStagedAborted)) {
    return Answer(WriteOutcome::kConditionFailed, context.at);
  }
  // It may have been there, and have gone when nothing was left.
  if (!record && !decide.if_absent && MillisecondsOf(context.at) > decide.valid_until_ms) {
    return Answer(WriteOutcome::kTxnTooLate, context.at);
  }
  if (!record && decide.commit) return Answer(WriteOutcome::kTxnAborted, context.at);
  if (!record) record = TxnRecord{.valid_until_ms = decide.valid_until_ms};
  record->state = decide.commit ? TxnState::kCommitted : TxnState::kAborted;
  record->timestamp = decide.commit ? decide.commit : context.at;
  const TxnSession session = std::exchange(record->session, {});
  if (decide.commit) Remember(session, decide.commit, context.at);
  const TxnRecord end{.state = record->state, .timestamp = record->timestamp};
  SetRecord(context.key, context.txn, *std::move(record));
  return ResolveAs(context, end, decide.last);
}

WriteResult TxnSteps::ResolveAs(const Context& context, const TxnRecord& record,
                                std::string_view last) {
  const bool resolves = record.state == TxnState::kCommitted && !last.empty();
  return resolves ? Resolve(context, last, record.timestamp) : EndOf(record);
}

WriteResult TxnSteps::Apply(const Context& context, const TxnResolve& resolve) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  return Resolve(context, resolve.last, resolve.commit);
}

WriteResult TxnSteps::Apply(const Context& context, const TxnRelease& release) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  std::optional<LockHolder> receipt = locks_.PartAt(context.key, context.txn, release.part);
  if (receipt && !Planted(Plant::kReleaseLeavesNoReceipt)) {
    receipt->prepared = release.commit;
    locks_.AddReceipt(context.key, *receipt);
    Put(LockTag::kReceipt, context.key, context.txn, EncodeRangeLock(*receipt, ""));
  }
  // The span may hold the first key of another part, whose lock is the only proof of its prepare.
  return ResolveLocks(
      context, release.last, release.commit,
      Planted(Plant::kReleaseTakesOtherParts) ? std::nullopt : std::optional(release.part));
}

WriteResult TxnSteps::Resolve(const Context& context, std::string_view last, Timestamp commit) {
  for (const std::string& key : locks_.TakeReceipts(context.txn, context.key, last)) {
    Remove(LockTag::kReceipt, key, context.txn);
  }
  return ResolveLocks(context, last, commit, std::nullopt);
}

WriteResult TxnSteps::ResolveLocks(const Context& context, std::string_view last, Timestamp commit,
                                   std::optional<std::uint32_t> part) {
  WriteResult result = Answer(WriteOutcome::kApplied, commit);
  const Locks::Own own = locks_.Of(context.txn, context.key, last, kTxnResolveMax, part);
  std::size_t bytes = 0;
  for (const auto& [key, kind] : own.keys) {
    // From the beginning again: what has been resolved is gone by then, and the ranges are not.
    if (bytes >= kResolveBytesMax) return GoesOnAt(context.key, result);
    const bool forgotten =
        Planted(Plant::kResolveForgetsOne) && own.keys.size() > 1 && key == own.keys.back().first;
    const std::string row_key = LockRowKey(LockTag::kLock, key, context.txn);
    if (commit && kind != LockKind::kShared && !forgotten) {
      LockValue lock;
      if (!DecodeLock(versions_.TakeIntent(row_key), lock)) {
        versions_.Damaged("a write intent is missing or malformed");
        return result;
      }
      // All versions of a key are older than its intent. So only one that was prepared after the
      // commit, by a prepare that came again, may find its version there.
      if (lock.holder.prepared <= commit || !versions_.HasVersionFrom(key, commit)) {
        bytes += key.size() + lock.value.size();
        Commit(context,
               {.deletes = kind == LockKind::kDelete,
                .key = key,
                .value = lock.value,
                .ttl_ms = lock.ttl_ms,
                .lease = Planted(Plant::kIntentLosesLease) ? 0 : lock.lease},
               lock.combined, commit);
      }
    } else {
      versions_.DropIntent(row_key);
    }
    locks_.RemoveLock(key, context.txn);
    versions_.RemoveLock(row_key);
  }
  for (const std::string& start : own.ranges) {
    locks_.RemoveRange(start, context.txn);
    Remove(LockTag::kRange, start, context.txn);
  }
  result.affected = own.keys.size() + own.ranges.size();
  const bool all_looked_at = result.affected < kTxnResolveMax || Planted(Plant::kResolveEndsEarly);
  if (!all_looked_at || !ResolveRangeIntents(own.range_intents, commit))
    return GoesOnAt(context.key, result);
  if (!range_.end.empty() && range_.end <= last) return GoesOnAt(range_.end, result);
  return result;
}

bool TxnSteps::ResolveRangeIntents(const std::vector<RangeIntent>& intents, Timestamp commit) {
  for (const RangeIntent& intent : intents) {
    if (commit) {
      if (&intent != &intents.front()) return false;
      std::optional<std::string> next = DeleteNextKeys(intent, commit, range_, locks_, versions_);
      if (next && !Planted(Plant::kRangeIntentEndsEarly)) {
        RangeIntent rest = intent;
        rest.next = *std::move(next);
        SetRangeIntent(std::move(rest));
        return false;
      }
    }
    locks_.RemoveRangeIntent(intent.start, intent.holder.txn);
    Remove(LockTag::kRangeIntent, intent.start, intent.holder.txn);
  }
  return true;
}

bool TxnSteps::Forget(std::string_view anchor, TxnId txn, Timestamp entry) {
  const TxnRecord* const record = locks_.OwnRecord(anchor, txn);
  if (record == nullptr || record->state == TxnState::kStaged || record->resolved) return false;
  if (record->state == TxnState::kCommitted) {
    // One row for all that the entry forgets, as for what is committed at once. First that one, for
    // whoever asks meanwhile.
    locks_.AddCommit(entry, record->valid_until_ms, txn, record->timestamp);
    locks_.RemoveRecord(anchor, txn);
    Remove(LockTag::kRecord, anchor, txn);
    return true;
  }
  TxnRecord aborted = *record;
  aborted.resolved = true;
  aborted.parts.clear();
  SetRecord(anchor, txn, std::move(aborted));
  return true;
}

WriteResult TxnSteps::Apply(const Context& context, const TxnForget& forget) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  WriteResult result = Answer(WriteOutcome::kApplied, context.at);
  if (Forget(context.key, context.txn, context.entry)) ++result.affected;
  for (const auto& [anchor, txn] : forget.others) {
    if (range_.Contains(anchor) && Forget(anchor, txn, context.entry)) ++result.affected;
  }
  return result;
}

WriteResult TxnSteps::Apply(const Context& context, const TxnDecline& decline) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  if (const auto first = AnsweredBefore(context, decline.session)) return *first;
  if (std::optional<Obstacle> obstacle = locks_.AgainstRead(context.key, context.txn)) {
    return LockedBy(*std::move(obstacle), context.at);
  }
  if (decline.outcome == WriteOutcome::kApplied) return Answer(decline.outcome, context.at);
  WriteResult result = Answer(decline.outcome, decline.seen_at);
  result.failed_op = decline.failed_op;
  result.actual_version = decline.actual_version;
  sessions_.Record(decline.session, context.at, result);
  return result;
}

// Ingester applies the step when it is alone in its entry. Among other commands it has no effect.
WriteResult TxnSteps::Apply(const Context& context, const TxnIngest&) {
  return Answer(WriteOutcome::kTxnTooLate, context.at);
}

WriteResult TxnSteps::Apply(const Context& context, const TxnSeal& seal) {
  if (!range_.Contains(context.key)) return Answer(WriteOutcome::kWrongShard, context.at);
  // By then every earlier registration is too old anyway.
  const std::uint64_t valid_until_ms =
      MillisecondsOf(std::max(context.at, Timestamp(context.txn.value()))) + kRegistrationValidMs;
  const std::string key = SealKey(seal.lease);
  locks_.SetSeal(key, context.txn, valid_until_ms);
  Put(LockTag::kSeal, key, context.txn, EncodeFence(valid_until_ms));
  const WriteResult result = Answer(WriteOutcome::kApplied, context.at);
  return range_.end.empty() ? result : GoesOnAt(range_.end, result);
}

void TxnSteps::ForgetNeedless(Timestamp at) {
  for (const Locks::Needless& one : locks_.NeedlessAt(MillisecondsOf(at), kForgottenMax)) {
    if (one.tag == LockTag::kRecord) {
      locks_.RemoveRecord(one.key, one.txn);
    } else if (one.tag == LockTag::kCommits) {
      locks_.RemoveCommits(Timestamp(one.txn.value()));
    } else if (one.tag == LockTag::kSeal) {
      locks_.RemoveSeal(one.key, one.txn);
    } else {
      locks_.RemoveFence(one.key, one.txn);
    }
    Remove(one.tag, one.key, one.txn);
  }
}

void TxnSteps::EndEntry(Timestamp entry) {
  const TxnCommits* const commits = locks_.EndCommits(entry);
  if (commits != nullptr) Put(LockTag::kCommits, "", TxnId(entry.value()), EncodeCommits(*commits));
}

void TxnSteps::SetRecord(std::string_view anchor, TxnId txn, TxnRecord record) {
  Put(LockTag::kRecord, anchor, txn, EncodeTxnRecord(record));
  locks_.SetRecord(anchor, txn, std::move(record));
}

void TxnSteps::SetRangeIntent(RangeIntent intent) {
  Put(LockTag::kRangeIntent, intent.start, intent.holder.txn, EncodeRangeIntent(intent));
  locks_.SetRangeIntent(std::move(intent));
}

void TxnSteps::Put(LockTag tag, std::string_view key, TxnId txn, std::string_view value) {
  versions_.WriteLock(LockRowKey(tag, key, txn), value);
}

void TxnSteps::Remove(LockTag tag, std::string_view key, TxnId txn) {
  versions_.RemoveLock(LockRowKey(tag, key, txn));
}

}  // namespace flotilla::kv
