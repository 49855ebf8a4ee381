#include "kv/apply/evaluator.h"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "base/coding.h"
#include "base/planted.h"
#include "kv/apply/txn_steps.h"
#include "kv/apply/write_commands.h"
#include "kv/format/key_codec.h"
#include "kv/format/user_range.h"
#include "kv/mvcc/expiry_index.h"
#include "kv/mvcc/visible_rows.h"

namespace flotilla::kv {
namespace {

// So many expired keys are turned into tombstones with an entry that writes something, and as many
// more as it can put, so that they do not gather; and so many with one that is there for them.
constexpr std::size_t kExpireSliceMin = 256;
constexpr std::size_t kPutBytesMin = 16;
constexpr std::size_t kExpireSliceMax = 4096;

// Rows that are written at once, with keys and values, but for those of the last entry. An entry of
// a few bytes may delete a whole range, and a replica that catches up applies thousands of them
// together.
constexpr std::size_t kGatheredBytesMax = 8 << 20;

// Room for a small batch, which then need not grow step by step.
constexpr std::size_t kRowsExpected = 64;
constexpr std::size_t kKeyBytesExpected = 48;

rocksdb::Slice ToSlice(std::string_view text) { return {text.data(), text.size()}; }

}  // namespace

bool ExpiryIsDue(const CommandBatchReader& batch, std::uint64_t next_expiry_ms) {
  return next_expiry_ms != 0 && next_expiry_ms <= MillisecondsOf(batch.first());
}

Evaluator::Evaluator(const Database& database, PointReader& points, const Caches& caches,
                     const ShardRange& range, Sessions& sessions, Locks& locks,
                     const Indexes& indexes, FollowedRows* followed)
    : database_(database),
      points_(points),
      caches_(caches),
      range_(range),
      followed_(followed),
      sessions_(sessions),
      locks_(locks),
      leases_(indexes.leases),
      deletions_(indexes.deletions),
      indexed_(indexes.versions.active()) {}

Evaluator::~Evaluator() = default;

void Evaluator::Reserve(std::size_t bytes) {
  batch_ = rocksdb::WriteBatch(bytes + bytes / 4 + 512);
  rows_to_write_.reserve(kRowsExpected);
  keys_.reserve(kRowsExpected * kKeyBytesExpected);
}

void Evaluator::AddRow(std::string_view encoded_key, Timestamp timestamp, std::string_view header,
                       std::string_view value, const Newest& before) {
  Row& row = rows_to_write_.emplace_back();
  row.key_offset = static_cast<std::uint32_t>(keys_.size());
  keys_.append(encoded_key);
  AppendVersionSuffix(keys_, timestamp);
  row.key_size = static_cast<std::uint32_t>(keys_.size() - row.key_offset);
  row.header_offset = static_cast<std::uint32_t>(headers_.size());
  row.header_size = static_cast<std::uint32_t>(header.size());
  headers_.append(header);
  row.timestamp = timestamp;
  row.value = value;
  row.before = IndexWriter::PresenceOf(before.present && !before.tombstone, before.expires_at_ms);
  gathered_bytes_ += sizeof(Row) + encoded_key.size() + value.size();
  caches_.changes.Note(encoded_key, timestamp);
}

Status Evaluator::Finish(const ChangeIndex& index, std::optional<ChangeIndex::Batch>& changed) {
  // The newest version of a key first, which is what the cache goes by. A batch may put a key
  // twice, at one timestamp: the later one counts.
  std::sort(rows_to_write_.begin(), rows_to_write_.end(), [&](const Row& a, const Row& b) {
    const int order = VersionKeyOf(a).compare(VersionKeyOf(b));
    return order != 0 ? order < 0 : a.key_offset < b.key_offset;
  });
  if (index.active()) changed = ChangedKeys(index.wants_previous());
  const auto put = [this](std::string_view row_key, std::string_view first,
                          std::string_view second) {
    const rocksdb::Slice key = ToSlice(row_key);
    const std::array<rocksdb::Slice, 2> row{ToSlice(first), ToSlice(second)};
    Check(batch_.Put(database_.versions(), {&key, 1}, {row.data(), 2}), "building a write batch");
  };
  const bool ranges_want_it = caches_.ranges.wants_writes();
  std::string_view last_key;
  for (std::size_t i = 0; i < rows_to_write_.size(); ++i) {
    const Row& row = rows_to_write_[i];
    if (IsOverwritten(i)) {
      rows_to_write_[i + 1].before = row.before;
      continue;
    }
    const std::string_view version_key = VersionKeyOf(row);
    const std::string_view header = HeaderOf(row);
    const std::string_view encoded = EncodedKeyOf(row);
    const bool is_newest = std::exchange(last_key, encoded) != encoded;
    caches_.rows.BeginWrite(encoded, row.timestamp, header, row.value, row.cached && is_newest);
    caches_.deleted.BeginWrite(encoded);
    if (followed_ != nullptr) followed_->Note(encoded, header, row.value);
    if (ranges_want_it) range_writes_.push_back({encoded, row.timestamp, header, row.value});
    ForEachRow(version_key, header, row.value, database_.IsLarge(row.value), put);
    if (!indexed_) continue;
    failure_.Update(
        IndexWriter::Add(database_, version_key, header, row.value.size(), row.before, batch_));
  }
  caches_.ranges.BeginWrites(ranges_want_it ? &range_writes_ : nullptr);
  return failure_;
}

ChangeIndex::Batch Evaluator::ChangedKeys(bool with_previous) const {
  ChangeIndex::Batch batch{.written = {}, .expired = expired_};
  batch.written.reserve(rows_to_write_.size());
  for (std::size_t i = 0; i < rows_to_write_.size(); ++i) {
    if (IsOverwritten(i)) continue;
    const Row& row = rows_to_write_[i];
    batch.written.push_back({.timestamp = row.timestamp,
                             .key = std::string(EncodedKeyOf(row)),
                             .value_bytes = row.value.size()});
    VersionView version;
    if (row.value.size() <= ChangeIndex::kValueBytesMax &&
        DecodeVersionOrHead(HeaderOf(row), version) && !version.tombstone &&
        version.expires_at_ms == 0) {
      batch.written.back().value = row.value;
      ChangeIndex::Details details{.metadata = version.metadata};
      // A transaction may be resolved twice, and then meets later versions.
      if (with_previous && version.transaction == 0) details.previous = FindPrevious(i);
      if (details.metadata.empty() && !details.previous) continue;
      batch.written.back().details =
          std::make_shared<const ChangeIndex::Details>(std::move(details));
    }
  }
  return batch;
}

std::optional<ChangeIndex::Previous> Evaluator::FindPrevious(std::size_t row) const {
  std::optional<ChangeIndex::Previous> previous;
  const std::string_view key = EncodedKeyOf(rows_to_write_[row]);
  const auto take = [&](Timestamp at, const VersionView& version, std::string_view value) {
    if (version.expires_at_ms != 0 || value.size() > ChangeIndex::kValueBytesMax) return;
    previous = version.tombstone ? ChangeIndex::Previous()
                                 : ChangeIndex::Previous{at, std::string(value), version.metadata};
  };
  VersionView version;
  if (row + 1 < rows_to_write_.size() && EncodedKeyOf(rows_to_write_[row + 1]) == key) {
    const Row& older = rows_to_write_[row + 1];
    if (!IsOverwritten(row + 1) && DecodeVersionOrHead(HeaderOf(older), version) &&
        version.transaction == 0) {
      take(older.timestamp, version, older.value);
    }
    return previous;
  }
  // Only with revisions has the put read its predecessor, which may be its own command's deletion.
  if (HasRevisions(KeyspaceOf(key)) &&
      rows_to_write_[row].before == IndexWriter::Presence::kAbsent &&
      (row == 0 || !IsOverwritten(row - 1))) {
    return ChangeIndex::Previous();
  }
  caches_.rows.Find(key, [&](Timestamp at, std::string_view stored) {
    if (DecodeVersion(stored, version)) take(at, version, version.value);
  });
  return previous;
}

void Evaluator::Check(const rocksdb::Status& status, std::string_view what) {
  if (!status.ok() && failure_.ok()) failure_ = FromRocks(status, what);
}

VersionIterator& Evaluator::Rows() {
  if (!rows_) {
    rocksdb::ReadOptions options;
    options.total_order_seek = true;
    rows_ = database_.IterateVersions(options);
  }
  return *rows_;
}

StatusOr<bool> Evaluator::MustStartAfresh(std::string_view payload, std::uint64_t next_expiry_ms) {
  if (gathered_bytes_ > kGatheredBytesMax) return true;
  const bool empty = rows_to_write_.empty() && batch_.Count() == 0;
  ASSIGN_OR_RETURN(CommandBatchReader reader, CommandBatchReader::Open(payload));
  next_expiry_ms_ = next_expiry_ms;
  // The index is read as the database has it: what the batch has changed in it would be met again,
  // and what it has added would go with the old rows.
  return ExpiryIsDue(reader, next_expiry_ms) && !empty;
}

Status Evaluator::ApplyBatch(std::string_view payload, std::vector<WriteResult>& results,
                             Timestamp& last_timestamp) {
  ASSIGN_OR_RETURN(CommandBatchReader reader, CommandBatchReader::Open(payload));
  if (!reader.first()) return ApplyUntimed(reader, results, last_timestamp);
  if (reader.first() <= last_timestamp) {
    return Error(Reason::kDataDamaged,
                 "a log entry's timestamp is not greater than those of earlier entries");
  }
  last_timestamp = reader.first();
  if (ExpiryIsDue(reader, next_expiry_ms_)) {
    const std::size_t slice =
        reader.empty() ? kExpireSliceMax : kExpireSliceMin + payload.size() / kPutBytesMin;
    RETURN_IF_ERROR(ExpireDue(reader.first(), slice));
  }
  TxnSteps(*this, range_, locks_, sessions_).ForgetNeedless(reader.first());
  WriteCommands writes(*this, range_, locks_, sessions_);
  std::string_view encoded;
  Timestamp timestamp;
  while (reader.Next(encoded, timestamp)) {
    last_timestamp = timestamp + (TimestampsOf(encoded) - 1);
    if (IsTxnCommand(encoded)) {
      RETURN_IF_ERROR(DecodeTxnCommand(encoded, txn_command_));
      results.push_back(TxnSteps(*this, range_, locks_, sessions_)
                            .Apply(txn_command_, reader.first(), timestamp));
      continue;
    }
    RETURN_IF_ERROR(DecodeCommand(encoded, command_));
    results.push_back(writes.Apply(command_, timestamp));
  }
  RETURN_IF_ERROR(reader.status());
  TxnSteps(*this, range_, locks_, sessions_).EndEntry(reader.first());
  return failure_;
}

Status Evaluator::ApplyUntimed(CommandBatchReader& reader, std::vector<WriteResult>& results,
                               Timestamp& last_timestamp) {
  const std::size_t rows_before = rows_to_write_.size();
  std::string_view encoded;
  for (Timestamp unused; reader.Next(encoded, unused);) {
    if (!IsTxnCommand(encoded) || !DecodeTxnCommand(encoded, txn_command_).ok() ||
        !UntimedFloor(txn_command_)) {
      return Error(Reason::kDataDamaged, "a log entry has a write but no timestamp");
    }
    results.push_back(TxnSteps(*this, range_, locks_, sessions_)
                          .Apply(txn_command_, last_timestamp, last_timestamp));
  }
  // Another group's prepare may have set the commit's timestamp.
  for (const Row& row : std::span(rows_to_write_).subspan(rows_before)) {
    if (!Planted(Plant::kUntimedKeepsTime))
      last_timestamp = std::max(last_timestamp, row.timestamp);
  }
  RETURN_IF_ERROR(reader.status());
  return failure_;
}

Status Evaluator::RefuseBatch(std::string_view payload, std::vector<WriteResult>& results) {
  ASSIGN_OR_RETURN(CommandBatchReader reader, CommandBatchReader::Open(payload));
  std::string_view encoded;
  Timestamp timestamp;
  while (reader.Next(encoded, timestamp)) {
    results.push_back({.outcome = WriteOutcome::kWrongShard, .timestamp = timestamp});
  }
  return reader.status();
}

void Evaluator::Put(KeyspaceId keyspace, const WriteOp& op, Timestamp timestamp) {
  std::uint64_t expires_at_ms = op.ttl_ms == 0 ? 0 : MillisecondsOf(timestamp) + op.ttl_ms;
  if (Planted(Plant::kTtlByLocalClock) && op.ttl_ms != 0) {
    std::int64_t seconds = 0;
    Check(database_.db().GetEnv()->GetCurrentTime(&seconds), "reading the clock");
    expires_at_ms = static_cast<std::uint64_t>(seconds) * 1000 + op.ttl_ms;
  }
  key_.clear();
  AppendEncodedKey(key_, keyspace, op.key);
  std::string_view value = op.value;
  std::uint64_t lease = op.lease;
  if (op.keeps_value || op.keeps_lease) {
    Newest kept = Read(key_, op.keeps_value);
    if (!kept.Exists(MillisecondsOf(timestamp))) kept = {};
    if (op.keeps_value) value = taken_.emplace_front(std::move(kept.value));
    if (op.keeps_lease) lease = kept.metadata.lease;
  }
  AddPut(key_, timestamp, expires_at_ms, TxnId(), value, lease);
}

std::size_t Evaluator::CountLeasedKeys(std::uint64_t lease) {
  const StatusOr<std::size_t> count = leases_.Count(database_, lease);
  failure_.Update(count.status());
  return count.value_or(0);
}

void Evaluator::AddPut(std::string_view encoded, Timestamp timestamp, std::uint64_t expires_at_ms,
                       TxnId txn, std::string_view value, std::uint64_t lease) {
  const bool revisions = HasRevisions(KeyspaceOf(encoded));
  KeyMetadata metadata{.lease = lease};
  Newest before;
  if (revisions || leases_.MayHave(encoded)) {
    // An intent keeps other writes away, so this is the predecessor of a transaction's put too.
    before = Read(encoded, /*want_value=*/false);
    if (revisions && before.Exists(MillisecondsOf(timestamp))) {
      // A command that puts a key twice stores one version.
      metadata = before.timestamp == timestamp ? before.metadata
                                               : before.metadata.OfNextPut(before.timestamp, lease);
      metadata.lease = lease;
    } else if (revisions && before.present && !before.tombstone) {
      deletions_.Note(encoded, before.ChangedAt(MillisecondsOf(timestamp)));  // It has expired.
    }
  }
  failure_.Update(
      leases_.Move(database_, encoded, before.indexed_lease(), txn ? 0 : lease, batch_));
  AddRow(encoded, timestamp, VersionHeader(kPutVersion, expires_at_ms, txn.value(), metadata),
         value, before);
  // With revisions, every replica reads this row for the key's next write. Most leased keys have
  // none, and a transaction's version need not be the newest.
  rows_to_write_.back().cached = revisions && lease == 0 && !txn;
  if (expires_at_ms != 0) {
    const std::uint64_t look_ms = LookAt(expires_at_ms, MillisecondsOf(timestamp));
    std::string row;
    AppendFixed64(row, timestamp.value());
    Check(batch_.Put(database_.meta(), ExpiryKey(look_ms, encoded), row), "building a write batch");
    if (earliest_expiry_ms_ == 0 || look_ms < earliest_expiry_ms_) earliest_expiry_ms_ = look_ms;
  }
}

void Evaluator::WriteVersion(const TxnWrite& write, Timestamp commit, TxnId txn) {
  if (write.deletes) {
    Tombstone(write.key, commit, txn);
    return;
  }
  AddPut(write.key, commit, write.ttl_ms == 0 ? 0 : MillisecondsOf(commit) + write.ttl_ms, txn,
         write.value, write.lease);
}

void Evaluator::WriteLock(const std::string& row_key, std::string_view row) {
  Check(batch_.Put(database_.locks(), row_key, ToSlice(row)), "adding a lock to a write batch");
}

void Evaluator::WriteIntent(std::string row_key, std::string row) {
  WriteLock(row_key, row);
  caches_.intents.Put(std::move(row_key), std::move(row));
}

void Evaluator::RemoveLock(const std::string& row_key) {
  Check(batch_.Delete(database_.locks(), row_key), "removing a lock in a write batch");
}

std::string_view Evaluator::TakeIntent(const std::string& row_key) {
  if (std::optional<std::string> recent = caches_.intents.Take(row_key)) {
    return taken_.emplace_front(*std::move(recent));
  }
  std::string& row = taken_.emplace_front();
  const rocksdb::Status read =
      database_.db().Get(rocksdb::ReadOptions(), database_.locks(), row_key, &row);
  if (!read.IsNotFound()) Check(read, "reading a lock");
  return read.ok() ? row : std::string_view();
}

std::optional<std::pair<std::string, Timestamp>> Evaluator::ChangeAfter(Timestamp limit,
                                                                        std::string_view start,
                                                                        std::string_view end,
                                                                        Timestamp now,
                                                                        const UserRange* only) {
  const auto place_of = [only](std::string_view encoded) {
    return only == nullptr ? UserRange::Place::kInside : only->PlaceOf(encoded);
  };
  const std::uint64_t now_ms = MillisecondsOf(now);
  const RowsByKey& written = Written();
  for (auto one = written.lower_bound(start); one != written.end() && one->first < end; ++one) {
    const Timestamp changed = ReadWritten(one->second, false).ChangedAt(now_ms);
    const bool counts = changed > limit && place_of(one->first) == UserRange::Place::kInside;
    if (counts) return std::pair(one->first, changed);
  }
  VersionIterator& rows = Rows();
  VisibleRows newest_rows(rows);
  newest_rows.Seek(ToSlice(start));
  while (rows.Valid() && rows.key().compare(ToSlice(end)) < 0) {
    std::string_view encoded;
    Timestamp timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp)) {
      Damaged("a version key is malformed");
      return std::nullopt;
    }
    if (const auto place = place_of(encoded); place != UserRange::Place::kInside) {
      only->SkipForward(rows, encoded, place);
      continue;
    }
    if (!written.contains(encoded)) {
      Newest newest;
      Take(timestamp, {rows.value().data(), rows.value().size()}, newest, false);
      const Timestamp changed = newest.ChangedAt(now_ms);
      if (changed > limit) return std::pair(std::string(encoded), changed);
    }
    newest_rows.Next();
  }
  Check(rows.status(), "checking a range");
  return std::nullopt;
}

