#include "server/etcd/api/alarms.h"

#include <algorithm>
#include <set>
#include <string>
#include <utility>

#include "server/etcd/api/members.h"
#include "server/etcd/api/methods.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/tenancy.h"

namespace flotilla::etcd {
namespace {

// Kinds and members.
using AlarmSet = decltype(KeyspaceDescriptor::alarms);

constexpr std::size_t kTenantAlarmsMax = 16;

void AddClusterAlarms(Node& node, const DirectoryImage& image, bool whole_cluster,
                      AlarmSet& found) {
  const NodeId self = node.gateway().self();
  for (const internal::RosterAlarm& alarm : RosterOf(image).alarms())
    found.emplace(alarm.kind(), alarm.member_id());
  if (node.DiskIsFull()) found.emplace(pb::NOSPACE, MemberIdOf(image, self));
  for (const auto& [id, record] : image.nodes()) {
    const internal::RosterEntry* const entry = whole_cluster ? FindRosterEntry(image, id) : nullptr;
    if (entry != nullptr && entry->disk_full() && id != self && !HasLeft(image, record))
      found.emplace(pb::NOSPACE, MemberIdOf(image, id));
  }
  const NodeHealth health = node.Health();
  for (const Problem& problem : health.problems) {
    if (problem.kind == ProblemKind::kReplicaDiffers && (whole_cluster || problem.node == self))
      found.emplace(pb::CORRUPT, MemberIdOf(image, problem.node));
  }
}

// These two set `was_raised` if they find the alarm.
StatusOr<DirectoryEdit> EditClusterAlarm(const DirectoryImage& image,
                                         const pb::AlarmRequest& request, bool& was_raised) {
  const bool raise = request.action() == pb::AlarmRequest::ACTIVATE;
  if (!raise && image.roster() == nullptr) return DirectoryEdit();
  return EditRoster(image, [&](internal::Roster& roster) {
    auto& alarms = *roster.mutable_alarms();
    const auto found = std::find_if(alarms.begin(), alarms.end(), [&](const auto& one) {
      return one.member_id() == request.memberid() &&
             std::cmp_equal(one.kind(), int{request.alarm()});
    });
    was_raised = was_raised || found != alarms.end();
    if (raise && found == alarms.end()) {
      internal::RosterAlarm& added = *alarms.Add();
      added.set_member_id(request.memberid());
      added.set_kind(request.alarm());
    } else if (!raise && found != alarms.end()) {
      alarms.erase(found);
    }
    return absl::OkStatus();
  });
}

StatusOr<DirectoryEdit> EditTenantAlarm(const DirectoryImage& image, const std::string& tenant,
                                        const pb::AlarmRequest& request, bool& was_raised) {
  std::size_t count = 0;
  StatusOr<DirectoryEdit> edit = AlterKeyspace(image, tenant, [&](KeyspaceDescriptor& keyspace) {
    const AlarmSet::value_type alarm(request.alarm(), request.memberid());
    was_raised = keyspace.alarms.erase(alarm) > 0 || was_raised;
    if (request.action() == pb::AlarmRequest::ACTIVATE) keyspace.alarms.insert(alarm);
    count = keyspace.alarms.size();
  });
  if (count <= kTenantAlarmsMax) return edit;
  return Error(Reason::kBadRequest, "a tenant may raise at most 16 alarms");
}

// Responds with the alarm if that has changed anything, or if it is raised again.
Task<Status> SetAlarm(Context* context, const pb::AlarmRequest* request,
                      pb::AlarmResponse* response) {
  CO_RETURN_IF_ERROR(context->CheckOwner("change alarms, which needs the role root"));
  if (context->tenant != nullptr) CO_RETURN_IF_ERROR(co_await context->AwaitPermit());
  if (request->alarm() != pb::NOSPACE && request->alarm() != pb::CORRUPT)
    co_return absl::OkStatus();
  bool was_raised = false;
  const auto edit = [&](const DirectoryImage& image) {
    return context->tenant != nullptr
               ? EditTenantAlarm(image, context->tenant->name, *request, was_raised)
               : EditClusterAlarm(image, *request, was_raised);
  };
  Status changed = co_await context->backend().EditDirectory(edit);
  context->AuditChange(*request, changed);
  if (request->action() == pb::AlarmRequest::ACTIVATE || was_raised) {
    pb::AlarmMember& alarm = *response->add_alarms();
    alarm.set_memberid(request->memberid());
    alarm.set_alarm(request->alarm());
  }
  co_return changed;
}

}  // namespace

std::vector<pb::AlarmMember> AlarmsOf(Node& node, std::string_view keyspace, bool tenant,
                                      bool whole_cluster) {
  const std::shared_ptr<const DirectoryImage> image = node.DirectoryView();
  AlarmSet found;
  if (const KeyspaceDescriptor* const own = image->FindKeyspace(keyspace)) {
    found = own->alarms;
    // It concerns all members. Every node names the same one.
    const auto first = std::ranges::find_if(
        image->nodes(), [&](const auto& one) { return !HasLeft(*image, one.second); });
    if (IsAtByteQuota(*own) && first != image->nodes().end())
      found.emplace(pb::NOSPACE, MemberIdOf(*image, first->first));
  }
  if (!tenant) AddClusterAlarms(node, *image, whole_cluster, found);
  std::vector<pb::AlarmMember> alarms;
  for (const auto& [kind, member] : found) {
    pb::AlarmMember& alarm = alarms.emplace_back();
    alarm.set_alarm(static_cast<pb::AlarmType>(kind));
    alarm.set_memberid(member);
  }
  return alarms;
}

Task<Status> Alarm(Context* context, pb::AlarmRequest* request, pb::AlarmResponse* response) {
  const Timestamp now = co_await context->backend().PresentIfQuick();
  context->FillHeader(now, *response);
  if (request->action() == pb::AlarmRequest::ACTIVATE ||
      request->action() == pb::AlarmRequest::DEACTIVATE) {
    Status set = co_await SetAlarm(context, request, response);
    co_return set;
  }
  for (pb::AlarmMember& alarm : AlarmsOf(context->backend().node(), context->keyspace_name(),
                                         context->tenant != nullptr, /*whole_cluster=*/true)) {
    if (request->alarm() == pb::NONE || request->alarm() == alarm.alarm())
      *response->add_alarms() = std::move(alarm);
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla::etcd
