// Reports of lock waits, deadlocks and lists of transactions.

#include "base/coding.h"
#include "node/wire_v1/codec_parts.h"
#include "node/wire_v1/codecs.h"

namespace flotilla::wire_v1 {
namespace {

// One format, by which nodes of one version know each other.
constexpr std::uint8_t kReportFormat = 1;
constexpr std::uint64_t kCountMax = 100'000;

template <class One, class Append>
std::string Encode(const std::vector<One>& all, Append append) {
  std::string out(1, static_cast<char>(kReportFormat));
  AppendVarint(out, all.size());
  for (const One& one : all) append(out, one);
  return out;
}

template <class One, class Read>
bool ReadAll(Reader& reader, std::vector<One>& all, Read read) {
  std::uint64_t count = 0;
  if (!reader.Varint(count) || count > kCountMax) return false;
  for (std::uint64_t i = 0; i < count; ++i) {
    if (!read(reader, all.emplace_back())) return false;
  }
  return true;
}

template <class One, class Read>
StatusOr<std::vector<One>> Decode(std::string_view bytes, Read read) {
  Reader reader(bytes);
  std::uint8_t format = 0;
  std::vector<One> all;
  if (reader.Byte(format) && format == kReportFormat && ReadAll(reader, all, read) &&
      reader.empty()) {
    return all;
  }
  return Error(Reason::kBadRequest, "a peer sent a malformed lock report");
}

bool ReadFixedTxn(Reader& reader, kv::TxnId& txn) {
  std::uint64_t id = 0;
  if (!reader.Fixed64(id)) return false;
  txn = kv::TxnId(id);
  return true;
}

}  // namespace

void AppendLockOwner(std::string& out, const LockOwner& owner) {
  AppendFixed64(out, owner.txn.value());
  AppendVarint(out, owner.coordinator.value());
  AppendFixed64(out, owner.since.value());
}

bool ReadLockOwner(Reader& reader, LockOwner& owner) {
  std::uint64_t node = 0;
  if (!ReadFixedTxn(reader, owner.txn) || !reader.Varint(node) ||
      !ReadFixedTxn(reader, owner.since)) {
    return false;
  }
  owner.coordinator = NodeId(node);
  return true;
}

std::string EncodeWaits(const std::vector<ReportedWait>& waits) {
  return Encode(waits, [](std::string& out, const ReportedWait& wait) {
    AppendLockOwner(out, wait.waiter);
    AppendPrefixed(out, wait.key);
    AppendVarint(out, wait.for_whom.size());
    for (const LockOwner& owner : wait.for_whom) AppendLockOwner(out, owner);
  });
}

StatusOr<std::vector<ReportedWait>> DecodeWaits(std::string_view bytes) {
  return Decode<ReportedWait>(bytes, [](Reader& reader, ReportedWait& wait) {
    return ReadLockOwner(reader, wait.waiter) && ReadText(reader, wait.key) &&
           ReadAll(reader, wait.for_whom, ReadLockOwner);
  });
}

std::string EncodeDeadlocks(const std::vector<Deadlock>& deadlocks) {
  return Encode(deadlocks, [](std::string& out, const Deadlock& deadlock) {
    AppendFixed64(out, deadlock.victim.value());
    AppendVarint(out, deadlock.cycle.size());
    for (const Deadlock::Step& step : deadlock.cycle) {
      AppendLockOwner(out, step.waiter);
      AppendPrefixed(out, step.key);
    }
  });
}

StatusOr<std::vector<Deadlock>> DecodeDeadlocks(std::string_view bytes) {
  return Decode<Deadlock>(bytes, [](Reader& reader, Deadlock& deadlock) {
    return ReadFixedTxn(reader, deadlock.victim) &&
           ReadAll(reader, deadlock.cycle, [](Reader& steps, Deadlock::Step& step) {
             return ReadLockOwner(steps, step.waiter) && ReadText(steps, step.key);
           });
  });
}

std::string EncodeTxnIds(const std::vector<kv::TxnId>& txns) {
  return Encode(txns, [](std::string& out, kv::TxnId txn) { AppendFixed64(out, txn.value()); });
}

StatusOr<std::vector<kv::TxnId>> DecodeTxnIds(std::string_view bytes) {
  return Decode<kv::TxnId>(bytes, ReadFixedTxn);
}

}  // namespace flotilla::wire_v1