void Evaluator::Tombstone(std::string_view encoded, Timestamp timestamp, TxnId txn,
                          std::uint64_t expired_at_ms, const Newest* known) {
  deletions_.Note(encoded, expired_at_ms != 0
                               ? TimestampAt(std::chrono::milliseconds(expired_at_ms))
                               : timestamp);
  Newest before;
  if (indexed_ || leases_.MayHave(encoded)) {
    before = known != nullptr ? *known : Read(encoded, /*want_value=*/false);
    failure_.Update(leases_.Move(database_, encoded, before.indexed_lease(), 0, batch_));
  }
  AddRow(encoded, timestamp, VersionHeader(kTombstoneVersion, expired_at_ms, txn.value()), {},
         before);
}

const Evaluator::RowsByKey& Evaluator::Written() {
  for (; rows_in_written_ < rows_to_write_.size(); ++rows_in_written_) {
    const Row& row = rows_to_write_[rows_in_written_];
    written_.insert_or_assign(std::string(EncodedKeyOf(row)), rows_in_written_);
  }
  return written_;
}

Evaluator::Newest Evaluator::ReadWritten(std::size_t number, bool want_value) {
  const Row& row = rows_to_write_[number];
  Newest newest;
  Take(row.timestamp, HeaderOf(row), newest, false);
  if (want_value) newest.value = row.value;
  return newest;
}

