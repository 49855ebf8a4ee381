#include "node/recovery/cut_transactions.h"

#include <algorithm>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "shard/txn/settler.h"

namespace flotilla {
namespace {

// The report must fit into one response, whose default limit in gRPC is 4 MiB.
constexpr std::size_t kReportedKeyBytesMax = 1 << 20;
constexpr std::size_t kReportedKeyOverhead = 16;
constexpr Duration kCutDecisionTimeout = std::chrono::seconds(2);

bool TouchesReportedShard(const internal::RecoveryTransaction& txn,
                          const internal::RecoveryReport& report) {
  return std::ranges::any_of(report.shards(), [&](const internal::RecoveryReport::Shard& shard) {
    const auto has_part = [&](const internal::RecoverySpan& part) {
      return part.first() < shard.end_key() && part.last() >= shard.start_key();
    };
    const auto has_lock = [&](const internal::RecoverySpan& range) {
      return range.first() < shard.end_key() && range.last() > shard.start_key();
    };
    return (txn.anchor() >= shard.start_key() && txn.anchor() < shard.end_key()) ||
           std::ranges::any_of(txn.parts(), has_part) ||
           std::ranges::any_of(txn.locked(), has_lock);
  });
}

}  // namespace

void CutTransactions::Resume(const DirectoryImage& image, const internal::RecoveryReport& report) {
  for (const internal::RecoveryReport::Transaction& txn : report.transactions()) {
    if (txn.decided() || cut_.contains(txn.id())) continue;
    internal::RecoveryTransaction& found = cut_[txn.id()].found;
    found.set_id(txn.id());
    found.set_commit_timestamp(txn.commit_timestamp());
    for (const internal::RecoveryReport::Key& key : txn.keys()) {
      const KeyspaceDescriptor* const keyspace = image.FindKeyspace(key.keyspace());
      if (keyspace != nullptr) found.add_keys(kv::EncodeKey(keyspace->id, key.user_key()));
    }
  }
}

Task<Status> CutTransactions::Find(const ReplicaSurvey* survey,
                                   const internal::RecoveryReport* report, Timestamp before) {
  if (report->shards().empty()) co_return absl::OkStatus();
  std::map<NodeId, internal::RecoveryRequest> requests;
  for (const auto& [group, replicas] : survey->groups) {
    const SurveyedReplica& best = MostAdvanced(replicas);
    if (group == kDirectoryGroup || best.range.start.empty()) continue;
    requests[best.node].mutable_list_transactions()->add_groups(group.value());
  }
  const StatusOr<SurveyResponses> responses = co_await peers_->Ask(std::move(requests));
  if (!responses.ok()) co_return responses.status();
  std::map<std::uint64_t, internal::RecoveryTransaction> open;
  for (const auto& [node, response] : *responses) {
    truncated_ |= response.truncated();
    for (const internal::RecoveryTransaction& txn : response.transactions()) {
      if (!before || txn.id() < before.value()) open[txn.id()].MergeFrom(txn);
    }
  }
  for (auto& [id, txn] : open) {
    if (!cut_.contains(id) && !TouchesReportedShard(txn, *report)) continue;
    // Keys that have been resolved since an earlier call stay in the report.
    internal::RecoveryTransaction& known = cut_[id].found;
    std::set<std::string> keys(known.keys().begin(), known.keys().end());
    keys.insert(txn.keys().begin(), txn.keys().end());
    *txn.mutable_keys() = {keys.begin(), keys.end()};
    if (txn.parts().empty()) *txn.mutable_parts() = known.parts();
    txn.set_commit_timestamp(std::max(txn.commit_timestamp(), known.commit_timestamp()));
    known = std::move(txn);
  }
  const Status found = co_await FindCommits();
  co_return found;
}

Task<Status> CutTransactions::FindCommits() {
  internal::RecoveryRequest request;
  for (const auto& [id, cut] : cut_) {
    if (cut.decided || cut.found.commit_timestamp() != 0) continue;
    internal::RecoveryTransaction& txn = *request.mutable_find_commits()->add_transactions();
    txn.set_id(id);
    txn.set_anchor(cut.found.anchor());
    *txn.mutable_parts() = cut.found.parts();
    *txn.mutable_keys() = cut.found.keys();
  }
  if (!request.has_find_commits() || Planted(Plant::kRecoveryIgnoresProof))
    co_return absl::OkStatus();
  const StatusOr<SurveyResponses> responses = co_await peers_->AskAll(std::move(request));
  if (!responses.ok()) co_return responses.status();
  for (const auto& [node, response] : *responses) {
    for (const internal::RecoveryTransaction& txn : response.transactions()) {
      const auto cut = cut_.find(txn.id());
      if (cut != cut_.end()) cut->second.found.set_commit_timestamp(txn.commit_timestamp());
    }
  }
  co_return absl::OkStatus();
}

Task<StatusOr<Timestamp>> CutTransactions::DecideOne(const internal::RecoveryTransaction* txn) {
  const kv::TxnId id(txn->id());
  const Timestamp proven(txn->commit_timestamp());
  // It has ended since an earlier run listed it.
  if (txn->anchor().empty()) co_return proven;
  const StatusOr<std::optional<kv::TxnRecord>> record = co_await calls_->Record(id, txn->anchor());
  if (TxnCalls::IsDropped(record.status())) co_return proven;
  if (!record.ok()) co_return record.status();
  const std::optional<kv::TxnRecord>& known = *record;
  if (known && known->state == kv::TxnState::kCommitted) co_return known->timestamp;
  if (known ? known->state == kv::TxnState::kAborted : static_cast<bool>(proven)) co_return proven;
  if (known && !proven) {
    const StatusOr<Timestamp> decided = co_await DecideStaged(calls_, id, txn->anchor(), *known);
    co_return decided;
  }
  // Either the record is staged and the commit is proven, or there is neither record nor proof.
  const kv::TxnDecide decide{
      .commit = proven, .valid_until_ms = txn->valid_until_ms(), .if_absent = !known};
  const MonoTime deadline = calls_->client().Now() + kCutDecisionTimeout;
  const StatusOr<Timestamp> end = co_await calls_->Decide(id, txn->anchor(), decide, deadline);
  if (!TxnCalls::IsKnown(end)) co_return end;
  co_return end.value_or(proven);
}

Task<Status> CutTransactions::Decide() {
  for (auto& [id, cut] : cut_) {
    if (cut.decided) continue;
    const StatusOr<Timestamp> commit = co_await DecideOne(&cut.found);
    if (!commit.ok()) co_return commit.status();
    cut.found.set_commit_timestamp(commit->value());
  }
  // A coordinator that has survived may have committed and removed its record meanwhile.
  const Status found = co_await FindCommits();
  if (!found.ok()) co_return found;
  for (auto& [id, cut] : cut_) {
    if (cut.decided) continue;
    const Timestamp commit(cut.found.commit_timestamp());
    // The resolver can roll back by itself, but it may find no record to commit by.
    for (const internal::RecoverySpan& range : cut.found.locked()) {
      if (!commit) break;
      kv::TxnPart span{.first = range.first(), .last = range.last()};
      const Status resolved = co_await calls_->Resolve(kv::TxnId(id), std::move(span), commit);
      if (!resolved.ok()) co_return resolved;
    }
    cut.decided = true;
  }
  co_return absl::OkStatus();
}

void CutTransactions::Report(const DirectoryImage& image, internal::RecoveryReport& report) const {
  if (Planted(Plant::kRecoveryHidesTransactions)) return;
  if (truncated_) report.set_transactions_truncated(true);
  std::map<std::uint64_t, internal::RecoveryReport::Transaction*> reported;
  std::size_t bytes = 0;
  for (internal::RecoveryReport::Transaction& txn : *report.mutable_transactions()) {
    reported[txn.id()] = &txn;
    bytes += txn.ByteSizeLong();
  }
  for (const auto& [id, cut] : cut_) {
    internal::RecoveryReport::Transaction*& out = reported[id];
    if (out == nullptr) out = report.add_transactions();
    out->set_id(id);
    out->set_decided(cut.decided);
    out->set_commit_timestamp(cut.found.commit_timestamp());
    std::set<std::pair<std::string, std::string>> listed;
    for (const auto& key : out->keys()) listed.emplace(key.keyspace(), key.user_key());
    std::set<std::string> keys(cut.found.keys().begin(), cut.found.keys().end());
    keys.insert(cut.found.anchor());
    for (const std::string& encoded : keys) {
      kv::KeyspaceId keyspace_id;
      std::string key;
      if (!kv::DecodeKey(encoded, keyspace_id, key)) continue;
      const KeyspaceDescriptor* const keyspace = image.Find(keyspace_id);
      if (keyspace == nullptr || listed.contains({keyspace->name, key})) continue;
      bytes += keyspace->name.size() + key.size() + kReportedKeyOverhead;
      if (bytes > kReportedKeyBytesMax) {
        report.set_transactions_truncated(true);
        break;
      }
      internal::RecoveryReport::Key& added = *out->add_keys();
      added.set_keyspace(keyspace->name);
      added.set_user_key(key);
    }
  }
}

}  // namespace flotilla
