#include "shard/txn/leased_write.h"

#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <utility>

#include "kv/format/key_codec.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"
#include "shard/txn/command_footprint.h"

namespace flotilla {
namespace {

// Both bounds are part of a key in @leases. A wider span costs only further seals.
constexpr std::size_t kSpanBoundBytesMax = 4096;

LeaseSpan LeaseSpanOf(const ShardDescriptor& shard, kv::KeyspaceId keyspace) {
  const std::string end = kv::KeyspaceEnd(keyspace);
  return {std::max(shard.start.substr(0, kSpanBoundBytesMax), kv::KeyspaceStart(keyspace)),
          shard.end.size() > kSpanBoundBytesMax ? end : std::min(shard.end, end)};
}

bool DeletesRange(const kv::WriteOp& op) { return op.kind == kv::WriteKind::kDeleteRange; }

// Returns false if a transaction has to report a mistake.
bool HasValidLeases(const kv::CommandView& command) {
  std::set<std::uint64_t> leases;
  for (const kv::WriteOp& op : command.ops) {
    if (op.lease == 0) continue;
    if (op.ttl_ms != 0 || op.key.size() > kLeasedKeyBytesMax) return false;
    leases.insert(op.lease);
  }
  return leases.size() <= kLeasesPerWriteMax;
}

}  // namespace

Task<std::optional<GatewayAnswer>> LeasedWrite::Run(WriteCall write, MonoTime deadline) {
  kv::CommandView command;
  if (write.guards == nullptr || write.guards->fence || !DecodeWithLeases(write, command).ok()) {
    co_return std::nullopt;
  }
  GatewayAnswer answer;
  for (const bool valid = HasValidLeases(command); valid;) {
    std::shared_ptr<const DirectoryImage> image = client_->image();
    if (!AllowsBranches(*image, command)) break;
    answer.status = co_await Register(std::move(image), &command, deadline);
    if (!answer.status.ok()) co_return answer;
    const ClusterVersion version = client_->image()->cluster_version();
    command.large_leases = version >= kRangeIntentsVersion;
    // This flag would raise the limit of a deletion too.
    command.high_limits =
        version == kRosterVersion && std::ranges::none_of(command.ops, DeletesRange);
    GatewayCall call = WriteCall{.command = Bytes(kv::EncodeCommand(command))};
    answer = co_await client_->Call(std::move(call), deadline);
    if (answer.status.ok() || GuardFailureOf(answer.status) != GuardFailure::kRegistrationStale) {
      co_return answer;
    }
  }
  if (!command.branches()) co_return std::nullopt;
  answer.status = Declined({.outcome = kv::WriteOutcome::kTooLarge});
  co_return answer;
}

Task<Status> LeasedWrite::Register(std::shared_ptr<const DirectoryImage> image,
                                   kv::CommandView* command, MonoTime deadline) {
  const kv::KeyspaceId keyspace = command->keyspace;
  const ShardDescriptor& shard = *image->Locate(kv::EncodeKey(keyspace, command->ops.front().key));
  std::map<std::uint64_t, Timestamp> registered;
  for (kv::WriteOp& op : command->ops) {
    if (op.lease == 0) continue;
    if (!registered.contains(op.lease)) {
      const StatusOr<Timestamp> at = co_await registrations_.Get(
          LeaseId(op.lease), LeaseSpanOf(shard, keyspace), op.registered_at, deadline);
      if (!at.ok()) co_return at.status();
      registered[op.lease] = *at;
    }
    op.registered_at = registered[op.lease];
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
