#include "shard/bootstrap/formation_codec.h"

#include <algorithm>
#include <utility>

#include "flotilla/internal/bootstrap_calls.pb.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

constexpr int kHeardOfMax = 1000;

Status MalformedFormation() {
  return Error(Reason::kBadRequest, "a non-member node sent a malformed request");
}

ClusterVersion VersionOrFirst(std::uint32_t number) {
  return std::max(ClusterVersion(number), kFirstClusterVersion);
}

}  // namespace

std::string EncodeHello(const Hello& hello) {
  internal::NodeHello out;
  out.set_uuid(hello.uuid.value());
  out.set_address(hello.address);
  out.set_expected_nodes(hello.expect);
  out.set_cluster_id(hello.cluster.value());
  out.set_founding(hello.founding);
  for (const std::string& address : hello.heard_of) out.add_discovered(address);
  out.set_members(EncodeMembers(hello.members));
  out.set_max_cluster_version(hello.newest_version.value());
  return out.SerializeAsString();
}

StatusOr<Hello> DecodeHello(std::string_view body) {
  internal::NodeHello in;
  if (!ParseMessage(body, in) || in.discovered_size() > kHeardOfMax) return MalformedFormation();
  ASSIGN_OR_RETURN(Members members, DecodeMembers(in.members()));
  return Hello{.uuid = NodeUuid(in.uuid()),
               .address = in.address(),
               .expect = in.expected_nodes(),
               .cluster = ClusterId(in.cluster_id()),
               .founding = in.founding(),
               .heard_of = {in.discovered().begin(), in.discovered().end()},
               .members = std::move(members),
               .newest_version = VersionOrFirst(in.max_cluster_version())};
}

std::string EncodeFoundingCall(const FoundingCall& call) {
  internal::BootstrapRequest out;
  out.set_coordinator(call.coordinator.value());
  out.set_founding(EncodeFounding(call.founding));
  return out.SerializeAsString();
}

StatusOr<FoundingCall> DecodeFoundingCall(std::string_view body) {
  internal::BootstrapRequest in;
  if (!ParseMessage(body, in)) return MalformedFormation();
  ASSIGN_OR_RETURN(Founding founding, DecodeFounding(in.founding()));
  return FoundingCall{.coordinator = NodeUuid(in.coordinator()), .founding = std::move(founding)};
}

std::string EncodeJoinCall(const JoinCall& call) {
  internal::JoinRequest out;
  out.set_uuid(call.uuid.value());
  out.set_address(call.address);
  out.set_promote(call.promote);
  out.set_node_id(call.member.value());
  out.set_max_cluster_version(call.newest_version.value());
  return out.SerializeAsString();
}

StatusOr<JoinCall> DecodeJoinCall(std::string_view body) {
  internal::JoinRequest in;
  if (!ParseMessage(body, in) || in.uuid() == 0) return MalformedFormation();
  return JoinCall{.uuid = NodeUuid(in.uuid()),
                  .address = in.address(),
                  .promote = in.promote(),
                  .member = NodeId(in.node_id()),
                  .newest_version = VersionOrFirst(in.max_cluster_version())};
}

std::string EncodeAdmission(const Admission& admission) {
  internal::JoinResponse out;
  ToMessage(admission.status, *out.mutable_status());
  out.set_cluster_id(admission.cluster.value());
  out.set_node_id(admission.node.value());
  out.set_members(EncodeMembers(admission.members));
  out.set_cluster_version(admission.cluster_version.value());
  return out.SerializeAsString();
}

StatusOr<Admission> DecodeAdmission(std::string_view body) {
  internal::JoinResponse in;
  Admission admission;
  if (!ParseMessage(body, in) || !FromMessage(in.status(), admission.status)) {
    return MalformedFormation();
  }
  admission.cluster = ClusterId(in.cluster_id());
  admission.node = NodeId(in.node_id());
  admission.cluster_version = VersionOrFirst(in.cluster_version());
  ASSIGN_OR_RETURN(admission.members, DecodeMembers(in.members()));
  return admission;
}

}  // namespace flotilla
