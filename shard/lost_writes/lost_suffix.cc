#include "shard/lost_writes/lost_suffix.h"

#include <spdlog/fmt/fmt.h>

#include <charconv>
#include <utility>

#include "base/check.h"
#include "base/coding.h"
#include "base/crc32c.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

constexpr std::uint8_t kSuffixFormat = 1;

Status Foreign(const raft::Entry& entry, std::string_view what) {
  return Error(Reason::kDataDamaged, fmt::format("entry {} of term {} is not a valid proposal: {}",
                                                 entry.index.value(), entry.term.value(), what));
}

bool ReadPlain(std::string_view command, Timestamp timestamp, std::vector<LostWrite>& writes) {
  kv::CommandView view;
  if (!kv::DecodeCommand(command, view).ok()) return false;
  for (const kv::WriteOp& op : view.ops) {
    LostWrite& write = writes.emplace_back();
    write.timestamp = timestamp;
    write.keyspace = view.keyspace;
    write.kind = op.kind;
    write.key = op.key;
    write.value = op.value;
    write.end = op.end;
    write.ttl_ms = op.ttl_ms;
    write.conditional = op.condition != kv::ConditionKind::kNone || view.branches();
  }
  return true;
}

bool ReadStep(std::string_view command, Timestamp timestamp, std::vector<LostWrite>& writes) {
  kv::TxnCommand step;
  if (!kv::DecodeTxnCommand(command, step).ok()) return false;
  const auto* const prepare = std::get_if<kv::TxnPrepare>(&step.step);
  // No client was told of a combined commit that is lost.
  if (prepare == nullptr || !prepare->one_phase || prepare->combined != 0) return true;
  for (const kv::TxnWrite& one : prepare->writes) {
    LostWrite& write = writes.emplace_back();
    write.timestamp = timestamp;
    if (!kv::DecodeKey(one.key, write.keyspace, write.key)) return false;
    write.kind = one.deletes ? kv::WriteKind::kDelete : kv::WriteKind::kPut;
    write.value = one.value;
    write.ttl_ms = one.ttl_ms;
    write.conditional = true;  // it commits if nobody was in its way
    write.transaction = step.txn;
  }
  return true;
}

bool ParseNumber(std::string_view text, std::uint64_t& number) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number);
  return error == std::errc() && end == text.data() + text.size();
}

void AppendRecord(std::string& out, std::string_view head, std::string_view rest) {
  AppendFixed32(out, static_cast<std::uint32_t>(head.size() + rest.size()));
  AppendFixed32(out, ExtendCrc32c(Crc32c(head), rest));
  out.append(head);
  out.append(rest);
}

std::string EntryHead(const raft::Entry& entry) {
  std::string head;
  head.push_back(static_cast<char>(entry.kind));
  AppendVarint(head, entry.term.value());
  AppendVarint(head, entry.index.value());
  return head;
}

}  // namespace

std::string NameOf(const LostSuffix& suffix) {
  return fmt::format("{}-{}-{}", suffix.group.value(), suffix.term.value(), suffix.first.value());
}

bool ParseLostName(std::string_view name, LostSuffix& suffix) {
  const std::size_t first = name.find('-');
  if (first == std::string_view::npos) return false;
  const std::size_t second = name.find('-', first + 1);
  if (second == std::string_view::npos) return false;
  std::uint64_t group = 0;
  std::uint64_t term = 0;
  std::uint64_t index = 0;
  if (!ParseNumber(name.substr(0, first), group) ||
      !ParseNumber(name.substr(first + 1, second - first - 1), term) ||
      !ParseNumber(name.substr(second + 1), index)) {
    return false;
  }
  suffix.group = GroupId(group);
  suffix.term = raft::Term(term);
  suffix.first = raft::Index(index);
  return NameOf(suffix) == name;  // no "07-3-1"
}

StatusOr<std::vector<LostWrite>> ReadLostWrites(const raft::Entry& entry) {
  std::vector<LostWrite> writes;
  if (entry.kind != raft::EntryKind::kCommand) return writes;
  ASSIGN_OR_RETURN(kv::CommandBatchReader commands,
                   kv::CommandBatchReader::Open(entry.payload.view()));
  std::string_view command;
  Timestamp timestamp;
  while (commands.Next(command, timestamp)) {
    const bool known = kv::IsTxnCommand(command) ? ReadStep(command, timestamp, writes)
                                                 : ReadPlain(command, timestamp, writes);
    if (!known) return Foreign(entry, "unknown command");
  }
  RETURN_IF_ERROR(commands.status());
  return writes;
}

LostSuffix DescribeLost(GroupId group, const std::vector<raft::Entry>& entries) {
  CHECK(!entries.empty());
  LostSuffix suffix;
  suffix.group = group;
  suffix.term = entries.back().term;
  suffix.first = entries.front().index;
  suffix.entries = entries.size();
  for (const raft::Entry& entry : entries) {
    suffix.bytes += kLostFrameBytes + EntryHead(entry).size() + entry.payload.size();
    const StatusOr<std::vector<LostWrite>> writes = ReadLostWrites(entry);
    if (!writes.ok() || writes->empty()) continue;
    suffix.writes += writes->size();
    if (!suffix.oldest) suffix.oldest = writes->front().timestamp;
    suffix.newest = writes->back().timestamp;
  }
  return suffix;
}

std::string EncodeLostSuffix(const LostSuffix& suffix) {
  std::string contents(1, static_cast<char>(kSuffixFormat));
  AppendVarint(contents, suffix.group.value());
  AppendVarint(contents, suffix.term.value());
  AppendVarint(contents, suffix.first.value());
  AppendVarint(contents, suffix.entries);
  AppendVarint(contents, suffix.writes);
  AppendVarint(contents, suffix.bytes);
  AppendFixed64(contents, suffix.oldest.value());
  AppendFixed64(contents, suffix.newest.value());
  std::string record;
  AppendRecord(record, contents, {});
  return record;
}

void AppendLostEntry(std::string& out, const raft::Entry& entry) {
  AppendRecord(out, EntryHead(entry), entry.payload.view());
}

bool DecodeLostSuffix(std::string_view contents, LostSuffix& suffix) {
  Reader reader(contents);
  std::uint8_t format = 0;
  std::uint64_t oldest = 0;
  std::uint64_t newest = 0;
  if (!reader.Byte(format) || format != kSuffixFormat || !reader.Varint(suffix.group) ||
      !reader.Varint(suffix.term) || !reader.Varint(suffix.first) ||
      !reader.Varint(suffix.entries) || !reader.Varint(suffix.writes) ||
      !reader.Varint(suffix.bytes) || !reader.Fixed64(oldest) || !reader.Fixed64(newest)) {
    return false;
  }
  suffix.oldest = Timestamp(oldest);
  suffix.newest = Timestamp(newest);
  return reader.empty();
}

bool DecodeLostEntry(std::string_view contents, raft::Entry& entry) {
  Reader reader(contents);
  std::uint8_t kind = 0;
  if (!reader.Byte(kind) || kind > static_cast<std::uint8_t>(raft::kLastEntryKind) ||
      !reader.Varint(entry.term) || !reader.Varint(entry.index)) {
    return false;
  }
  entry.kind = static_cast<raft::EntryKind>(kind);
  entry.payload = Bytes(std::string(reader.rest()));
  return true;
}

}  // namespace flotilla
