#include "server/v1/codec/recovery_codec.h"

#include "flotilla/internal/recovery.pb.h"
#include "kv/format/key_codec.h"
#include "server/v1/codec/directory_codec.h"

namespace flotilla {
namespace {

void EncodeRecoveredGroup(const internal::RecoveryReport::Shard& in,
                          v1::RecoverResponse::Group& out) {
  out.set_survivor_id(in.survivor_id());
  out.set_complete_timestamp(in.complete_timestamp());
  out.mutable_shard()->set_group_id(in.group_id());
  if (GroupId(in.group_id()) == kDirectoryGroup) return;
  ShardDescriptor shard;
  shard.group = GroupId(in.group_id());
  shard.keyspace = kv::KeyspaceOf(in.start_key());
  shard.start = in.start_key();
  shard.end = in.end_key();
  Encode(shard, *out.mutable_shard());
  out.mutable_shard()->set_keyspace(in.keyspace());
}

void EncodeCutTransaction(const internal::RecoveryReport::Transaction& in,
                          v1::RecoverResponse::Transaction& out) {
  out.set_transaction_id(in.id());
  if (in.commit_timestamp() != 0) {
    out.set_outcome(v1::RecoverResponse::Transaction::OUTCOME_COMMITTED);
  } else if (in.decided()) {
    out.set_outcome(v1::RecoverResponse::Transaction::OUTCOME_ROLLED_BACK);
  }
  for (const internal::RecoveryReport::Key& key : in.keys()) {
    v1::RecoverResponse::Transaction::Key& added = *out.add_keys();
    added.set_keyspace(key.keyspace());
    added.set_key(key.user_key());
  }
}

}  // namespace

RecoverRequest DecodeRecover(const v1::RecoverRequest& request) {
  RecoverRequest decoded{
      .dead_addresses = {request.dead_addresses().begin(), request.dead_addresses().end()},
      .dry_run = request.dry_run()};
  for (const std::uint64_t node : request.dead_node_ids()) decoded.dead.emplace(node);
  return decoded;
}

void EncodeRecovery(const internal::RecoveryReport& report, v1::RecoverResponse& out) {
  for (const internal::RecoveryNode& node : report.dead()) {
    v1::RecoverResponse::DeadNode& added = *out.add_dead_nodes();
    added.set_node_id(node.id());
    added.set_address(node.address());
  }
  if (report.has_directory()) EncodeRecoveredGroup(report.directory(), *out.mutable_directory());
  for (const auto& shard : report.shards()) EncodeRecoveredGroup(shard, *out.add_shards());
  for (const auto& txn : report.transactions()) EncodeCutTransaction(txn, *out.add_transactions());
  out.set_transactions_truncated(report.transactions_truncated());
  *out.mutable_async_keyspaces() = report.async_keyspaces();
}

}  // namespace flotilla
