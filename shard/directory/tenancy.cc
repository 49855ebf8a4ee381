#include "shard/directory/tenancy.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>

#include "base/stable_hash.h"
#include "flotilla/internal/access.pb.h"

namespace flotilla {

Status CheckTenantsVersion(const DirectoryImage& image) {
  if (image.cluster_version() >= kTenantsVersion) return absl::OkStatus();
  return Error(Reason::kVersionMismatch,
               fmt::format("tenants and quotas need cluster version {}, and the cluster is at {}: "
                           "upgrade all nodes, then run `kvctl upgrade finalize`",
                           kTenantsVersion.value(), image.cluster_version().value()));
}

Status CheckQuota(const DirectoryImage& image, const Quota& quota) {
  constexpr std::uint64_t kQuotaBytesMax = std::uint64_t{1} << 60;
  if (quota.bytes > kQuotaBytesMax)
    return Error(Reason::kBadRequest, "a quota may have at most 2^60 bytes; 0 means no limit");
  return quota.empty() ? absl::OkStatus() : CheckTenantsVersion(image);
}

bool IsTenant(const DirectoryImage& image, std::string_view name) {
  if (image.access() == nullptr) return false;
  const auto& roles = image.access()->roles();
  const auto found = std::partition_point(roles.begin(), roles.end(),
                                          [name](const auto& role) { return role.name() < name; });
  return found != roles.end() && found->name() == name && found->tenant();
}

bool HasTenantKeyspace(const DirectoryImage& image, std::string_view name) {
  const KeyspaceDescriptor* const keyspace = image.FindKeyspace(name);
  return keyspace != nullptr && keyspace->lease_space &&
         (!keyspace->dropping || keyspace->replaced);
}

LeaseSpace NewLeaseSpace(const DirectoryImage& image, std::uint64_t seed) {
  const std::string source =
      fmt::format("{} {} {}", image.counters().next_keyspace.value(), image.version().value(),
                  image.access() == nullptr ? "" : image.access()->token_key());
  return {std::max<std::uint64_t>(StableHash(source, seed) >> 1, 1)};
}

bool IsLeaseSpaceInUse(const DirectoryImage& image, LeaseSpace space, kv::KeyspaceId except,
                       bool with_dropped) {
  return std::ranges::any_of(image.keyspaces(), [&](const auto& one) {
    return one.first != except && one.second.lease_space == space &&
           (with_dropped || !one.second.dropping);
  });
}

LeaseInfo LeaseFor(const KeyspaceDescriptor& keyspace) {
  LeaseInfo lease{.account = keyspace.lease_space.mask, .quota = keyspace.quota.leases};
  // The name outlasts a replacement of the keyspace. No space has the highest bit.
  if (lease.account == 0 && lease.quota != 0)
    lease.account = StableHash(keyspace.name) | std::uint64_t{1} << 63;
  return lease;
}

std::uint64_t UsedBytes(const KeyspaceDescriptor& keyspace) {
  std::uint64_t bytes = 0;
  for (const auto& [group, use] : keyspace.used) bytes += use.bytes;
  return bytes;
}

KeyspaceDescriptor WithShardUse(const DirectoryImage& image, KeyspaceDescriptor keyspace,
                                const ShardDescriptor& shard, std::uint64_t bytes) {
  std::erase_if(keyspace.used, [&](const auto& one) { return image.Find(one.first) == nullptr; });
  // A shard that was split off is still part of its left neighbor's last measurement.
  const ShardDescriptor* const left = image.LocateBelow(shard.start);
  if (left != nullptr && !keyspace.used.contains(shard.group)) {
    const auto whole = keyspace.used.find(left->group);
    if (whole != keyspace.used.end() && whole->second.epoch != left->epoch)
      whole->second.bytes -= std::min(whole->second.bytes, bytes);
  }
  keyspace.used[shard.group] = {shard.epoch, bytes};
  return keyspace;
}

}  // namespace flotilla