bool Evaluator::IsUnchangedAfter(std::string_view encoded, Timestamp limit, Timestamp now) {
  caches_.changes.Begin(now);
  for (const std::uint64_t expiry_ms : {next_expiry_ms_, earliest_expiry_ms_}) {
    if (expiry_ms != 0 && expiry_ms <= MillisecondsOf(now)) return false;
  }
  return caches_.changes.IsUnchangedAfter(encoded, limit);
}

Evaluator::Newest Evaluator::Read(std::string_view encoded, bool want_value) {
  const RowsByKey& written = Written();
  if (const auto found = written.find(encoded);
      found != written.end() && !Planted(Plant::kBatchBlind)) {
    return ReadWritten(found->second, want_value);
  }
  if (!want_value && last_lookup_ && last_lookup_->first == encoded) return last_lookup_->second;
  Newest newest;
  const bool cached = caches_.rows.Find(encoded, [&](Timestamp timestamp, std::string_view stored) {
    Take(timestamp, stored, newest, want_value);
  });
  if (cached) return newest;
  const RowCache::Token token = caches_.rows.Begin(encoded);
  if (VersionIterator* const rows = points_.SeekNewest(encoded, want_value)) {
    ReadAt(*rows, newest, want_value);
    if (!rows->stored().empty())
      caches_.rows.Keep(encoded, token, newest.timestamp, rows->stored());
  }
  Check(points_.status(), "reading the state machine");
  if (!want_value) last_lookup_.emplace(encoded, newest);
  return newest;
}

