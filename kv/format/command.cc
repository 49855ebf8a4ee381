#include "kv/format/command.h"

#include <fmt/format.h>

#include <utility>

#include "base/coding.h"
#include "kv/format/branch_codec.h"
#include "kv/format/txn_command.h"
#include "kv/types/limits.h"

namespace flotilla::kv {
namespace {

constexpr std::uint8_t kVersion = 1;
constexpr std::uint8_t kHasSession = 1;
constexpr std::uint8_t kHasSince = 2;
constexpr std::uint8_t kHasBranches = 4;
constexpr std::uint8_t kReadsRequired = 8;
constexpr std::uint8_t kHighLimits = 16;
constexpr std::uint8_t kLargeLeases = 32;
// Flags in the kind of a put.
constexpr std::uint8_t kHasLease = 16;
constexpr std::uint8_t kKeepsValue = 32;
constexpr std::uint8_t kKeepsLease = 64;

Status MalformedCommand(std::string_view what) {
  return Error(Reason::kBadRequest, fmt::format("malformed command: {}", what));
}

bool ReadCondition(Reader& reader, WriteOp& op) {
  switch (op.condition) {
    case ConditionKind::kNone:
    case ConditionKind::kAbsent:
    case ConditionKind::kExists:
      return true;
    case ConditionKind::kVersionIs: {
      std::uint64_t version = 0;
      if (!reader.Fixed64(version)) return false;
      op.condition_version = Timestamp(version);
      return true;
    }
    case ConditionKind::kValueIs:
      return reader.Prefixed(op.condition_value);
  }
  return false;
}

bool ReadPut(Reader& reader, std::uint8_t flags, WriteOp& op) {
  std::uint64_t registered_at = 0;
  op.lease = 0;
  if (!reader.Prefixed(op.value) || !reader.Varint(op.ttl_ms)) return false;
  if ((flags & kHasLease) != 0 && !(reader.Fixed64(op.lease) && reader.Fixed64(registered_at))) {
    return false;
  }
  op.registered_at = Timestamp(registered_at);
  op.keeps_value = (flags & kKeepsValue) != 0;
  op.keeps_lease = (flags & kKeepsLease) != 0;
  return op.ttl_ms == 0 || (op.lease == 0 && !op.keeps_lease);
}

bool ReadOp(Reader& reader, WriteOp& op) {
  std::uint8_t kind = 0;
  std::uint8_t condition = 0;
  if (!reader.Byte(kind) || !reader.Byte(condition) || !reader.Prefixed(op.key)) return false;
  const std::uint8_t flags = kind & (kHasLease | kKeepsValue | kKeepsLease);
  op.kind = static_cast<WriteKind>(kind - flags);
  if (flags != 0 && op.kind != WriteKind::kPut) return false;
  op.condition = static_cast<ConditionKind>(condition);
  switch (op.kind) {
    case WriteKind::kPut:
      if (!ReadPut(reader, flags, op)) return false;
      break;
    case WriteKind::kDelete:
      break;
    case WriteKind::kDeleteRange:
      if (!reader.Prefixed(op.end)) return false;
      break;
    default:
      return false;
  }
  return ReadCondition(reader, op);
}

// Whether a command has branches, without decoding it.
bool HasBranches(std::string_view encoded) {
  return encoded.size() > 1 && encoded[0] == kVersion && (encoded[1] & kHasBranches) != 0;
}

// All before the operations.
Status ReadHead(Reader& reader, CommandView& command, std::uint64_t& ops) {
  command.session = {};
  std::uint8_t version = 0;
  std::uint8_t flags = 0;
  std::uint64_t keyspace = 0;
  if (!reader.Byte(version) || version != kVersion) return MalformedCommand("unknown version");
  if (!reader.Byte(flags) || flags >= 2 * kLargeLeases || !reader.Varint(keyspace) ||
      keyspace > UINT32_MAX) {
    return MalformedCommand("invalid header");
  }
  command.keyspace = KeyspaceId(static_cast<std::uint32_t>(keyspace));
  command.reads_required = (flags & kReadsRequired) != 0;
  command.high_limits = (flags & kHighLimits) != 0;
  command.large_leases = (flags & kLargeLeases) != 0;
  if ((flags & kHasSession) != 0) {
    std::uint64_t client = 0;
    if (!reader.Fixed64(client) || !reader.Varint(command.session.sequence) ||
        !reader.Varint(command.session.acknowledged_below)) {
      return MalformedCommand("invalid session");
    }
    command.session.client = ClientId(client);
  }
  if ((flags & kHasSince) != 0) {
    std::uint64_t since = 0;
    if (!reader.Fixed64(since)) return MalformedCommand("invalid session");
    command.session.since = Timestamp(since);
  }
  if (!reader.Varint(ops) || ops > kBatchOpsMax) return MalformedCommand("invalid operation count");
  return absl::OkStatus();
}

void AppendOp(std::string& out, const WriteOp& op) {
  out.push_back(
      static_cast<char>(static_cast<std::uint8_t>(op.kind) | (op.lease != 0 ? kHasLease : 0) |
                        (op.keeps_value ? kKeepsValue : 0) | (op.keeps_lease ? kKeepsLease : 0)));
  out.push_back(static_cast<char>(op.condition));
  AppendPrefixed(out, op.key);
  if (op.kind == WriteKind::kPut) {
    AppendPrefixed(out, op.value);
    AppendVarint(out, op.ttl_ms);
    if (op.lease != 0) {
      AppendFixed64(out, op.lease);
      AppendFixed64(out, op.registered_at.value());
    }
  } else if (op.kind == WriteKind::kDeleteRange) {
    AppendPrefixed(out, op.end);
  }
  if (op.condition == ConditionKind::kVersionIs) {
    AppendFixed64(out, op.condition_version.value());
  } else if (op.condition == ConditionKind::kValueIs) {
    AppendPrefixed(out, op.condition_value);
  }
}

Status CheckKey(std::string_view key, std::string_view what) {
  if (key.size() <= kKeyBytesMax) return absl::OkStatus();
  return Error(Reason::kKeyTooLarge,
               fmt::format("{} has {} bytes; at most {} are allowed: shorten it", what, key.size(),
                           kKeyBytesMax));
}

Status CheckSpan(const KeySpan& span) {
  if (!span.is_range) {
    if (!span.key.empty()) return CheckKey(span.key, "the key");
    return Error(Reason::kBadRequest, "the key is empty: a key must have at least one byte");
  }
  RETURN_IF_ERROR(CheckKey(span.key, "the start of the range"));
  RETURN_IF_ERROR(CheckKey(span.end, "the end of the range"));
  if (span.end.empty() || span.end > span.key) return absl::OkStatus();
  return Error(Reason::kBadRange,
               "the range is empty: its end (exclusive) must be greater than its start");
}

Status CheckValueSize(std::size_t bytes) {
  if (bytes <= kValueBytesMax) return absl::OkStatus();
  return Error(
      Reason::kValueTooLarge,
      fmt::format("the value has {} bytes; at most {} are allowed: split it across several keys",
                  bytes, kValueBytesMax));
}

Status CheckOp(const WriteOp& op) {
  RETURN_IF_ERROR(CheckSpan(op.keys()));
  if (op.kind != WriteKind::kDeleteRange) {
    return CheckValueSize(std::max(op.value.size(), op.condition_value.size()));
  }
  if (op.condition == ConditionKind::kNone) return absl::OkStatus();
  return Error(Reason::kBadRequest, "a range delete cannot have a condition");
}

// Adds the size of the comparisons and reads to `bytes`.
Status CheckBranches(const CommandView& command, std::size_t& bytes) {
  if (!BranchesAreWellFormed(command)) return MalformedCommand("invalid branches");
  for (const Predicate& predicate : command.predicates) {
    for (const Comparison& one : predicate.comparisons) {
      RETURN_IF_ERROR(CheckSpan(one.keys));
      RETURN_IF_ERROR(CheckValueSize(one.value.size()));
      bytes += one.keys.key.size() + one.keys.end.size() + one.value.size();
    }
  }
  for (const BranchRead& read : command.reads) {
    RETURN_IF_ERROR(CheckSpan({read.key}));
    bytes += read.key.size();
  }
  return absl::OkStatus();
}

}  // namespace

Status ValidateCommand(const CommandView& command) {
  if (command.ops.size() > kBatchOpsMax) {
    return Error(Reason::kBatchTooLarge,
                 fmt::format("the batch has {} operations; at most {} are allowed: split it",
                             command.ops.size(), kBatchOpsMax));
  }
  if (command.ops.empty()) return Error(Reason::kBadRequest, "the batch has no operations");
  std::size_t bytes = 0;
  for (const WriteOp& op : command.ops) {
    RETURN_IF_ERROR(CheckOp(op));
    bytes += op.key.size() + op.value.size() + op.end.size() + op.condition_value.size();
  }
  RETURN_IF_ERROR(CheckBranches(command, bytes));
  if (bytes > kBatchBytesMax) {
    return Error(Reason::kBatchTooLarge,
                 fmt::format("the batch has {} bytes of keys and values; at most {} are allowed: "
                             "split it",
                             bytes, kBatchBytesMax));
  }
  const Session& session = command.session;
  if (static_cast<bool>(session.client) != (session.sequence != 0)) {
    return Error(Reason::kBadRequest,
                 "a client id and a sequence number (starting at 1) must be set together");
  }
  if (session.acknowledged_below > session.sequence) {
    return Error(Reason::kBadRequest,
                 "acknowledged_below must not exceed the sequence number of the write itself");
  }
  return absl::OkStatus();
}

bool PeekCommand(std::string_view encoded, KeyspaceId& keyspace, std::string_view& first_key) {
  Reader reader(encoded);
  CommandView command;
  std::uint64_t ops = 0;
  WriteOp first;
  if (!ReadHead(reader, command, ops).ok() || ops == 0 || !ReadOp(reader, first)) return false;
  keyspace = command.keyspace;
  first_key = first.key;
  return true;
}

bool DeletesRanges(std::string_view encoded) {
  if (IsTxnCommand(encoded)) return false;
  Reader reader(encoded);
  CommandView command;
  std::uint64_t ops = 0;
  if (!ReadHead(reader, command, ops).ok()) return false;
  for (WriteOp op; ops > 0 && ReadOp(reader, op); --ops) {
    if (op.kind == WriteKind::kDeleteRange) return true;
  }
  return false;
}

bool ComparesRanges(std::string_view encoded) {
  CommandView command;
  return HasBranches(encoded) && DecodeCommand(encoded, command).ok() &&
         AnySpan(command,
                 [](const KeySpan& span, bool written) { return span.is_range && !written; });
}

void AppendCommand(std::string& out, const CommandView& command) {
  const bool session = static_cast<bool>(command.session.client);
  out.push_back(static_cast<char>(kVersion));
  const bool since = session && command.session.since;
  out.push_back(static_cast<char>(
      (session ? kHasSession : 0) | (since ? kHasSince : 0) |
      (command.branches() ? kHasBranches : 0) | (command.reads_required ? kReadsRequired : 0) |
      (command.high_limits ? kHighLimits : 0) | (command.large_leases ? kLargeLeases : 0)));
  AppendVarint(out, command.keyspace.value());
  if (session) {
    AppendFixed64(out, command.session.client.value());
    AppendVarint(out, command.session.sequence);
    AppendVarint(out, command.session.acknowledged_below);
  }
  if (since) AppendFixed64(out, command.session.since.value());
  AppendVarint(out, command.ops.size());
  for (const WriteOp& op : command.ops) AppendOp(out, op);
  if (command.branches()) AppendBranches(out, command);
}

std::string EncodeCommand(const CommandView& command) {
  std::size_t bytes = 48;
  for (const WriteOp& op : command.ops) {
    bytes += op.key.size() + op.value.size() + op.end.size() + op.condition_value.size() + 32;
  }
  std::string out;
  out.reserve(bytes);
  AppendCommand(out, command);
  return out;
}

Status DecodeCommand(std::string_view bytes, CommandView& command) {
  command.ops.clear();
  command.predicates.clear();
  command.reads.clear();
  Reader reader(bytes);
  std::uint64_t count = 0;
  RETURN_IF_ERROR(ReadHead(reader, command, count));
  for (std::uint64_t i = 0; i < count; ++i) {
    if (!ReadOp(reader, command.ops.emplace_back())) return MalformedCommand("invalid operation");
  }
  if (HasBranches(bytes) && !ReadBranches(reader, command)) {
    return MalformedCommand("invalid branches");
  }
  if (!reader.empty()) return MalformedCommand("trailing bytes");
  return absl::OkStatus();
}

CommandBatchWriter::CommandBatchWriter(Timestamp first) {
  payload_.push_back(static_cast<char>(kVersion));
  AppendFixed64(payload_, first.value());
}

void CommandBatchWriter::Reserve(std::size_t commands, std::size_t bytes) {
  constexpr std::size_t kLengthBytesMax = 4;
  payload_.reserve(payload_.size() + commands * kLengthBytesMax + bytes);
}

void CommandBatchWriter::Add(std::string_view encoded_command) {
  AppendPrefixed(payload_, encoded_command);
  ++count_;
}

Bytes CommandBatchWriter::Finish() && { return Bytes(std::move(payload_)); }

Bytes CommandBatchWriter::FinishAt(Timestamp first) {
  std::ranges::copy(CommandBatchWriter(first).payload_, payload_.begin());
  count_ = 0;
  return Bytes(std::move(payload_));
}

StatusOr<CommandBatchReader> CommandBatchReader::Open(std::string_view payload) {
  Reader reader(payload);
  std::uint8_t version = 0;
  std::uint64_t first = 0;
  if (!reader.Byte(version) || version != kVersion || !reader.Fixed64(first)) {
    return Error(Reason::kDataDamaged, "a log entry is not a command batch in a supported format");
  }
  CommandBatchReader batch;
  batch.rest_ = reader.rest();
  batch.first_ = Timestamp(first);
  return batch;
}

bool CommandBatchReader::Next(std::string_view& encoded_command, Timestamp& timestamp) {
  if (rest_.empty()) return false;
  Reader reader(rest_);
  if (!reader.Prefixed(encoded_command)) {
    damaged_ = true;
    rest_ = {};
    return false;
  }
  rest_ = reader.rest();
  timestamp = first_ + next_;
  next_ += TimestampsOf(encoded_command);
  return true;
}

Status CommandBatchReader::status() const {
  if (!damaged_) return absl::OkStatus();
  return Error(Reason::kDataDamaged, "a log entry ends in the middle of a command");
}

}  // namespace flotilla::kv
