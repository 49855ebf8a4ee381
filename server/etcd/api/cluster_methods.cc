#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "base/address.h"
#include "server/etcd/api/members.h"
#include "server/etcd/api/methods.h"
#include "shard/placement/cluster_view.h"

namespace flotilla::etcd {
namespace {

using Urls = google::protobuf::RepeatedPtrField<std::string>;

constexpr int kPeerUrlsMax = 16;
constexpr std::size_t kPeerUrlBytesMax = 512;
// An alias never equals the id of a node.
constexpr std::uint64_t kAliasMin = std::uint64_t{1} << 60;
// The replicas of a member move before it leaves.
constexpr Duration kRemovalTimeMax = std::chrono::minutes(1);
// A promotion waits for the member's replicas, but kubeadm gives it 2 s and cannot repeat it.
constexpr Duration kPromotionTimeMax = std::chrono::milliseconds(1500);
constexpr Duration kBacklogPollPeriod = std::chrono::milliseconds(50);

// As in etcd, each has a scheme, a port and no path.
StatusOr<std::vector<std::string>> AddressesOf(const Urls& urls) {
  std::vector<std::string> addresses;
  for (const std::string& url : urls) {
    const StatusOr<std::string> address = ParseAddress(url.substr(url.rfind('/') + 1));
    if (!address.ok() || url.size() > kPeerUrlBytesMax || std::ranges::count(url, '/') != 2 ||
        !std::ranges::all_of(url, absl::ascii_isgraph) ||
        !(url.starts_with("http://") || url.starts_with("https://"))) {
      return ErrorOf(Failure::kBadMemberUrls);
    }
    addresses.push_back(*address);
  }
  if (urls.empty() || urls.size() > kPeerUrlsMax) return ErrorOf(Failure::kBadMemberUrls);
  return addresses;
}

Status CheckUnused(const Node& node, const DirectoryImage& image, const Urls& urls,
                   std::uint64_t own_id) {
  ASSIGN_OR_RETURN(const std::vector<std::string> wanted, AddressesOf(urls));
  for (const pb::Member& member : MembersOf(node, image)) {
    const auto used = AddressesOf(member.peerurls()).value_or(std::vector<std::string>());
    if (member.id() != own_id && std::ranges::find_first_of(used, wanted) != used.end()) {
      return ErrorOf(Failure::kPeerUrlExists);
    }
  }
  return absl::OkStatus();
}

auto FindUnstarted(internal::Roster& roster, std::uint64_t id) {
  auto& entries = *roster.mutable_entries();
  return std::find_if(entries.begin(), entries.end(), [id](const internal::RosterEntry& entry) {
    return entry.node_id() == 0 && entry.alias() == id;
  });
}

bool IsUnstarted(const DirectoryImage& image, std::uint64_t id, bool only_learners = false) {
  return std::ranges::any_of(RosterOf(image).entries(), [&](const internal::RosterEntry& entry) {
    return entry.node_id() == 0 && entry.alias() == id && (entry.learner() || !only_learners);
  });
}

using MemberChange = std::function<Status(const DirectoryImage&, internal::Roster&)>;

Task<Status> ChangeRoster(Backend* backend, MemberChange change) {
  return backend->EditDirectory([change = std::move(change)](const DirectoryImage& image) {
    return EditRoster(image, std::bind_front(change, std::cref(image)));
  });
}

template <class Response>
void ListMembersIn(const Backend& backend, Response& response) {
  backend.FillHeader(0, *response.mutable_header());
  for (pb::Member& member : MembersOf(backend.node(), *backend.client().image())) {
    *response.add_members() = std::move(member);
  }
}

// Checks the caller, runs the change, and responds with the members.
template <class Response>
Task<Status> ChangeMembers(Context* context, const Message* request, Response* response,
                           Task<Status> change) {
  CO_RETURN_IF_ERROR(context->CheckAdministrator("change members, which needs the role root"));
  const Backend& backend = context->backend();
  CO_RETURN_IF_ERROR(co_await backend.client().RefreshDirectory(backend.Deadline()));
  Status changed = co_await std::move(change);
  context->AuditChange(*request, changed);
  ListMembersIn(backend, *response);
  co_return changed;
}

// Comes before a voting member is added. Five members of etcd survive two failures. So do five
// nodes that have begun together.
Task<Status> RaiseReplicasAtFive(Backend* backend) {
  constexpr std::uint32_t kFive = 5;
  const std::shared_ptr<const DirectoryImage> image = backend->client().image();
  const auto members = MembersOf(backend->node(), *image);
  if (std::ranges::count(members, false, &pb::Member::islearner) + 1 != kFive)
    co_return absl::OkStatus();
  for (const std::string& name :
       {std::string("default"), backend->common_keyspace(), std::string(kLeaseKeyspaceName)}) {
    const KeyspaceDescriptor* const keyspace = image->FindKeyspace(name);
    if (keyspace == nullptr || keyspace->replicas != 3) continue;
    const DirectoryAnswer answer = co_await AwaitCallback<DirectoryAnswer>([&](auto done) {
      backend->node().ChangeDirectory(AlterKeyspaceCall{.name = name, .replicas = kFive},
                                      backend->Deadline(), std::move(done));
    });
    CO_RETURN_IF_ERROR(answer.status);
  }
  co_return absl::OkStatus();
}

Task<Status> Announce(Backend* backend, const pb::MemberAddRequest* request, pb::Member* member) {
  CO_ASSIGN_OR_RETURN(const std::vector<std::string> addresses, AddressesOf(request->peerurls()));
  member->set_id(backend->random().Between(kAliasMin, INT64_MAX));
  *member->mutable_peerurls() = request->peerurls();
  member->set_islearner(request->islearner());
  const auto add = [&](const DirectoryImage& image, internal::Roster& roster) -> Status {
    if (IsUnstarted(image, member->id())) return absl::OkStatus();
    RETURN_IF_ERROR(CheckUnused(backend->node(), image, request->peerurls(), member->id()));
    internal::RosterEntry& entry = *roster.add_entries();
    entry.set_alias(member->id());
    entry.set_address(addresses.front());
    entry.set_learner(request->islearner());
    *entry.mutable_peer_urls() = request->peerurls();
    return absl::OkStatus();
  };
  if (!request->islearner()) {
    CO_RETURN_IF_ERROR(
        CheckUnused(backend->node(), *backend->client().image(), request->peerurls(), 0));
    CO_RETURN_IF_ERROR(co_await RaiseReplicasAtFive(backend));
  }
  Status added = co_await ChangeRoster(backend, add);
  co_return added;
}

bool IsUp(const Node& own, NodeId node) {
  const std::shared_ptr<const gossip::GossipView> gossip = own.GossipView();
  const gossip::Member* const heard = gossip->Find(node);
  return heard != nullptr && heard->standing.state == gossip::MemberState::kAlive;
}

Task<StatusOr<std::vector<MemberInfo>>> ListDirectoryMembers(Backend* backend) {
  const auto list = [&](auto done) {
    backend->node().ListMembers(backend->Deadline(), std::move(done));
  };
  auto members = co_await AwaitResult<std::vector<MemberInfo>>(list);
  co_return members;
}

Task<Status> RemoveMember(Backend* backend, std::uint64_t id) {
  if (IsUnstarted(*backend->client().image(), id)) {
    const auto forget = [id](const DirectoryImage&, internal::Roster& roster) {
      const auto entry = FindUnstarted(roster, id);
      if (entry != roster.mutable_entries()->end()) roster.mutable_entries()->erase(entry);
      return absl::OkStatus();
    };
    CO_RETURN_IF_ERROR(co_await ChangeRoster(backend, forget));
    // It may have started meanwhile.
    if (!NodeOfMember(*backend->client().image(), id)) co_return absl::OkStatus();
  }
  const NodeId node = NodeOfMember(*backend->client().image(), id);
  if (!node) co_return ErrorOf(Failure::kMemberNotFound);
  const Status removed = co_await AwaitCallback<Status>([&](auto done) {
    backend->node().RemoveReplica(GroupId(), node, backend->client().Now() + kRemovalTimeMax,
                                  std::move(done));
  });
  if (ReasonOf(removed) != Reason::kMembershipRefused) co_return removed;
  co_return MetadataOf(removed).contains(kDownVotersKey)
      ? ErrorOf(absl::StatusCode::kUnavailable, "etcdserver: unhealthy cluster")
      : ErrorOf(Failure::kTooFewMembers);
}

// A running node keeps its address until it is restarted at the new one.
Task<Status> UpdateMember(Backend* backend, const pb::MemberUpdateRequest* request) {
  CO_ASSIGN_OR_RETURN(const std::vector<std::string> addresses, AddressesOf(request->peerurls()));
  const auto update = [&](const DirectoryImage& image, internal::Roster& roster) -> Status {
    const NodeId node = NodeOfMember(image, request->id());
    if (!node && !IsUnstarted(image, request->id())) return ErrorOf(Failure::kMemberNotFound);
    RETURN_IF_ERROR(CheckUnused(backend->node(), image, request->peerurls(), request->id()));
    internal::RosterEntry& entry =
        node ? EntryOf(roster, image, node) : *FindUnstarted(roster, request->id());
    *entry.mutable_peer_urls() = request->peerurls();
    if (!node) entry.set_address(addresses.front());
    return absl::OkStatus();
  };
  Status updated = co_await ChangeRoster(backend, update);
  co_return updated;
}

// The node gets a vote in the directory if that has room for one, and may then hold replicas.
Task<Status> PromoteMember(Backend* backend, std::uint64_t id) {
  const MonoTime respond_by = backend->client().Now() + kPromotionTimeMax;
  const std::shared_ptr<const DirectoryImage> image = backend->client().image();
  const NodeId node = NodeOfMember(*image, id);
  if (IsUnstarted(*image, id, /*only_learners=*/true)) co_return ErrorOf(Failure::kLearnerNotReady);
  if (!node && !IsUnstarted(*image, id)) co_return ErrorOf(Failure::kMemberNotFound);
  if (!IsLearner(*image, node)) co_return ErrorOf(Failure::kNotLearner);
  CO_ASSIGN_OR_RETURN(const auto members, co_await ListDirectoryMembers(backend));
  if (!IsUp(backend->node(), node)) co_return ErrorOf(Failure::kLearnerNotReady);
  if (std::cmp_less(std::ranges::count(members, true, &MemberInfo::voter), kDirectoryVotersMax)) {
    const Status promoted = co_await AwaitCallback<Status>([&](auto done) {
      backend->node().PromoteReplica(GroupId(), node, backend->Deadline(), std::move(done));
    });
    if (ReasonOf(promoted) == Reason::kMembershipRefused)
      co_return ErrorOf(Failure::kLearnerNotReady);
    CO_RETURN_IF_ERROR(promoted);
  }
  const auto activate = [node](const DirectoryImage& current) -> StatusOr<DirectoryEdit> {
    ASSIGN_OR_RETURN(DirectoryEdit edit, EditRoster(current, [&](internal::Roster& roster) {
                       EntryOf(roster, current, node).set_learner(false);
                       return absl::OkStatus();
                     }));
    ASSIGN_OR_RETURN(DirectoryEdit role, SetNodeRole(current, node, NodeRole::kActive));
    edit.Add(std::move(role));
    return edit;
  };
  CO_RETURN_IF_ERROR(co_await RaiseReplicasAtFive(backend));
  CO_RETURN_IF_ERROR(co_await backend->EditDirectory(activate));
  while (BacklogOf(*backend->client().image(), node) != ReplicaBacklog::kNone &&
         backend->client().Now() < respond_by) {
    const bool go_on = co_await SleepFor(kBacklogPollPeriod);
    if (!go_on) break;
  }
  co_return absl::OkStatus();
}

}  // namespace

Task<Status> MemberList(Context* context, pb::MemberListRequest* request,
                        pb::MemberListResponse* response) {
  const Backend& backend = context->backend();
  // Tools ask in this way also while they repair a cluster, so an outage is no error.
  if (request->linearizable() && backend.node().HasLeader()) {
    const Status refreshed =
        co_await backend.client().RefreshDirectory(backend.client().Now() + kQuorumPatience);
    refreshed.IgnoreError();
  }
  ListMembersIn(backend, *response);
  // A tenant learns only where it can connect.
  if (context->tenant != nullptr) {
    auto& members = *response->mutable_members();
    const auto serves_nobody = [](const pb::Member& one) {
      return one.clienturls().empty() || one.islearner();
    };
    members.erase(std::remove_if(members.begin(), members.end(), serves_nobody), members.end());
    for (pb::Member& member : members) member.clear_peerurls();
  }
  co_return response->members().empty() ? ErrorOf(Failure::kNoLeader) : Status();
}

Task<Status> MemberAdd(Context* context, pb::MemberAddRequest* request,
                       pb::MemberAddResponse* response) {
  return ChangeMembers(context, request, response,
                       Announce(&context->backend(), request, response->mutable_member()));
}

Task<Status> MemberRemove(Context* context, pb::MemberRemoveRequest* request,
                          pb::MemberRemoveResponse* response) {
  CO_RETURN_IF_ERROR(co_await ChangeMembers(context, request, response,
                                            RemoveMember(&context->backend(), request->id())));
  // A node that has removed itself gets no more changes of the directory.
  auto& members = *response->mutable_members();
  const auto removed = [&](const pb::Member& one) { return one.id() == request->id(); };
  members.erase(std::remove_if(members.begin(), members.end(), removed), members.end());
  co_return absl::OkStatus();
}

Task<Status> MemberUpdate(Context* context, pb::MemberUpdateRequest* request,
                          pb::MemberUpdateResponse* response) {
  return ChangeMembers(context, request, response, UpdateMember(&context->backend(), request));
}

Task<Status> MemberPromote(Context* context, pb::MemberPromoteRequest* request,
                           pb::MemberPromoteResponse* response) {
  return ChangeMembers(context, request, response,
                       PromoteMember(&context->backend(), request->id()));
}

}  // namespace flotilla::etcd
