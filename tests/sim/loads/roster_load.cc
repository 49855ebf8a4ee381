#include "tests/sim/loads/roster_load.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "server/etcd/api/errors.h"
#include "shard/directory/roster.h"

namespace flotilla::sim {
namespace {

namespace epb = etcdserverpb;

constexpr ProcessId kRosterProcess = 970;
constexpr Duration kRosterPause = std::chrono::milliseconds(250);
// Long enough for the balancer to act.
constexpr Duration kLearningTimeMax = std::chrono::seconds(6);

}  // namespace

RosterLoad::RosterLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed, Reject reject)
    : reject_(std::move(reject)), caller_(loop, cluster, kRosterProcess, seed) {}

void RosterLoad::Count(RareEvents& rare) const { rare += counts_; }

template <class Response>
Task<StatusOr<Response>> RosterLoad::Invoke(const char* path, const etcd::Message* request,
                                            std::optional<NodeCaller::Target> target) {
  if (!target) target = co_await caller_.AnyNode();
  if (!caller_.Runs(*target)) co_return absl::AbortedError("the node has ended");
  StatusOr<Response> response =
      co_await InvokeEtcd<Response>(&caller_.cluster(), target->node, path, request);
  if (!response.ok()) last_error_ = fmt::format("{}: {}", path, MessageOf(response.status()));
  if (absl::IsInvalidArgument(response.status())) caller_.Fail("etcd " + last_error_);
  co_return response;
}

NodeId RosterLoad::NodeOf(std::uint64_t id) const {
  const auto found = std::ranges::find(aliases_, id, [](const auto& one) { return one.second; });
  return found == aliases_.end() ? NodeId() : found->first;
}

void RosterLoad::Note(std::shared_ptr<const DirectoryImage> directory) {
  directory_ = std::move(directory);
  for (const internal::RosterEntry& entry : RosterOf(*directory_).entries()) {
    if (entry.node_id() != 0 && entry.alias() != 0) {
      aliases_[NodeId(entry.node_id())] = entry.alias();
    }
  }
}

void RosterLoad::Note(GroupId group, const raft::Configuration& configuration) {
  for (const auto& [id, expected] : expected_) {
    if (expected != Expected::kLearner) continue;
    const NodeId node = NodeOf(id);
    if (group == kDirectoryGroup ? configuration.voters.contains(node)
                                 : configuration.Contains(node)) {
      caller_.Fail(fmt::format("node {} has a {} group {} before its promotion", node.value(),
                               group == kDirectoryGroup ? "vote in" : "replica of", group.value()));
    }
  }
}

void RosterLoad::AddLearner(int machine) {
  adding_.insert(machine);
  caller_.Spawn(RunLearner(machine));
}

Task<> RosterLoad::RunLearner(int machine) {
  std::uint64_t id = co_await Announce(machine);
  if (!ended_ && caller_.random().Chance(0.2)) {
    co_await Withdraw(id);
    id = co_await Announce(machine);
  }
  caller_.cluster().Start(machine);
  ++counts_.learners;
  while (!NodeOf(id)) co_await SleepFor(kRosterPause);
  co_await SleepFor(caller_.UpTo(kLearningTimeMax));
  if (leaving_.contains(NodeOf(id))) {
    adding_.erase(machine);
    co_return;
  }
  // A removal may be cancelled, which activates the node.
  expected_.erase(id);
  if (!ended_ && caller_.random().Chance(0.15)) {
    reject_(machine, NodeOf(id));
  } else {
    co_await Promote(id);
  }
  adding_.erase(machine);
}

Task<std::uint64_t> RosterLoad::Announce(int machine) {
  epb::MemberAddRequest request;
  request.add_peerurls(SimCluster::UrlOf(machine));
  request.set_islearner(true);
  for (;; co_await SleepFor(kRosterPause)) {
    const auto added = co_await Invoke<epb::MemberAddResponse>("cluster/member/add", &request);
    std::uint64_t id = added.ok() ? added->member().id() : 0;
    // An earlier attempt may have taken effect.
    if (added.status() == ErrorOf(etcd::Failure::kPeerUrlExists)) {
      const auto* const entry = FindAnnouncement(*directory_, SimCluster::AddressOf(machine));
      if (entry != nullptr && !expected_.contains(entry->alias())) id = entry->alias();
    }
    if (id == 0) continue;
    expected_[id] = Expected::kLearner;
    co_return id;
  }
}

Task<> RosterLoad::Withdraw(std::uint64_t id) {
  expected_.erase(id);
  epb::MemberRemoveRequest request;
  request.set_id(id);
  for (;; co_await SleepFor(kRosterPause)) {
    const auto removed =
        co_await Invoke<epb::MemberRemoveResponse>("cluster/member/remove", &request);
    if (removed.ok() || removed.status() == ErrorOf(etcd::Failure::kMemberNotFound)) break;
  }
  expected_[id] = Expected::kGone;
}

Task<> RosterLoad::Promote(std::uint64_t id) {
  expected_[id] = Expected::kListed;
  epb::MemberPromoteRequest request;
  request.set_id(id);
  for (bool first = true;; first = false) {
    const auto promoted =
        co_await Invoke<epb::MemberPromoteResponse>("cluster/member/promote", &request);
    if (leaving_.contains(NodeOf(id))) co_return;
    const bool no_learner = promoted.status() == ErrorOf(etcd::Failure::kNotLearner);
    if (promoted.status() == ErrorOf(etcd::Failure::kMemberNotFound) || (first && no_learner)) {
      caller_.Fail(fmt::format("member {:x} cannot be promoted: {}", id, last_error_));
    }
    if (promoted.ok() || no_learner) break;
    co_await SleepFor(kRosterPause);
  }
  expected_[id] = Expected::kPromoted;
  ++counts_.promotions;
}

