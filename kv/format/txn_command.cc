#include "kv/format/txn_command.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "kv/format/combined_writes.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/read_all.h"
#include "kv/format/txn_parts.h"
#include "kv/types/leases.h"
#include "kv/types/limits.h"

namespace flotilla::kv {
namespace {

constexpr std::uint8_t kTxnVersion = 2;

enum Kind : std::uint8_t {
  kPrepare = 0,
  kFence,
  kDecide,
  kResolve,
  kForget,
  kDecline,
  kIngest,
  kSeal,
  kRelease
};

constexpr std::uint8_t kDeletes = 1;
// A put whose lease is stored in place of the TTL.
constexpr std::uint8_t kPutsWithLease = 2;
constexpr std::uint8_t kOnePhase = 1;
constexpr std::uint8_t kTxnHasSession = 2;
constexpr std::uint8_t kNarrow = 4;   // its ranges have user's keys
constexpr std::uint8_t kExpires = 8;  // some of what it writes does
constexpr std::uint8_t kNoWait = 16;
// The number of requests follows the flags.
constexpr std::uint8_t kCombined = 32;
// Deletions follow the ranges.
constexpr std::uint8_t kHasDeletions = 64;

struct Encoder {
  std::string& out;

  void operator()(const TxnPrepare& prepare) const {
    out.push_back(static_cast<char>(prepare.isolation));
    const bool narrow = std::any_of(prepare.ranges.begin(), prepare.ranges.end(),
                                    [](const TxnRange& range) { return range.narrow(); });
    const bool expires = std::any_of(prepare.writes.begin(), prepare.writes.end(),
                                     [](const TxnWrite& write) { return write.ttl_ms != 0; });
    out.push_back(static_cast<char>(
        (prepare.one_phase ? kOnePhase : 0) | (prepare.no_wait ? kNoWait : 0) |
        (prepare.combined != 0 ? kCombined : 0) | (prepare.session ? kTxnHasSession : 0) |
        (narrow ? kNarrow : 0) | (expires ? kExpires : 0) |
        (prepare.deletions.empty() ? 0 : kHasDeletions)));
    if (prepare.combined != 0) AppendVarint(out, prepare.combined);
    AppendPrefixed(out, prepare.anchor);
    AppendVarint(out, prepare.part);
    AppendVarint(out, prepare.valid_until_ms);
    AppendVarint(out, prepare.coordinator.value());
    AppendFixed64(out, prepare.as_of.value());
    AppendVarint(out, prepare.writes.size());
    for (const TxnWrite& write : prepare.writes) {
      out.push_back(write.deletes ? kDeletes : write.lease != 0 ? kPutsWithLease : 0);
      AppendPrefixed(out, write.key);
      if (write.deletes) continue;
      AppendPrefixed(out, write.value);
      AppendVarint(out, write.lease != 0 ? write.lease : write.ttl_ms);
    }
    AppendVarint(out, prepare.checks.size());
    for (const TxnCheck& check : prepare.checks) {
      AppendPrefixed(out, check.key);
      out.push_back(check.exact ? 1 : 0);
      if (check.exact) AppendFixed64(out, check.version.value());
    }
    AppendVarint(out, prepare.ranges.size());
    for (const TxnRange& range : prepare.ranges) {
      AppendPrefixed(out, range.start);
      AppendPrefixed(out, range.end);
      AppendFixed64(out, range.as_of.value());
      if (!narrow) continue;
      AppendPrefixed(out, range.user_start);
      AppendPrefixed(out, range.user_end);
    }
    if (!prepare.deletions.empty()) AppendVarint(out, prepare.deletions.size());
    for (const TxnDeletion& deletion : prepare.deletions) {
      AppendPrefixed(out, deletion.start);
      AppendPrefixed(out, deletion.end);
      AppendVarint(out, deletion.step_bytes);
    }
    AppendTxnParts(out, prepare.parts);
    if (prepare.session) AppendTxnSession(out, prepare.session);
  }
  void operator()(const TxnFence& fence) const {
    AppendVarint(out, fence.part);
    AppendVarint(out, fence.valid_until_ms);
  }
  void operator()(const TxnDecide& decide) const {
    AppendFixed64(out, decide.commit.value());
    AppendVarint(out, decide.valid_until_ms);
    out.push_back(decide.if_absent ? 1 : 0);
    AppendPrefixed(out, decide.last);
  }
  void operator()(const TxnResolve& resolve) const {
    AppendFixed64(out, resolve.commit.value());
    AppendPrefixed(out, resolve.last);
  }
  void operator()(const TxnForget& forget) const {
    AppendVarint(out, forget.others.size());
    for (const auto& [anchor, txn] : forget.others) {
      AppendPrefixed(out, anchor);
      AppendFixed64(out, txn.value());
    }
  }
  void operator()(const TxnDecline& decline) const {
    AppendSession(out, decline.session);
    out.push_back(static_cast<char>(decline.outcome));
    AppendFixed64(out, decline.seen_at.value());
    AppendVarint(out, decline.failed_op);
    AppendFixed64(out, decline.actual_version.value());
  }
  void operator()(const TxnIngest& ingest) const {
    AppendPrefixed(out, ingest.last);
    AppendVarint(out, ingest.valid_until_ms);
    AppendPrefixed(out, ingest.block);
  }
  void operator()(const TxnSeal& seal) const { AppendFixed64(out, seal.lease); }
  void operator()(const TxnRelease& release) const {
    AppendFixed64(out, release.commit.value());
    AppendVarint(out, release.part);
    AppendPrefixed(out, release.last);
  }
};

// Enough for most, so that values are copied once.
std::size_t RoomFor(const TxnCommand& command) {
  constexpr std::size_t kHeadBytes = 48;
  constexpr std::size_t kWriteHeadBytes = 8;
  std::size_t bytes = kHeadBytes + 2 * command.key.size();
  const auto* const prepare = std::get_if<TxnPrepare>(&command.step);
  if (prepare == nullptr) return bytes;
  for (const TxnWrite& write : prepare->writes) {
    bytes += kWriteHeadBytes + write.key.size() + write.value.size();
  }
  for (const TxnPart& part : prepare->parts) bytes += part.first.size() + part.last.size();
  return bytes;
}

bool ReadBool(Reader& reader, bool& value) {
  std::uint8_t byte = 0;
  if (!reader.Byte(byte) || byte > 1) return false;
  value = byte != 0;
  return true;
}

bool ReadTimestamp(Reader& reader, Timestamp& timestamp) {
  std::uint64_t value = 0;
  if (!reader.Fixed64(value)) return false;
  timestamp = Timestamp(value);
  return true;
}

bool ReadNode(Reader& reader, NodeId& node) {
  std::uint64_t value = 0;
  if (!reader.Varint(value)) return false;
  node = NodeId(value);
  return true;
}

bool ReadRecordPlace(Reader& reader, std::pair<std::string_view, TxnId>& place) {
  std::uint64_t txn = 0;
  if (!reader.Prefixed(place.first) || !reader.Fixed64(txn)) return false;
  place.second = TxnId(txn);
  return true;
}

bool ReadPart(Reader& reader, std::uint32_t& part) {
  std::uint64_t value = 0;
  if (!reader.Varint(value) || value >= kTxnPartsMax) return false;
  part = static_cast<std::uint32_t>(value);
  return true;
}

bool ReadWrite(Reader& reader, TxnWrite& write) {
  std::uint8_t kind = 0;
  if (!reader.Byte(kind) || kind > kPutsWithLease) return false;
  write = {.deletes = kind == kDeletes};
  if (!reader.Prefixed(write.key)) return false;
  return write.deletes || (reader.Prefixed(write.value) &&
                           reader.Varint(kind == kPutsWithLease ? write.lease : write.ttl_ms));
}

bool ReadCheck(Reader& reader, TxnCheck& check) {
  return reader.Prefixed(check.key) && ReadBool(reader, check.exact) &&
         (!check.exact || ReadTimestamp(reader, check.version));
}

bool ReadRange(Reader& reader, TxnRange& range) {
  return reader.Prefixed(range.start) && reader.Prefixed(range.end) && range.start < range.end &&
         ReadTimestamp(reader, range.as_of);
}

bool ReadNarrowRange(Reader& reader, TxnRange& range) {
  return ReadRange(reader, range) && reader.Prefixed(range.user_start) &&
         reader.Prefixed(range.user_end);
}

bool ReadDeletion(Reader& reader, TxnDeletion& deletion) {
  return reader.Prefixed(deletion.start) && reader.Prefixed(deletion.end) &&
         deletion.start < deletion.end && reader.Varint(deletion.step_bytes) &&
         deletion.step_bytes > 0;
}

// What comes before its rows.
bool ReadPrepareHead(Reader& reader, TxnPrepare& prepare, std::uint8_t& flags) {
  std::uint8_t isolation = 0;
  if (!reader.Byte(isolation) || isolation < 1 ||
      isolation > static_cast<std::uint8_t>(Isolation::kSerializable)) {
    return false;
  }
  prepare.isolation = static_cast<Isolation>(isolation);
  if (!reader.Byte(flags) || flags >= 2 * kHasDeletions) return false;
  if ((flags & kHasDeletions) != 0 && (flags & (kOnePhase | kCombined)) != 0) return false;
  if ((flags & kCombined) != 0) {
    std::uint64_t requests = 0;
    if (!reader.Varint(requests) || requests == 0 || requests > kCombinedRequestsMax) return false;
    prepare.combined = static_cast<std::uint32_t>(requests);
  }
  prepare.one_phase = (flags & kOnePhase) != 0;
  prepare.no_wait = (flags & kNoWait) != 0;
  return reader.Prefixed(prepare.anchor) && ReadPart(reader, prepare.part) &&
         reader.Varint(prepare.valid_until_ms) && ReadNode(reader, prepare.coordinator) &&
         ReadTimestamp(reader, prepare.as_of);
}

bool HasValidLists(const TxnPrepare& prepare) {
  return std::ranges::all_of(prepare.writes, [&](const TxnWrite& write) {
    const std::vector<CombinedWrite> list = DecodeCombinedWrites(write.value);
    return !list.empty() && list.back().position < prepare.combined;
  });
}

bool Read(Reader& reader, TxnPrepare& prepare) {
  std::uint8_t flags = 0;
  if (!ReadPrepareHead(reader, prepare, flags)) return false;
  const auto read_range = (flags & kNarrow) != 0 ? ReadNarrowRange : ReadRange;
  return ReadAll(reader, prepare.writes, ReadWrite) && ReadAll(reader, prepare.checks, ReadCheck) &&
         ReadAll(reader, prepare.ranges, read_range) &&
         ((flags & kHasDeletions) == 0 ||
          (ReadAll(reader, prepare.deletions, ReadDeletion) && !prepare.deletions.empty())) &&
         ReadTxnParts(reader, prepare.parts) &&
         ((flags & kTxnHasSession) == 0 || ReadTxnSession(reader, prepare.session)) &&
         (prepare.combined == 0 || HasValidLists(prepare));
}

bool Read(Reader& reader, TxnFence& fence) {
  return ReadPart(reader, fence.part) && reader.Varint(fence.valid_until_ms);
}

bool Read(Reader& reader, TxnDecide& decide) {
  return ReadTimestamp(reader, decide.commit) && reader.Varint(decide.valid_until_ms) &&
         ReadBool(reader, decide.if_absent) && reader.Prefixed(decide.last);
}

bool Read(Reader& reader, TxnResolve& resolve) {
  return ReadTimestamp(reader, resolve.commit) && reader.Prefixed(resolve.last);
}

bool Read(Reader& reader, TxnForget& forget) {
  return ReadAll(reader, forget.others, ReadRecordPlace);
}

bool Read(Reader& reader, TxnDecline& decline) {
  std::uint8_t outcome = 0;
  std::uint64_t failed_op = 0;
  if (!ReadSession(reader, decline.session) || !reader.Byte(outcome) ||
      !ReadTimestamp(reader, decline.seen_at) || !reader.Varint(failed_op) ||
      (failed_op >= kBatchOpsMax &&
       (failed_op < static_cast<std::uint32_t>(GuardFailure::kLeaseFull) ||
        failed_op > UINT32_MAX))) {
    return false;
  }
  decline.outcome = static_cast<WriteOutcome>(outcome);
  if (decline.outcome != WriteOutcome::kConditionFailed &&
      decline.outcome != WriteOutcome::kTooLarge && decline.outcome != WriteOutcome::kApplied) {
    return false;
  }
  decline.failed_op = static_cast<std::uint32_t>(failed_op);
  return ReadTimestamp(reader, decline.actual_version);
}

bool Read(Reader& reader, TxnIngest& ingest) {
  return reader.Prefixed(ingest.last) && reader.Varint(ingest.valid_until_ms) &&
         reader.Prefixed(ingest.block);
}

bool Read(Reader& reader, TxnSeal& seal) { return reader.Fixed64(seal.lease); }

bool Read(Reader& reader, TxnRelease& release) {
  return ReadTimestamp(reader, release.commit) && release.commit &&
         ReadPart(reader, release.part) && reader.Prefixed(release.last);
}

template <class Step>
bool ReadStep(Reader& reader, TxnCommand& command) {
  return Read(reader, command.step.emplace<Step>());
}

bool ReadHead(Reader& reader, std::uint8_t& kind, std::string_view& key, TxnId& txn) {
  std::uint8_t version = 0;
  std::uint64_t id = 0;
  if (!reader.Byte(version) || version != kTxnVersion || !reader.Byte(kind) ||
      !reader.Prefixed(key) || !reader.Fixed64(id)) {
    return false;
  }
  txn = TxnId(id);
  return !key.empty() && txn;
}

bool ReadStepOf(std::uint8_t kind, Reader& reader, TxnCommand& command) {
  switch (kind) {
    case kPrepare:
      return ReadStep<TxnPrepare>(reader, command);
    case kFence:
      return ReadStep<TxnFence>(reader, command);
    case kDecide:
      return ReadStep<TxnDecide>(reader, command);
    case kResolve:
      return ReadStep<TxnResolve>(reader, command);
    case kForget:
      return ReadStep<TxnForget>(reader, command);
    case kDecline:
      return ReadStep<TxnDecline>(reader, command);
    case kIngest:
      return command.key.size() > kKeyspaceBytes && ReadStep<TxnIngest>(reader, command);
    case kSeal:
      return ReadStep<TxnSeal>(reader, command);
    case kRelease:
      return ReadStep<TxnRelease>(reader, command);
    default:
      return false;
  }
}

struct PrepareHead {
  TxnId txn;
  TxnPrepare prepare;  // without its rows
  std::uint8_t flags = 0;
};

// False: it is another step.
bool PeekPrepare(std::string_view encoded, PrepareHead& head) {
  Reader reader(encoded);
  std::uint8_t kind = 0;
  std::string_view key;
  return ReadHead(reader, kind, key, head.txn) && kind == kPrepare &&
         ReadPrepareHead(reader, head.prepare, head.flags);
}

// Whether it may have a timestamp that was given out before it came: one later than all that it has
// seen (of weaker levels the command does not say that), if no time to live begins with it.
// The requests of a combined commit may have arrived after its transaction began.
bool MayHave(Timestamp at, const PrepareHead& head) {
  return head.prepare.isolation >= Isolation::kRepeatableRead &&
         (head.flags & (kExpires | kCombined | kHasDeletions)) == 0 &&
         at > std::max(head.prepare.as_of, Timestamp(head.txn.value()));
}

}  // namespace

bool IsTxnCommand(std::string_view encoded) {
  return !encoded.empty() && static_cast<std::uint8_t>(encoded.front()) == kTxnVersion;
}

bool IsIngestCommand(std::string_view encoded) {
  return IsTxnCommand(encoded) && encoded.size() > 1 && encoded[1] == kIngest;
}

bool IsIngestBatch(std::string_view payload) {
  StatusOr<CommandBatchReader> reader = CommandBatchReader::Open(payload);
  std::string_view encoded;
  Timestamp timestamp;
  return reader.ok() && reader->Next(encoded, timestamp) && IsIngestCommand(encoded) &&
         reader->empty();
}

std::string EncodeTxnCommand(const TxnCommand& command) {
  std::string out;
  out.reserve(RoomFor(command));
  out.push_back(static_cast<char>(kTxnVersion));
  out.push_back(static_cast<char>(command.step.index()));
  AppendPrefixed(out, command.key);
  AppendFixed64(out, command.txn.value());
  std::visit(Encoder{out}, command.step);
  return out;
}

Status DecodeTxnCommand(std::string_view encoded, TxnCommand& command) {
  Reader reader(encoded);
  std::uint8_t kind = 0;
  if (ReadHead(reader, kind, command.key, command.txn) && ReadStepOf(kind, reader, command) &&
      reader.empty()) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest, "malformed transaction command");
}

