// The bodies of administrative calls: messages of flotilla/internal/member_calls.proto.

#include "flotilla/internal/member_calls.pb.h"
#include "shard/admin/admin.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

constexpr int kListedMembersMax = 10'000;

Status MalformedAdmin() {
  return Error(Reason::kBadRequest, "a peer sent a malformed administrative request");
}

}  // namespace

std::string EncodeAdminRequest(const AdminRequest& request, Duration left) {
  internal::AdminRequest out;
  out.set_verb(static_cast<internal::AdminRequest::Verb>(request.verb));
  out.set_group_id(request.group.value());
  out.set_node_id(request.node.value());
  out.set_uuid(request.uuid.value());
  out.set_address(request.address);
  out.set_promote(request.promote);
  out.set_control(request.control);
  out.set_replaced_node_id(request.replaced.value());
  out.set_timeout_ms(TimeoutMs(left));
  return out.SerializeAsString();
}

StatusOr<AdminRequest> DecodeAdminRequest(std::string_view body, Duration& left) {
  internal::AdminRequest in;
  AdminVerb verb{};
  if (!ParseMessage(body, in) || in.timeout_ms() > kPeerTimeoutMsMax ||
      !ReadEnum(in.verb(), AdminVerb::kAddAddress, AdminVerb::kReplaceVoter, verb)) {
    return MalformedAdmin();
  }
  left = std::chrono::milliseconds(in.timeout_ms());
  return AdminRequest{.verb = verb,
                      .group = GroupId(in.group_id()),
                      .node = NodeId(in.node_id()),
                      .uuid = NodeUuid(in.uuid()),
                      .address = in.address(),
                      .promote = in.promote(),
                      .control = in.control(),
                      .replaced = NodeId(in.replaced_node_id())};
}

std::string EncodeAdminResult(const AdminResult& result) {
  internal::AdminResponse out;
  ToMessage(result.status, *out.mutable_status());
  out.set_node_id(result.node.value());
  out.set_index(result.index.value());
  out.set_snapshot_bytes(result.bytes);
  out.set_split_key(result.key);
  out.set_outcome(static_cast<internal::AdminResponse::ControlOutcome>(result.outcome));
  out.set_range(kv::EncodeShardRange(result.range));
  out.set_durable_index(result.durable.value());
  out.set_durable_range(kv::EncodeShardRange(result.durable_range));
  for (const MemberInfo& member : result.members) {
    internal::AdminResponse::Member& added = *out.add_members();
    added.set_node_id(member.node.value());
    added.set_address(member.address);
    added.set_voter(member.voter);
    added.set_match_index(member.match.value());
    added.set_active(member.active);
    added.set_in_snapshot(member.in_snapshot);
  }
  return out.SerializeAsString();
}

StatusOr<AdminResult> DecodeAdminResult(std::string_view body) {
  internal::AdminResponse in;
  AdminResult result;
  if (!ParseMessage(body, in) || !FromMessage(in.status(), result.status) ||
      !ReadEnum(in.outcome(), kv::ControlOutcome::kApplied, kv::ControlOutcome::kIdle,
                result.outcome) ||
      !kv::DecodeShardRange(in.range(), result.range) ||
      !kv::DecodeShardRange(in.durable_range(), result.durable_range) ||
      in.members_size() > kListedMembersMax) {
    return MalformedAdmin();
  }
  result.node = NodeId(in.node_id());
  result.index = raft::Index(in.index());
  result.bytes = in.snapshot_bytes();
  result.key = in.split_key();
  result.durable = raft::Index(in.durable_index());
  for (const internal::AdminResponse::Member& member : in.members()) {
    result.members.push_back({.node = NodeId(member.node_id()),
                              .address = member.address(),
                              .voter = member.voter(),
                              .match = raft::Index(member.match_index()),
                              .active = member.active(),
                              .in_snapshot = member.in_snapshot()});
  }
  return result;
}

}  // namespace flotilla