void Evaluator::ReadAt(VersionIterator& rows, Newest& newest, bool want_value) {
  std::string_view encoded;
  Timestamp timestamp;
  if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, timestamp)) {
    Check(rocksdb::Status::Corruption("a version key is malformed"), "reading the state machine");
    return;
  }
  if (VersionView version; want_value && rows.Decode(version)) {
    failure_.Update(rows.ReadValue(version));
  }
  Take(timestamp, rows.stored().empty() ? rows.value().ToStringView() : rows.stored(), newest,
       want_value);
}

void Evaluator::Take(Timestamp timestamp, std::string_view stored, Newest& newest,
                     bool want_value) {
  VersionView version;
  if (!DecodeVersionOrHead(stored, version)) {
    Check(rocksdb::Status::Corruption("a version is malformed"), "reading the state machine");
    return;
  }
  newest.timestamp = timestamp;
  newest.present = true;
  newest.tombstone = version.tombstone;
  newest.expires_at_ms = version.expires_at_ms;
  newest.metadata = version.metadata;
  newest.by_transaction = version.transaction != 0;
  if (want_value) newest.value = version.value;
}

bool Evaluator::AnyLiveKey(const UserRange& range, std::uint64_t now_ms, bool want_value,
                           absl::FunctionRef<bool(std::string_view, const Newest&)> visit) {
  // What the batch has written lies over what the database has.
  const RowsByKey& written = Written();
  for (auto one = written.lower_bound(range.first());
       one != written.end() && one->first < range.past_last(); ++one) {
    if (range.PlaceOf(one->first) != UserRange::Place::kInside) continue;
    const Newest newest = ReadWritten(one->second, want_value);
    if (newest.Exists(now_ms) && visit(one->first, newest)) return true;
  }
  VersionIterator& rows = Rows();
  DeletedRuns::Finder deleted(caches_.deleted, TimestampAt(std::chrono::milliseconds(now_ms + 1)));
  VisibleRows newest_rows(rows);
  rows.Seek(range.first());
  while (rows.Valid() && rows.key().compare(range.past_last()) < 0) {
    std::string_view encoded;
    Timestamp version_timestamp;
    if (!SplitVersionKey({rows.key().data(), rows.key().size()}, encoded, version_timestamp)) {
      Check(rocksdb::Status::Corruption("a version key is malformed"), "reading a range");
      break;
    }
    if (const auto place = range.PlaceOf(encoded); place != UserRange::Place::kInside) {
      deleted.EndRunAt(encoded);
      range.SkipForward(rows, encoded, place);
      continue;
    }
    Newest newest;
    if (!written.contains(encoded)) ReadAt(rows, newest, want_value);
    if (!newest.tombstone) {
      deleted.EndRunAt(encoded);
      if (newest.Exists(now_ms) && visit(encoded, newest)) return true;
    } else if (const auto end = deleted.OnTombstone(encoded, version_timestamp)) {
      rows.Seek(*end);
      continue;
    }
    newest_rows.Next();
  }
  Check(rows.status(), "reading a range");
  if (failure_.ok()) deleted.EndRunAt(range.past_last());
  return false;
}

