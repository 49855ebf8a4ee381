#include "shard/wire/wait_report.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include "flotilla/internal/member_calls.pb.h"
#include "kv/format/key_codec.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

// Of every list in a report.
constexpr int kReportEntriesMax = 100'000;

std::string Readable(std::string_view encoded) {
  kv::KeyspaceId keyspace;
  std::string key;
  if (!kv::DecodeKey(encoded, keyspace, key)) key = encoded;
  return absl::CHexEscape(key);
}

Status MalformedLockReport() {
  return Error(Reason::kBadRequest, "a peer sent a malformed lock report");
}

}  // namespace

std::string EncodeWaits(const std::vector<ReportedWait>& waits) {
  internal::WaitsRequest out;
  for (const ReportedWait& wait : waits) {
    internal::WaitsRequest::Wait& one = *out.add_waits();
    ToMessage(wait.waiter, *one.mutable_waiter());
    one.set_key(wait.key);
    for (const LockOwner& owner : wait.for_whom) ToMessage(owner, *one.add_blockers());
  }
  return out.SerializeAsString();
}

StatusOr<std::vector<ReportedWait>> DecodeWaits(std::string_view bytes) {
  internal::WaitsRequest in;
  if (!ParseMessage(bytes, in) || in.waits_size() > kReportEntriesMax) return MalformedLockReport();
  std::vector<ReportedWait> waits;
  for (const internal::WaitsRequest::Wait& one : in.waits()) {
    if (one.blockers_size() > kReportEntriesMax) return MalformedLockReport();
    ReportedWait& wait = waits.emplace_back();
    wait.waiter = FromMessage(one.waiter());
    wait.key = one.key();
    for (const auto& owner : one.blockers()) wait.for_whom.push_back(FromMessage(owner));
  }
  return waits;
}

std::string EncodeDeadlocks(const std::vector<Deadlock>& deadlocks) {
  internal::WaitsResponse out;
  for (const Deadlock& deadlock : deadlocks) {
    internal::WaitsResponse::Deadlock& one = *out.add_deadlocks();
    one.set_victim_txn_id(deadlock.victim.value());
    for (const Deadlock::Step& step : deadlock.cycle) {
      internal::WaitsResponse::Step& added = *one.add_cycle();
      ToMessage(step.waiter, *added.mutable_waiter());
      added.set_key(step.key);
    }
  }
  return out.SerializeAsString();
}

StatusOr<std::vector<Deadlock>> DecodeDeadlocks(std::string_view bytes) {
  internal::WaitsResponse in;
  if (!ParseMessage(bytes, in) || in.deadlocks_size() > kReportEntriesMax) {
    return MalformedLockReport();
  }
  std::vector<Deadlock> deadlocks;
  for (const internal::WaitsResponse::Deadlock& one : in.deadlocks()) {
    if (one.cycle_size() > kReportEntriesMax) return MalformedLockReport();
    Deadlock& deadlock = deadlocks.emplace_back();
    deadlock.victim = kv::TxnId(one.victim_txn_id());
    for (const internal::WaitsResponse::Step& step : one.cycle()) {
      deadlock.cycle.push_back({.waiter = FromMessage(step.waiter()), .key = step.key()});
    }
  }
  return deadlocks;
}

std::string EncodeTxnIds(const std::vector<kv::TxnId>& txns) {
  internal::TxnIdList out;
  for (const kv::TxnId txn : txns) out.add_txn_ids(txn.value());
  return out.SerializeAsString();
}

StatusOr<std::vector<kv::TxnId>> DecodeTxnIds(std::string_view bytes) {
  internal::TxnIdList in;
  if (!ParseMessage(bytes, in) || in.txn_ids_size() > kReportEntriesMax) {
    return MalformedLockReport();
  }
  return std::vector<kv::TxnId>(in.txn_ids().begin(), in.txn_ids().end());
}

Status DeadlockError(const Deadlock& deadlock) {
  std::string cycle;
  std::string txns;
  for (std::size_t i = 0; i < deadlock.cycle.size(); ++i) {
    const Deadlock::Step& step = deadlock.cycle[i];
    const Deadlock::Step& next = deadlock.cycle[(i + 1) % deadlock.cycle.size()];
    cycle += fmt::format(
        "{}transaction {} waits for key '{}', which transaction {} holds or is queued for",
        i == 0 ? "" : "; ", step.waiter.txn.value(), Readable(step.key), next.waiter.txn.value());
    txns += fmt::format("{}{}", i == 0 ? "" : ",", step.waiter.txn.value());
  }
  return Error(Reason::kDeadlock,
               fmt::format("the transaction was rolled back because it is the youngest in a "
                           "deadlock: {}; retry the transaction",
                           cycle),
               {{"cycle", txns}, {"transaction", std::to_string(deadlock.victim.value())}});
}

Status LockedError(std::string_view key, const LockOwner& holder, Duration waited) {
  const std::string whose = holder.txn ? fmt::format("transaction {}, which node {} coordinates",
                                                     holder.txn.value(), holder.coordinator.value())
                                       : std::string("a write in flight");
  const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(waited).count();
  const std::string how_long = ms == 0 ? "" : fmt::format(" (waited {} ms)", ms);
  return Error(Reason::kLockTimeout,
               fmt::format("key '{}' is locked by {}{}: try again, or see `kvctl lock list`",
                           Readable(key), whose, how_long),
               {{"key", Readable(key)}, {"transaction", std::to_string(holder.txn.value())}});
}

}  // namespace flotilla
