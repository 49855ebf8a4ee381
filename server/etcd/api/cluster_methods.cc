#include <fmt/format.h>

#include <string>
#include <utility>

#include "server/etcd/api/identity.h"
#include "server/etcd/api/methods.h"

namespace flotilla::etcd {
namespace {

// Status and alarms must also come from a node that has lost its cluster.
constexpr Duration kStatusTimeout = std::chrono::seconds(1);

Task<Timestamp> PresentIfQuick(const Backend* backend) {
  const StatusOr<Timestamp> now =
      co_await backend->client().FreshTimestamp(backend->client().Now() + kStatusTimeout);
  co_return now.value_or(backend->known());
}

bool AuthIsOn(const Context& context) {
  return context.shared->access != nullptr && context.shared->access->enforced();
}

}  // namespace

// The members are the nodes that serve this API.
Task<Status> MemberList(Context* context, pb::MemberListRequest* /*request*/,
                        pb::MemberListResponse* response) {
  const Backend& backend = context->backend();
  const std::shared_ptr<const gossip::GossipView> gossip = backend.node().GossipView();
  const std::shared_ptr<const DirectoryImage> image = backend.client().image();
  backend.FillHeader(0, *response->mutable_header());
  for (const auto& [id, node] : image->nodes()) {
    const gossip::Member* const heard = gossip->Find(id);
    if (heard == nullptr || heard->profile == nullptr) continue;
    const auto url = heard->profile->labels.find(kClientUrlLabel);
    if (url == heard->profile->labels.end()) continue;
    pb::Member& member = *response->add_members();
    member.set_id(id.value());
    member.set_name(fmt::format("node-{}", id.value()));
    member.add_clienturls(url->second);
    member.add_peerurls(fmt::format("{}://{}", url->second.substr(0, url->second.find(':')),
                                    heard->profile->address));
  }
  co_return response->members().empty() ? ErrorOf(Failure::kNoLeader) : Status();
}

Task<Status> Alarm(Context* context, pb::AlarmRequest* request, pb::AlarmResponse* response) {
  if (request->action() == pb::AlarmRequest::ACTIVATE) {
    co_return Error(Reason::kUnimplemented,
                    "alarms come and go with their causes: see `kvctl status`");
  }
  const Timestamp now = co_await PresentIfQuick(&context->backend());
  context->FillHeader(now, *response);
  if (request->action() != pb::AlarmRequest::GET) co_return absl::OkStatus();
  if (request->alarm() != pb::CORRUPT && context->backend().node().DiskIsFull()) {
    pb::AlarmMember& alarm = *response->add_alarms();
    alarm.set_memberid(response->header().member_id());
    alarm.set_alarm(pb::NOSPACE);
  }
  if (request->alarm() == pb::NOSPACE) co_return absl::OkStatus();
  const NodeHealth health = context->backend().node().Health();
  for (const Problem& problem : health.problems) {
    if (problem.kind != ProblemKind::kReplicaDiffers) continue;
    pb::AlarmMember& alarm = *response->add_alarms();
    alarm.set_memberid(problem.node.value());
    alarm.set_alarm(pb::CORRUPT);
  }
  co_return absl::OkStatus();
}

// The leader and the indexes are the directory's. The size is that of this node's replicas.
Task<Status> MemberStatus(Context* context, pb::StatusRequest* /*request*/,
                          pb::StatusResponse* response) {
  Backend& backend = context->backend();
  const NodeInfo info =
      co_await AwaitCallback<NodeInfo>([&](auto done) { backend.node().Info(std::move(done)); });
  const Timestamp now = co_await PresentIfQuick(&backend);
  context->FillHeader(now, *response);
  response->set_version(kServerVersion);
  response->set_raftterm(response->header().raft_term());
  const std::shared_ptr<const DirectoryImage> image = backend.client().image();
  std::uint64_t bytes = 0;
  for (const GroupInfo& group : info.groups) {
    const ShardDescriptor* const shard = image->Find(group.group);
    if (shard != nullptr && shard->keyspace == context->keyspace.id) {
      bytes += group.sizes.disk_bytes + group.sizes.memtable_bytes;
    }
    if (group.group != kDirectoryGroup) continue;
    response->set_leader(group.core.leader.value());
    response->set_raftindex(group.core.commit.value());
    response->set_raftappliedindex(group.applied.value());
  }
  // etcdctl divides by the size.
  response->set_dbsize(std::max<std::int64_t>(static_cast<std::int64_t>(bytes), 1));
  response->set_dbsizeinuse(response->dbsize());
  if (response->leader() == 0)
    response->add_errors(std::string(MessageOf(ErrorOf(Failure::kNoLeader))));
  co_return absl::OkStatus();
}

Task<Status> Authenticate(Context* context, pb::AuthenticateRequest* request,
                          pb::AuthenticateResponse* response) {
  if (!AuthIsOn(*context)) co_return ErrorOf(Failure::kAuthNotEnabled);
  const auth::Credentials credentials = context->call->credentials();
  if (!credentials.tls)
    co_return Error(Reason::kBadRequest, "passwords are accepted only over TLS");
  const StatusOr<std::string> token = co_await AwaitResult<std::string>([&](auto done) {
    context->shared->passwords->Login({request->name(), request->password(), credentials.address,
                                       "etcdserverpb.Auth.Authenticate"},
                                      std::move(done));
  });
  if (absl::IsUnauthenticated(token.status())) co_return ErrorOf(Failure::kLoginFailed);
  CO_RETURN_IF_ERROR(token.status());
  context->FillHeader(context->backend().known(), *response);
  response->set_token(*token);
  co_return absl::OkStatus();
}

Task<Status> AuthStatus(Context* context, pb::AuthStatusRequest* /*request*/,
                        pb::AuthStatusResponse* response) {
  context->FillHeader(context->backend().known(), *response);
  response->set_enabled(AuthIsOn(*context));
  co_return absl::OkStatus();
}

}  // namespace flotilla::etcd
