// The rules about what clients do: lock queues, hot keys and long transactions.
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "server/diagnostics/examination.h"
#include "shard/api/leases.h"

namespace flotilla::diagnostics {
namespace {

constexpr std::uint64_t kConvoyWaitersMin = 5;
// A holder is worth aborting after this long. Otherwise the queue moves, and is merely long.
constexpr double kLongLockSeconds = 1;
constexpr double kHotKeyShareMin = 0.5;
constexpr double kHotKeyRateMin = 500;
constexpr double kLongTransactionSeconds = 10;

double ToSeconds(const google::protobuf::Duration& duration) {
  return static_cast<double>(duration.seconds()) + duration.nanos() / 1e9;
}

void CheckConvoys(Examination& exam, const v1::NodeSnapshot& node) {
  std::set<std::pair<std::uint64_t, std::string>> seen;
  for (const v1::Lock& lock : node.contended_locks()) {
    // A shared lock is listed once for each holder.
    if (lock.waiting() < kConvoyWaitersMin || !seen.emplace(lock.shard_id(), lock.key()).second)
      continue;
    const bool stands = ToSeconds(lock.held()) >= kLongLockSeconds;
    exam.Report(
        {.rule = "lock_convoy",
         .summary = fmt::format("{} requests queue for the lock on {}", lock.waiting(),
                                KeyText(lock.keyspace(), lock.key())),
         .evidence = {fmt::format("transaction {} on {} has held it for {}", lock.transaction_id(),
                                  exam.NameOf(lock.coordinator_node_id()),
                                  SecondsText(ToSeconds(lock.held())))},
         .advice =
             stands ? "If its client is stuck, abort that transaction, which discards its writes."
                    : "Take the lock later in each transaction, or spread the updates over several "
                      "keys.",
         .command = stands ? fmt::format("kvctl txn abort {}", lock.transaction_id())
                           : "kvctl lock list"});
  }
}

void CheckHotKeys(Examination& exam) {
  // With follower reads, several nodes report the same key.
  std::map<std::pair<std::uint64_t, std::string>, std::vector<std::string>> keys;
  for (const v1::MemberSnapshot& member : exam.snapshot().members()) {
    for (const v1::HotKey& hot : member.report().hot_keys()) {
      if (hot.share() < kHotKeyShareMin || hot.requests_per_second() < kHotKeyRateMin) continue;
      keys[{hot.group_id(), KeyText(hot.keyspace(), hot.key())}].push_back(
          fmt::format("it gets about {:.0f} requests a second on {}, {:.0f}% of those for shard {}",
                      hot.requests_per_second(), exam.NameOf(member.node().node_id()),
                      100 * hot.share(), hot.group_id()));
    }
  }
  for (auto& [key, evidence] : keys) {
    exam.Report({.rule = "hot_key",
                 .summary = fmt::format("{} is hot", key.second),
                 .evidence = std::move(evidence),
                 .advice = "No split can spread one key. Spread its writes over several keys; "
                           "cache its reads, or send them to followers.",
                 .command = fmt::format("kvctl group show {}", key.first)});
  }
}

// Only the coordinator's report counts, because the other nodes learn late that a reader has ended.
void CheckOldReader(Examination& exam, std::uint64_t id, const v1::NodeSnapshot& node) {
  const v1::OldReader& reader = node.oldest_reader();
  const auto txn = std::find_if(node.transactions().begin(), node.transactions().end(),
                                [&](const v1::TransactionStatus& one) {
                                  return one.transaction_id() == reader.transaction_id();
                                });
  if (txn == node.transactions().end()) return;
  const double age = exam.AgeSeconds(reader.read_timestamp());
  if (ToSeconds(txn->age()) < kLongTransactionSeconds) return;
  std::vector<std::string> evidence{fmt::format("it is open on {}, and reads the data of {} ago",
                                                exam.NameOf(id), SecondsText(age))};
  for (const v1::Keyspace& keyspace : exam.snapshot().keyspaces()) {
    const double retention = ToSeconds(keyspace.retention());
    if (age <= retention || keyspace.dropping() || keyspace.name() == kLeaseKeyspaceName) continue;
    evidence.push_back(fmt::format("keyspace {} would otherwise keep old versions for {}",
                                   keyspace.name(), SecondsText(retention)));
  }
  if (evidence.size() == 1) return;
  exam.Report(
      {.rule = "vacuum_blocked",
       .summary = fmt::format("transaction {} keeps the vacuum from removing old versions",
                              reader.transaction_id()),
       .evidence = std::move(evidence),
       .advice = fmt::format("Disk use grows until it ends, for up to --vacuum-hold ({}). If its "
                             "client has forgotten it, abort it, which discards its writes.",
                             SecondsText(node.vacuum_hold_seconds())),
       .command = fmt::format("kvctl txn abort {}", reader.transaction_id())});
}

}  // namespace

void CheckWorkload(Examination& exam) {
  const auto& members = exam.snapshot().members();
  for (const v1::MemberSnapshot& member : members) CheckConvoys(exam, member.report());
  CheckHotKeys(exam);
  for (const v1::MemberSnapshot& member : members)
    CheckOldReader(exam, member.node().node_id(), member.report());
}

}  // namespace flotilla::diagnostics