Status Evaluator::ExpireDue(Timestamp now, std::size_t slice_max) {
  const std::uint64_t now_ms = MillisecondsOf(now);
  const std::unique_ptr<rocksdb::Iterator> due =
      database_.Iterate(rocksdb::ReadOptions(), database_.meta());
  std::size_t slice = 0;
  // Not from the beginning of the index, where all that has expired lies until it is compacted.
  for (due->Seek(ExpiryKey(next_expiry_ms_, ""));
       due->Valid() && due->key()[0] == kExpiryPrefix && slice < slice_max; due->Next()) {
    const std::string_view key(due->key().data(), due->key().size());
    const std::string_view value(due->value().data(), due->value().size());
    if (key.size() < 9 || value.size() != 8) {
      return Error(Reason::kDataDamaged, "the index of expiring keys is malformed");
    }
    if (LoadOrdered64(key.data() + 1) > now_ms) break;
    ++slice;
    const std::string encoded(key.substr(9));
    // What a transaction puts there may have an earlier timestamp than now.
    if (locks_.AgainstWrite(encoded, TxnId())) continue;
    const Newest newest = Read(encoded, false);
    const bool same = newest.present && !newest.tombstone &&
                      newest.timestamp == Timestamp(LoadFixed64(value.data()));
    if (same && newest.expires_at_ms > now_ms) {
      Check(batch_.Put(database_.meta(), ExpiryKey(newest.expires_at_ms, encoded), due->value()),
            "building a write batch");
    } else if (same) {
      Tombstone(encoded, now, TxnId(), newest.expires_at_ms, &newest);
    }
    Check(batch_.Delete(database_.meta(), due->key()), "building a write batch");
    expired_.push_back({.timestamp = now, .key = encoded});
  }
  Check(due->status(), "reading the index of expiring keys");
  return failure_;
}

}  // namespace flotilla::kv
