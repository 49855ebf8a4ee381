#include "node/control/join_service.h"

#include <spdlog/fmt/fmt.h>

#include <optional>

#include "base/planted.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

Bytes YesOrNo(bool yes) { return Bytes(std::string(1, yes ? '\1' : '\0')); }

Bytes JoinRefusal(Status error) {
  Admission admission;
  admission.status = std::move(error);
  return Bytes(EncodeAdmission(admission));
}

}  // namespace

void JoinService::OnCall(std::uint32_t method, Bytes body, Reply reply) {
  world_.control->Post([this, method, body = std::move(body), reply = std::move(reply)]() mutable {
    if (world_.lifecycle->stopping()) {
      reply(StoppingError());
    } else {
      Dispatch(static_cast<raft::PeerMethod>(method), body, std::move(reply));
    }
  });
}

void JoinService::Dispatch(raft::PeerMethod method, const Bytes& body, Reply reply) {
  switch (method) {
    case raft::PeerMethod::kHello:
      reply(Bytes(EncodeHello(OnHello(body))));
      return;
    case raft::PeerMethod::kPropose: {
      Formation* const formation = world_.bootstrapper->formation();
      const StatusOr<FoundingCall> call = DecodeFoundingCall(body.view());
      reply(YesOrNo(call.ok() && formation != nullptr && formation->OnPropose(*call)));
      return;
    }
    case raft::PeerMethod::kFound:
      OnFound(body, std::move(reply));
      return;
    case raft::PeerMethod::kJoin:
      OnJoin(body, std::move(reply));
      return;
    case raft::PeerMethod::kIntroduce: {
      if (options_.newest_version == kFirstClusterVersion) break;
      IdentityGuard* const guard = world_.verifier->guard();
      reply(guard ? guard->OnRequest(body)
                  : Error(Reason::kNotReady, "this node is not a member of a cluster yet"));
      return;
    }
    case raft::PeerMethod::kVersions:
      if (options_.newest_version == kFirstClusterVersion) break;
      world_.upgrader->OnRequest(body, std::move(reply));
      return;
    case raft::PeerMethod::kRecovery:
      if (options_.newest_version < kRecoveryVersion) break;
      world_.recovery(body, std::move(reply));
      return;
    default:
      break;
  }
  reply(Error(Reason::kUnimplemented, "this release does not support the peer's request"));
}

Hello JoinService::OnHello(const Bytes& body) {
  const Identity identity = world_.identity->Get();
  Formation* const formation = world_.bootstrapper->formation();
  const StatusOr<Hello> peer = DecodeHello(body.view());
  if (peer.ok() && formation != nullptr) {
    formation->OnHello(*peer);
  } else if (peer.ok() && world_.versions->active() < kVerifiedPeersVersion && peer->uuid &&
             !peer->address.empty() && peer->cluster == identity.cluster) {
    // A greeting does not prove who sent it. Later versions leave moves to the IdentityGuard.
    const std::optional<raft::PeerAddress> member = world_.addresses->FindMember(peer->uuid);
    if (member) world_.discovery->OnMoved(member->node, peer->address);
  }
  Hello own;
  own.uuid = identity.uuid;
  own.address = options_.address;
  own.expect = options_.bootstrap_expect;
  own.cluster = identity.cluster;
  if (identity.founding) own.founding = EncodeFounding(*identity.founding);
  own.members = world_.addresses->MembersForPeers();
  own.newest_version = options_.newest_version;
  if (formation != nullptr) own.heard_of = formation->HeardOf();
  return own;
}

void JoinService::OnFound(const Bytes& body, Reply reply) {
  Formation* const formation = world_.bootstrapper->formation();
  StatusOr<FoundingCall> call = DecodeFoundingCall(body.view());
  if (call.ok() && formation != nullptr) {
    formation->OnFound(*std::move(call),
                       [reply = std::move(reply)](bool yes) mutable { reply(YesOrNo(yes)); });
  } else {
    reply(YesOrNo(call.ok() && world_.identity->Get().founding == call->founding));
  }
}

