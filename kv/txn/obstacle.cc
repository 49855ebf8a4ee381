#include "kv/txn/obstacle.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include "kv/format/key_codec.h"

namespace flotilla::kv {
namespace {

std::string KeyOf(const Obstacle& obstacle) {
  KeyspaceId keyspace;
  std::string key;
  if (!DecodeKey(obstacle.key, keyspace, key)) key = obstacle.key;
  return absl::CHexEscape(key);
}

}  // namespace

Status Conflict(const Obstacle& obstacle, Timestamp version) {
  return Error(Reason::kTxnConflict,
               fmt::format("key '{}' was modified after the transaction began (it has version {}): "
                           "retry the transaction",
                           KeyOf(obstacle), version.value()),
               {{"key", KeyOf(obstacle)},
                {std::string(kActualVersionMetadata), std::to_string(version.value())}});
}

Status Preceded(const Obstacle& obstacle) {
  return Error(
      Reason::kTxnConflict,
      fmt::format(
          "the older transaction {} is committing and has locked key '{}': retry the transaction",
          obstacle.holder.txn.value(), KeyOf(obstacle)),
      {{"key", KeyOf(obstacle)}, {"transaction", std::to_string(obstacle.holder.txn.value())}});
}

Status Locked(const Obstacle& obstacle) {
  return Error(Reason::kLockTimeout,
               fmt::format("key '{}' is locked by transaction {}, which was not resolved in time: "
                           "try again, or see `kvctl lock list`",
                           KeyOf(obstacle), obstacle.holder.txn.value()),
               {{"transaction", std::to_string(obstacle.holder.txn.value())}});
}

}  // namespace flotilla::kv
