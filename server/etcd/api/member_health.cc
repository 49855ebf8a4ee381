#include "server/etcd/api/member_health.h"

#include <memory>

#include "server/etcd/api/members.h"

namespace flotilla::etcd {
namespace {

constexpr Duration kCopyStallTimeout = std::chrono::seconds(15);

}  // namespace

std::string MemberHealth::CheckCaughtUp(Node& node) {
  const std::shared_ptr<const DirectoryImage> image = node.DirectoryView();
  const NodeId self = node.gateway().self();
  if (caught_up_ || IsLearner(*image, self)) return "";
  const Backlog backlog = BacklogOf(*image, self);
  const MonoTime now = node.local_client().Now();
  if (backlog == Backlog::kCopying || last_copying_.load() == MonoTime()) last_copying_ = now;
  // The balancer may be off, or have no place for a replica.
  if (backlog == Backlog::kNone || now > last_copying_.load() + kCopyStallTimeout)
    caught_up_ = true;
  return caught_up_ ? "" : "the node is still receiving its replicas";
}

std::string MemberHealth::CheckCluster(Node& node, std::string_view keyspace) {
  const std::shared_ptr<const DirectoryImage> image = node.DirectoryView();
  for (const kv::KeyspaceId id : node.Health().unreachable_keyspaces) {
    const KeyspaceDescriptor* const found = image->Find(id);
    if (found != nullptr && (found->name == keyspace || found->name == kLeaseKeyspaceName))
      return "a shard on other nodes has no quorum";
  }
  return CheckCaughtUp(node);
}

}  // namespace flotilla::etcd
