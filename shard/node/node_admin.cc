// The node's administrative calls, which it hands to Admin.

#include <spdlog/fmt/fmt.h>

#include <utility>

#include "shard/node/node_impl.h"

namespace flotilla {

void NodeImpl::AddReplica(GroupId group, const std::string& address, bool promote,
                          MonoTime deadline, UniqueFunction<void(StatusOr<NodeId>)> done) {
  AdminRequest request;
  request.verb = AdminVerb::kAddAddress;
  request.group = group ? group : kDirectoryGroup;
  request.address = address;
  request.promote = promote;
  if (request.group != kDirectoryGroup) {
    // Shards know their members by id alone.
    request.verb = AdminVerb::kAddMember;
    const std::shared_ptr<const DirectoryImage> image = map_.image();
    for (const auto& [id, node] : image->nodes()) {
      const bool there = node.address == address && node.role != NodeRole::kDecommissioned;
      if (there) request.node = id;
    }
    if (!request.node) {
      done(
          Error(Reason::kBadRequest, fmt::format("the cluster has no node at {}: see `kvctl member "
                                                 "list`; a new node must join the cluster first",
                                                 address)));
      return;
    }
  }
  admin_->Execute(std::move(request), deadline,
                  [done = std::move(done)](const AdminResult& result) mutable {
                    if (result.status.ok()) {
                      done(result.node);
                    } else {
                      done(result.status);
                    }
                  });
}

void NodeImpl::RemoveReplica(GroupId group, NodeId node, MonoTime deadline,
                             UniqueFunction<void(Status)> done) {
  if (!group) {
    RemoveNode(node, deadline, std::move(done));
    return;
  }
  AdminRequest request;
  request.verb = AdminVerb::kRemove;
  request.group = group;
  request.node = node;
  admin_->Execute(
      std::move(request), deadline,
      [done = std::move(done)](const AdminResult& result) mutable { done(result.status); });
}

void NodeImpl::PromoteReplica(GroupId group, NodeId node, MonoTime deadline,
                              UniqueFunction<void(Status)> done) {
  AdminRequest request;
  request.verb = AdminVerb::kPromote;
  request.group = group ? group : kDirectoryGroup;
  request.node = node;
  admin_->Execute(
      std::move(request), deadline,
      [done = std::move(done)](const AdminResult& result) mutable { done(result.status); });
}

void NodeImpl::TransferLeadership(GroupId group, NodeId target, MonoTime deadline,
                                  UniqueFunction<void(StatusOr<NodeId>)> done) {
  AdminRequest request;
  request.verb = AdminVerb::kTransfer;
  request.group = GroupOr(group);
  request.node = target;
  admin_->Execute(std::move(request), deadline,
                  [done = std::move(done)](const AdminResult& result) mutable {
                    if (result.status.ok()) {
                      done(result.node);
                    } else {
                      done(result.status);
                    }
                  });
}

void NodeImpl::TriggerSnapshot(GroupId group, NodeId node, MonoTime deadline,
                               UniqueFunction<void(StatusOr<SnapshotTaken>)> done) {
  AdminRequest request;
  request.verb = AdminVerb::kSnapshot;
  request.group = GroupOr(group);
  request.node = node;
  admin_->Execute(std::move(request), deadline,
                  [done = std::move(done)](const AdminResult& result) mutable {
                    if (result.status.ok()) {
                      done(SnapshotTaken{.index = result.index, .bytes = result.bytes});
                    } else {
                      done(result.status);
                    }
                  });
}

void NodeImpl::ListMembers(MonoTime deadline,
                           UniqueFunction<void(StatusOr<std::vector<MemberInfo>>)> done) {
  AdminRequest request;
  request.verb = AdminVerb::kListMembers;
  request.group = kDirectoryGroup;
  admin_->Execute(std::move(request), deadline,
                  [done = std::move(done)](AdminResult result) mutable {
                    if (result.status.ok()) {
                      done(std::move(result.members));
                    } else {
                      done(result.status);
                    }
                  });
}

}  // namespace flotilla