bool PeekTxnCommand(std::string_view encoded, std::string_view& key) {
  Reader reader(encoded);
  std::uint8_t kind = 0;
  TxnId txn;
  return ReadHead(reader, kind, key, txn);
}

bool PeekOnePhase(std::string_view encoded, TxnId& txn) {
  PrepareHead head;
  if (!PeekPrepare(encoded, head)) return false;
  txn = head.txn;
  return head.prepare.one_phase;
}

bool MayCommitAt(std::string_view encoded, Timestamp at) {
  PrepareHead head;
  return PeekPrepare(encoded, head) && head.prepare.one_phase && MayHave(at, head);
}

Timestamp BroughtTimestamp(std::string_view encoded) {
  PrepareHead head;
  if (!PeekPrepare(encoded, head)) return {};
  const Timestamp brought = Timestamp(head.txn.value()) + 1;
  return MayHave(brought, head) ? brought : Timestamp();
}

std::uint32_t TimestampsOf(std::string_view encoded) {
  if (!IsTxnCommand(encoded)) return 1;
  PrepareHead head;
  return PeekPrepare(encoded, head) ? std::max(head.prepare.combined, 1U) : 1;
}

std::optional<Timestamp> UntimedFloor(std::string_view encoded) {
  if (!IsTxnCommand(encoded) || encoded.size() < 2 || encoded[1] == kPrepare) return std::nullopt;
  TxnCommand command;
  if (!DecodeTxnCommand(encoded, command).ok()) return std::nullopt;
  return UntimedFloor(command);
}

std::optional<Timestamp> UntimedFloor(const TxnCommand& command) {
  if (const auto* decide = std::get_if<TxnDecide>(&command.step)) return decide->commit;
  if (const auto* resolve = std::get_if<TxnResolve>(&command.step)) return resolve->commit;
  if (const auto* release = std::get_if<TxnRelease>(&command.step)) return release->commit;
  const auto* const decline = std::get_if<TxnDecline>(&command.step);
  const bool looks_up = decline != nullptr && decline->outcome == WriteOutcome::kApplied;
  if (looks_up || std::holds_alternative<TxnFence>(command.step)) return Timestamp();
  return std::nullopt;
}

bool PeekTxnId(std::string_view encoded, TxnId& txn) {
  Reader reader(encoded);
  std::uint8_t kind = 0;
  std::string_view key;
  return ReadHead(reader, kind, key, txn);
}

}  // namespace flotilla::kv