void JoinService::OnJoin(const Bytes& body, Reply reply) {
  StatusOr<JoinCall> call = DecodeJoinCall(body.view());
  if (!call.ok()) {
    reply(call.status());
    return;
  }
  if (!world_.identity->member()) {
    reply(Error(Reason::kNotReady, "the contacted node is not a member of a cluster yet"));
    return;
  }
  // A new node would be given the old address, and might never learn the new one.
  if (const std::string recorded = world_.addresses->AddressOf(world_.identity->node());
      !call->member && !recorded.empty() && recorded != options_.address) {
    reply(Error(Reason::kNotReady, "this node's new address is not recorded yet"));
    return;
  }
  if (Status refusal = CheckJoin(*call); !refusal.ok()) {
    reply(JoinRefusal(std::move(refusal)));
    return;
  }
  const MonoTime deadline = world_.clock->Now() + kAdmissionTimeout;
  const bool needs_roster = call->promote || !options_.admits_unannounced;
  if (call->member || !needs_roster || options_.newest_version < kRosterVersion ||
      Planted(Plant::kJoinTrustsStaleRoster)) {
    Admit(*std::move(call), deadline, std::move(reply));
    return;
  }
  // This node may have missed the announcement, without which a learner would get a vote.
  world_.refresh_directory(deadline, [this, call = *std::move(call), deadline,
                                      reply = std::move(reply)](Status refreshed) mutable {
    if (refreshed.ok()) {
      Admit(std::move(call), deadline, std::move(reply));
    } else {
      reply(JoinRefusal(std::move(refreshed)));
    }
  });
}

void JoinService::Admit(JoinCall call, MonoTime deadline, Reply reply) {
  const Announced announced = world_.announced(call.address);
  // A node that is on record repeats its request, or was added by an operator.
  if (announced == Announced::kNothing && !options_.admits_unannounced && !call.member &&
      !world_.addresses->FindMember(call.uuid)) {
    reply(JoinRefusal(Error(
        Reason::kMembershipRefused,
        fmt::format("the cluster expects no new member at {}: check that this node is meant for "
                    "it, remove any earlier member at that address, and run `etcdctl member add`",
                    call.address))));
    return;
  }
  AdminRequest request = AdminRequestFor(AdminVerb::kAddMember, kDirectoryGroup, call.member);
  request.uuid = call.uuid;
  request.address = std::move(call.address);
  request.promote = call.promote && announced != Announced::kLearner;
  world_.admin->Execute(
      std::move(request), deadline, [this, reply = std::move(reply)](AdminResult result) mutable {
        reply(Bytes(EncodeAdmission({.status = std::move(result.status),
                                     .cluster = world_.identity->Get().cluster,
                                     .node = result.node,
                                     .members = world_.addresses->MembersForPeers(),
                                     .cluster_version = world_.versions->active()})));
      });
}

Status JoinService::CheckJoin(const JoinCall& call) const {
  const ClusterVersion needed = world_.identity->Get().data_version;
  if (call.newest_version < needed) {
    // Release 0.1.0 does not know the reason VERSION_MISMATCH.
    return Error(Reason::kMembershipRefused,
                 fmt::format("the cluster needs version {}, which the binary at {} does not "
                             "support: run release {} or newer there",
                             needed.value(), call.address, FirstReleaseWith(needed)));
  }
  if (world_.versions->active() < kVerifiedPeersVersion) return absl::OkStatus();
  const std::optional<raft::PeerAddress> known = world_.addresses->FindMember(call.uuid);
  if (!known || known->address == call.address) return absl::OkStatus();
  // A node that was admitted but never ran as a member may ask again from anywhere.
  const IdentityGuard* const guard = world_.verifier->guard();
  const bool has_run = call.member || (guard != nullptr && guard->HasWitnessed(known->node));
  if (!has_run) return absl::OkStatus();
  return Error(Reason::kMembershipRefused,
               fmt::format("node {} is registered at {}; a new address is accepted once the node "
                           "stops responding there and responds at the new one",
                           known->node.value(), known->address));
}

}  // namespace flotilla
