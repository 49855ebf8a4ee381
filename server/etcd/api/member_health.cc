#include "server/etcd/api/member_health.h"

#include <memory>

#include "server/etcd/api/members.h"

namespace flotilla::etcd {
std::string MemberHealth::CheckCaughtUp(Node& node) {
  return catch_up_.Check(*node.DirectoryView(), node.gateway().self(), node.local_client().Now(),
                         std::bind_front(&Node::KnowsLeaderOf, &node));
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