void RosterLoad::Remove(int asked, NodeId node, std::function<void(const Status&)> done) {
  caller_.Spawn(RunRemoval({asked, caller_.cluster().life(asked)}, node, std::move(done)));
}

Task<> RosterLoad::RunRemoval(NodeCaller::Target target, NodeId node,
                              std::function<void(const Status&)> done) {
  epb::MemberRemoveRequest request;
  request.set_id(aliases_.contains(node) ? aliases_[node] : node.value());
  const auto removed =
      co_await Invoke<epb::MemberRemoveResponse>("cluster/member/remove", &request, target);
  counts_.etcd_removals += removed.ok();
  done(removed.status());
}

void RosterLoad::NoteRemoved(NodeId node) {
  expected_[node.value()] = Expected::kGone;
  if (aliases_.contains(node)) expected_[aliases_[node]] = Expected::kGone;
}

Task<> RosterLoad::RunClient() {
  for (bool done = false; !done;) {
    co_await SleepFor(caller_.UpTo(4 * kRosterPause));
    const bool last = ended_;
    if (!usable()) {
      done = last;
      continue;
    }
    if (!last && caller_.random().Chance(0.2)) co_await CycleAlarm();
    const NodeCaller::Target target = co_await caller_.AnyNode();
    const bool checked = co_await CheckMembers(target);
    done = last && checked;
  }
}

Task<bool> RosterLoad::CheckMembers(NodeCaller::Target target) {
  const epb::MemberListRequest list;
  const auto known = co_await Invoke<epb::MemberListResponse>("cluster/member/list", &list, target);
  if (!known.ok()) co_return false;
  const epb::Member& any =
      known->members(static_cast<int>(caller_.random().Below(known->members_size())));
  if (any.peerurls().empty()) co_return false;
  epb::MemberUpdateRequest request;
  request.set_id(any.id());
  request.add_peerurls(any.peerurls(0));
  if (caller_.random().Chance(0.5)) request.add_peerurls(fmt::format("http://m{}:1", any.id()));
  const std::map<std::uint64_t, Expected> before = expected_;
  const auto updated =
      co_await Invoke<epb::MemberUpdateResponse>("cluster/member/update", &request, target);
  if (!updated.ok()) co_return false;
  const auto& members = updated->members();
  for (const auto& [id, expected] : before) {
    if (!expected_.contains(id) || expected_[id] != expected) continue;
    const auto member = std::ranges::find(members, id, &epb::Member::id);
    std::string_view wrong;
    if (member == members.end()) {
      if (expected != Expected::kGone && !leaving_.contains(NodeOf(id))) wrong = "is not listed";
    } else if (expected == Expected::kGone) {
      wrong = "is listed after its removal";
    } else if (expected == (member->islearner() ? Expected::kPromoted : Expected::kLearner)) {
      wrong = member->islearner() ? "is a learner after its promotion" : "is no longer a learner";
    }
    if (!wrong.empty()) {
      caller_.Fail(fmt::format("member {:x} {}: {}", id, wrong, updated->ShortDebugString()));
    }
  }
  co_return true;
}

// Each alarm has a member id of its own, so that a delayed call cannot change a later one.
Task<> RosterLoad::CycleAlarm() {
  epb::AlarmRequest alarm;
  alarm.set_action(epb::AlarmRequest::ACTIVATE);
  alarm.set_alarm(epb::NOSPACE);
  alarm.set_memberid(next_alarm_++);
  const auto raised = co_await Invoke<epb::AlarmResponse>("maintenance/alarm", &alarm);
  if (raised.ok()) co_await CheckAlarm(&alarm, /*raised=*/true);
  alarm.set_action(epb::AlarmRequest::DEACTIVATE);
  for (;; co_await SleepFor(kRosterPause)) {
    const auto disarmed = co_await Invoke<epb::AlarmResponse>("maintenance/alarm", &alarm);
    if (disarmed.ok()) break;
  }
  // A call with an unknown outcome may still raise it.
  if (!raised.ok()) co_return;
  co_await CheckAlarm(&alarm, /*raised=*/false);
  ++counts_.etcd_alarms;
}

Task<> RosterLoad::CheckAlarm(const epb::AlarmRequest* alarm, bool raised) {
  // A node lists alarms from its own copy of the directory, which the update brings up to date.
  const NodeCaller::Target target = co_await caller_.AnyNode();
  const bool current = co_await CheckMembers(target);
  if (!current) co_return;
  const epb::AlarmRequest get;
  const auto listed = co_await Invoke<epb::AlarmResponse>("maintenance/alarm", &get, target);
  if (listed.ok() && std::ranges::count(listed->alarms(), alarm->memberid(),
                                        &epb::AlarmMember::memberid) != (raised ? 1 : 0)) {
    caller_.Fail(fmt::format("alarm {} was {}, but the list is: {}", alarm->memberid(),
                             raised ? "raised" : "disarmed", listed->ShortDebugString()));
  }
}

}  // namespace flotilla::sim
