#include "shard/directory/locate.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <string>
#include <string_view>
#include <utility>
#include <variant>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/slots.h"
#include "kv/format/txn_command.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

Location In(GroupId group) {
  return {.group = group, .scattered = false, .error = absl::OkStatus()};
}
Location In(const ShardDescriptor& shard) { return In(shard.group); }

Location Scattered() { return {.group = {}, .scattered = true, .error = absl::OkStatus()}; }

Location Failed(Status error) {
  return {.group = {}, .scattered = false, .error = std::move(error)};
}

bool HasAll(const ShardDescriptor& shard, kv::KeyspaceId keyspace) {
  return shard.start <= kv::KeyspaceStart(keyspace) && shard.end >= kv::KeyspaceEnd(keyspace);
}

bool HasAll(const ShardDescriptor& shard, const kv::CommandView& command) {
  const kv::KeyspaceId keyspace = command.keyspace;
  const auto is_outside = [&](const kv::KeySpan& span, bool /*written*/) {
    if (!span.is_range) return !shard.Contains(kv::EncodeKey(keyspace, span.key));
    // Of a hashed keyspace every slot has a part of a range.
    return kv::IsHashed(keyspace) || kv::RangeStart(keyspace, span.key) < shard.start ||
           kv::RangeEnd(keyspace, span.end) > shard.end;
  };
  return HasAll(shard, keyspace) || !kv::AnySpan(command, is_outside);
}

// Has one overload for each type of target in shard/request/request_traits.h.
class Locator {
 public:
  explicit Locator(const DirectoryImage& image) : image_(image) {}

  Location operator()(const CommandTarget& target) const {
    if (target.delegated) return In(kDirectoryGroup);
    if (target.guarded) return Scattered();
    kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
    std::string_view key;
    // The coordinator has parted it; where that is out of date the group says so.
    if (kv::PeekTxnCommand(target.command, key)) return At(key);
    kv::PeekCommand(target.command, keyspace, key);
    if (keyspace == kDirectoryKeyspace) return In(kDirectoryGroup);
    const ShardDescriptor* shard = Find(keyspace, key);
    if (shard == nullptr) return Unknown(keyspace);
    if (HasAll(*shard, keyspace)) return In(*shard);
    thread_local kv::CommandView command;
    if (!kv::DecodeCommand(target.command, command).ok()) return In(*shard);
    // Only a group can tell whether an earlier attempt of a branching command was applied.
    return command.branches() || HasAll(*shard, command) ? In(*shard) : Scattered();
  }

  Location operator()(const KeyTarget& target) const {
    if (target.keyspace == kDirectoryKeyspace) return In(kDirectoryGroup);
    const ShardDescriptor* shard = Find(target.keyspace, target.key);
    return shard == nullptr ? Unknown(target.keyspace) : In(*shard);
  }

  template <class Key>
  Location operator()(const EncodedKeyTarget<Key>& target) const {
    return At(target.key);
  }

  Location operator()(const KeyListTarget& target) const {
    const std::string_view first = target.keys.empty() ? std::string_view() : target.keys.front();
    const ShardDescriptor* shard = Find(target.keyspace, first);
    if (shard == nullptr) return Unknown(target.keyspace);
    const bool whole = HasAll(*shard, target.keyspace) ||
                       std::all_of(target.keys.begin(), target.keys.end(), [&](const auto& key) {
                         return shard->Contains(kv::EncodeKey(target.keyspace, key));
                       });
    return whole ? In(*shard) : Scattered();
  }

  Location operator()(const RangeTarget& scan) const {
    if (kv::IsHashed(scan.keyspace)) return Spread(scan);
    // Page by page: from the shard that has the beginning.
    const ShardDescriptor* shard =
        scan.reverse ? FindBelow(scan.keyspace, scan.end) : Find(scan.keyspace, scan.start);
    return shard == nullptr ? Unknown(scan.keyspace) : In(*shard);
  }

 private:
  Location At(std::string_view encoded) const {
    const ShardDescriptor* shard = image_.Locate(encoded);
    return shard == nullptr ? Unknown(kv::KeyspaceOf(encoded)) : In(*shard);
  }

