#include "tests/sim/loads/ledger.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"

namespace flotilla::sim {
namespace {

constexpr std::uint32_t kLedgerEvent = 70;
constexpr Duration kLedgerPauseMax = std::chrono::milliseconds(30);
constexpr Duration kLedgerTimeout = std::chrono::seconds(3);
constexpr Duration kLedgerRetryPause = std::chrono::milliseconds(50);

// Whether the report says that a write to the key at this timestamp may be lost.
bool RangeMayHaveLost(const internal::RecoveryReport& report, const std::string& key,
                      Timestamp written) {
  return std::ranges::any_of(report.shards(), [&](const internal::RecoveryReport::Shard& shard) {
    return shard.start_key() <= key && key < shard.end_key() &&
           (shard.survivor_id() == 0 || written.value() > shard.complete_timestamp());
  });
}

}  // namespace

Ledger::Ledger(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : cluster_(cluster),
      roamer_({.seed = seed,
               .event = kLedgerEvent,
               .between_max = kLedgerPauseMax,
               .within = kLedgerTimeout},
              loop, cluster) {}

void Ledger::Start(std::vector<kv::KeyspaceId> keyspaces) {
  keyspaces_ = std::move(keyspaces);
  roamer_.Start([this] { Write(); });
}

void Ledger::NoteDisaster() {
  after_disaster_ = true;
  for (const std::unique_ptr<Entry>& entry : entries_) {
    entry->acknowledged_before = static_cast<bool>(entry->commit);
  }
}

void Ledger::Write() {
  const std::optional<int> node = roamer_.AnyNode();
  if (!node) return;
  Random& random = roamer_.random();
  Entry* const entry = entries_.emplace_back(std::make_unique<Entry>()).get();
  entry->after_disaster = after_disaster_;
  for (std::uint64_t left = random.Between(1, 3); left > 0; --left) {
    // The administrator splits shards at such keys.
    const std::string place = random.Chance(0.2) ? "a" : fmt::format("mark{:02}", random.Below(30));
    entry->keys.push_back({.keyspace = keyspaces_[random.Below(keyspaces_.size())],
                           .name = fmt::format("{}.{}.{}", place, entries_.size(), left)});
  }
  if (entry->keys.size() == 1) {
    kv::CommandView put{.keyspace = entry->keys[0].keyspace, .session = {}, .ops = {}};
    put.ops.push_back({.key = entry->keys[0].name, .value = "1"});
    roamer_.Ask(*node, WriteCall{Bytes(kv::EncodeCommand(put))},
                [entry](const GatewayAnswer& answer) {
                  if (answer.status.ok()) entry->commit = answer.origin.timestamp;
                });
    return;
  }
  cluster_->node(*node)->transactions().Begin(
      {}, cluster_->process(*node)->Now() + kLedgerTimeout,
      [this, node, entry](const StatusOr<std::shared_ptr<Transaction>>& txn) {
        if (txn.ok()) Commit(*node, entry, *txn);
      });
}

void Ledger::Commit(int node, Entry* entry, const std::shared_ptr<Transaction>& txn) {
  const MonoTime deadline = cluster_->process(node)->Now() + kLedgerTimeout;
  entry->txn = txn->id();
  std::vector<TxnMutation> puts;
  for (const Key& key : entry->keys) {
    puts.push_back({.keyspace = key.keyspace, .key = key.name, .value = "1"});
  }
  bool written = false;
  txn->Write(std::move(puts), deadline, [&](const Status& status) { written = status.ok(); });
  if (!written) return;
  txn->Commit(deadline, [entry](const StatusOr<Timestamp>& commit) {
    entry->commit = commit.value_or(Timestamp());
  });
}

void Ledger::ReadAll() {
  for (const std::unique_ptr<Entry>& entry : entries_) {
    for (Key& key : entry->keys) {
      key.seen |= static_cast<bool>(key.version);
      // Not all at once, which would overload a node.
      roamer_.After(std::chrono::microseconds(200) * ++unread_, [this, &key] { Read(&key); });
    }
  }
}

void Ledger::Read(Key* key) {
  const auto retry = [this, key] { roamer_.After(kLedgerRetryPause, [this, key] { Read(key); }); };
  const std::optional<int> node = roamer_.AnyNode();
  if (!node) return retry();
  roamer_.Ask(*node, GetCall{.keyspace = key->keyspace, .key = key->name},
              [this, key, retry](const GatewayAnswer& answer) {
                if (!answer.status.ok()) return retry();
                const auto& got = std::get<kv::GetResult>(answer.result);
                key->version = got.found ? got.version : Timestamp();
                --unread_;
              });
}

std::string Ledger::CheckEntry(const Entry& entry, const internal::RecoveryReport& report) {
  const auto listed = std::ranges::find(report.transactions(), entry.txn.value(),
                                        &internal::RecoveryReport::Transaction::id);
  const bool cut = listed != report.transactions().end();
  const Timestamp visible = std::ranges::max(entry.keys, {}, &Key::version).version;
  if (cut && !listed->decided()) return "was left in doubt";
  const auto is_listed = [&](const Key& key) {
    return cut && std::ranges::count(listed->keys(), key.name,
                                     &internal::RecoveryReport::Key::user_key) > 0;
  };
  const auto may_be_lost = [&](const Key& key, Timestamp commit) {
    return RangeMayHaveLost(report, kv::EncodeKey(key.keyspace, key.name), commit);
  };
  if (cut && visible && listed->commit_timestamp() != visible.value()) {
    // Only the record leads to the parts that were resolved before the disaster.
    const bool record_lost = std::ranges::any_of(entry.keys, [&](const Key& key) {
      return !key.version && is_listed(key) && may_be_lost(key, visible);
    });
    const bool listed_is_visible = std::ranges::any_of(
        entry.keys, [&](const Key& key) { return key.version && is_listed(key); });
    if (!record_lost || listed_is_visible) return "is visible, but the report has another outcome";
  }
  for (const Key& key : entry.keys) {
    if (key.version) {
      if (key.version != visible || (entry.commit && key.version != entry.commit)) {
        return "has another commit timestamp now";
      }
      continue;
    }
    if (key.seen) return "has lost " + key.name + " after the recovery";
    Timestamp commit = std::max(visible, entry.commit);
    if (cut) commit = std::max(commit, Timestamp(listed->commit_timestamp()));
    if (!commit) continue;
    if (entry.after_disaster && entry.commit) return "began after the disaster, but is lost";
    if (may_be_lost(key, commit)) continue;
    const bool named = is_listed(key) && listed->commit_timestamp() == 0;
    if (!named) return "has lost " + key.name + ", which the report does not name";
  }
  return "";
}

std::string Ledger::Check(const internal::RecoveryReport& report) const {
  for (const std::unique_ptr<Entry>& entry : entries_) {
    const std::string wrong = CheckEntry(*entry, report);
    if (wrong.empty()) continue;
    std::string keys;
    for (const Key& key : entry->keys) {
      keys += fmt::format("\n    {} in keyspace {}: version {}", key.name, key.keyspace.value(),
                          key.version.value());
    }
    return fmt::format("a write {}\n    transaction {}, acknowledged at {}{}\n{}", wrong,
                       entry->txn.value(), entry->commit.value(), keys, report.DebugString());
  }
  return "";
}

std::uint64_t Ledger::lost() const {
  std::uint64_t lost = 0;
  for (const std::unique_ptr<Entry>& entry : entries_) {
    for (const Key& key : entry->keys) lost += entry->commit && !key.version;
  }
  return lost;
}

Timestamp Ledger::NewestSurvivingVersion() const {
  Timestamp newest;
  for (const std::unique_ptr<Entry>& entry : entries_) {
    for (const Key& key : entry->keys) {
      if (entry->acknowledged_before) newest = std::max(newest, key.version);
    }
  }
  return newest;
}

}  // namespace flotilla::sim
