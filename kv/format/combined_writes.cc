#include "kv/format/combined_writes.h"

#include "base/coding.h"
#include "kv/format/txn_parts.h"

namespace flotilla::kv {
namespace {

constexpr std::uint8_t kCombinedWithSession = 4;

bool ReadCombinedResult(Reader& reader, WriteResult& result) {
  std::uint8_t outcome = 0;
  std::uint64_t failed_op = 0;
  std::uint64_t actual_version = 0;
  if (!reader.Byte(outcome) || !reader.Varint(result.affected) || !reader.Varint(failed_op) ||
      failed_op > UINT32_MAX || !reader.Varint(actual_version)) {
    return false;
  }
  result.outcome = static_cast<WriteOutcome>(outcome);
  result.failed_op = static_cast<std::uint32_t>(failed_op);
  result.actual_version = Timestamp(actual_version);
  return result.outcome == WriteOutcome::kApplied || result.outcome == WriteOutcome::kTooLarge ||
         result.outcome == WriteOutcome::kConditionFailed;
}

bool ReadCombinedWrite(Reader& reader, CombinedWrite& write) {
  std::uint64_t position = 0;
  std::uint8_t kind = 0;
  if (!reader.Varint(position) || position >= kCombinedRequestsMax || !reader.Byte(kind)) {
    return false;
  }
  write.position = static_cast<std::uint32_t>(position);
  write.kind = static_cast<CombinedWrite::Kind>(kind & ~kCombinedWithSession);
  if (write.kind > CombinedWrite::Kind::kDelete) return false;
  if (write.kind == CombinedWrite::Kind::kPut &&
      !(reader.Prefixed(write.value) && reader.Varint(write.ttl_ms) &&
        reader.Varint(write.lease))) {
    return false;
  }
  return (kind & kCombinedWithSession) == 0 ||
         (ReadSession(reader, write.session) && ReadCombinedResult(reader, write.result));
}

}  // namespace

void AppendCombinedWrite(std::string& out, const CombinedWrite& write) {
  AppendVarint(out, write.position);
  out.push_back(static_cast<char>(static_cast<std::uint8_t>(write.kind) |
                                  (write.session.client ? kCombinedWithSession : 0)));
  if (write.kind == CombinedWrite::Kind::kPut) {
    AppendPrefixed(out, write.value);
    AppendVarint(out, write.ttl_ms);
    AppendVarint(out, write.lease);
  }
  if (!write.session.client) return;
  AppendSession(out, write.session);
  out.push_back(static_cast<char>(write.result.outcome));
  AppendVarint(out, write.result.affected);
  AppendVarint(out, write.result.failed_op);
  AppendVarint(out, write.result.actual_version.value());
}

std::vector<CombinedWrite> DecodeCombinedWrites(std::string_view bytes) {
  std::vector<CombinedWrite> writes;
  for (Reader reader(bytes); !reader.empty();) {
    const std::uint32_t next = writes.empty() ? 0 : writes.back().position + 1;
    CombinedWrite& write = writes.emplace_back();
    if (!ReadCombinedWrite(reader, write) || write.position < next) return {};
  }
  return writes;
}

}  // namespace flotilla::kv