  // An empty key: the keyspace's beginning.
  const ShardDescriptor* Find(kv::KeyspaceId keyspace, std::string_view key) const {
    if (image_.shards().size() == 1 && keyspace == image_.shards().begin()->second.keyspace) {
      return &image_.shards().begin()->second;
    }
    return image_.Locate(key.empty() ? kv::KeyspaceStart(keyspace) : kv::EncodeKey(keyspace, key));
  }

  // Just below the key; empty: at the keyspace's end.
  const ShardDescriptor* FindBelow(kv::KeyspaceId keyspace, std::string_view key) const {
    return image_.LocateBelow(kv::RangeEnd(keyspace, key));
  }

  // A scan of slots.
  Location Spread(const RangeTarget& scan) const {
    const ShardDescriptor* first = image_.Locate(kv::SlotBound(scan.keyspace, scan.first_slot));
    if (first == nullptr) return Unknown(scan.keyspace);
    const bool whole = first->end >= kv::SlotBound(scan.keyspace, scan.past_last_slot);
    return whole ? In(*first) : Scattered();
  }

  Location Unknown(kv::KeyspaceId keyspace) const {
    if (image_.shards().empty()) return In(kFirstDataGroup);
    return Failed(
        Error(Reason::kKeyspaceNotFound, fmt::format("keyspace {} was dropped", keyspace.value())));
  }

  const DirectoryImage& image_;
};

// `need` is the start of the message, such as "this request needs".
Status CheckClusterVersion(const DirectoryImage& image, ClusterVersion version,
                           std::string_view need) {
  if (image.cluster_version() >= version) return absl::OkStatus();
  return Error(Reason::kVersionMismatch,
               fmt::format("{} cluster version {}, and this cluster is at {}: upgrade all nodes, "
                           "then run `kvctl upgrade finalize`",
                           need, version.value(), image.cluster_version().value()));
}

}  // namespace

Status CheckBackupVersion(const DirectoryImage& image) {
  return CheckClusterVersion(image, kBackupVersion, "backup and restore need");
}

Status CheckRevisionsVersion(const DirectoryImage& image) {
  return CheckClusterVersion(image, kRevisionsVersion, "revisions and chosen lease ids need");
}

Status CheckFeedVersion(const DirectoryImage& image) {
  return CheckClusterVersion(image, kFeedVersion, "watches, leases and locks need");
}

Status CheckNotBeforeRestore(const KeyspaceDescriptor& keyspace, Timestamp as_of) {
  if (!as_of || as_of >= keyspace.restored_at) return absl::OkStatus();
  return Error(Reason::kTimestampTooOld,
               fmt::format("keyspace {} was restored at timestamp {}, and has no earlier history: "
                           "start again with a later snapshot",
                           keyspace.name, keyspace.restored_at.value()));
}

bool AllowsBranches(const DirectoryImage& image, const kv::CommandView& command) {
  const bool leased = std::ranges::any_of(command.ops, &kv::WriteOp::needs_previous);
  if (image.cluster_version() < (leased ? kLeasedPutsVersion : kBranchesVersion) ||
      !kv::ValidateCommand(command).ok()) {
    return false;
  }
  const ShardDescriptor* const shard =
      image.Locate(kv::EncodeKey(command.keyspace, command.ops.front().key));
  return shard != nullptr && HasAll(*shard, command) &&
         !image.ReplicationOf(shard->group).asynchronous();
}

Location Locate(const DirectoryImage& image, const GatewayRequest& request) {
  const Locator locate(image);
  return std::visit(
      [&]<class Call>(const Call& call) {
        using Traits = RequestTraits<Call>;
        if constexpr (Traits::kSinceVersion > kFirstClusterVersion) {
          Status refused = CheckClusterVersion(image, Traits::kSinceVersion, "this request needs");
          if (!refused.ok()) return Failed(std::move(refused));
        }
        return locate(Traits::Target(call));
      },
      request.call);
}

}  // namespace flotilla
