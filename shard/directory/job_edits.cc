#include "shard/directory/job_edits.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <ranges>
#include <set>
#include <utility>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "shard/api/leases.h"

namespace flotilla {
namespace {

// Records of jobs that have ended, for people to look at.
constexpr std::size_t kEndedJobsMax = 200;

StatusOr<const ShardDescriptor*> FreeShard(const DirectoryImage& image, GroupId group) {
  const ShardDescriptor* shard = image.Find(group);
  if (shard == nullptr) return NoSuchShard(group);
  if (const JobRecord* job = JobAbout(image, group)) {
    return Error(
        Reason::kShardBusy,
        fmt::format(
            "job {} is running on shard {}: wait for it (`kvctl job watch {}`), or cancel it",
            job->id.value(), group.value(), job->id.value()),
        {{"job", std::to_string(job->id.value())}});
  }
  return shard;
}

Status CheckTarget(const DirectoryImage& image, const ShardDescriptor& shard, NodeId to,
                   bool learner) {
  const NodeRecord* node = image.Find(to);
  if (node == nullptr) {
    return Error(Reason::kNodeNotFound,
                 fmt::format("there is no node {}: see `kvctl node list`", to.value()));
  }
  if (learner ? shard.Has(to) : shard.voters.contains(to)) {
    return Error(Reason::kBadRequest, fmt::format("node {} already has a replica of shard {}",
                                                  to.value(), shard.group.value()));
  }
  if (node->role != NodeRole::kActive) {
    return Error(
        Reason::kBadRequest,
        fmt::format("node {} is draining or decommissioned: choose another node", to.value()));
  }
  return absl::OkStatus();
}

// Who has placed a learner stays known when it moves.
ShardDescriptor WithLearnerMoved(ShardDescriptor shard, const MoveCall& call) {
  const bool placed = shard.placed_learners.erase(call.from) > 0 || call.placed;
  shard.placed_learners.erase(call.to);
  if (placed && call.to) shard.placed_learners.insert(call.to);
  return shard;
}

// The last successful backup of each location and choice of keyspaces. The next backup needs its
// row to be an incremental one (node/backup/lineage.h).
std::set<JobId> LastBackupJobs(const DirectoryImage& image) {
  std::set<std::pair<std::uint64_t, std::vector<std::string>>> series;
  std::set<JobId> last;
  for (const auto& [id, job] : std::views::reverse(image.jobs())) {
    if (job.kind != JobKind::kBackup || !job.archive->timestamp) continue;
    if (series.emplace(job.archive->archive, job.archive->keyspaces).second) last.insert(id);
    if (last.size() == kEndedJobsMax / 2) break;
  }
  return last;
}

DirectoryEdit Begin(const DirectoryImage& image, JobRecord job, Counters counters, Timestamp now) {
  DirectoryEdit edit;
  job.id = counters.next_job;
  counters.next_job = job.id.Next();
  job.created = now;
  job.updated = now;
  edit.put.emplace_back(std::move(job));
  edit.put.emplace_back(counters);
  std::size_t ended = 0;
  for (const auto& [id, one] : image.jobs()) ended += Ended(one);
  const std::set<JobId> backups = LastBackupJobs(image);
  for (const auto& [id, one] : image.jobs()) {
    if (ended <= kEndedJobsMax) break;
    if (!Ended(one) || backups.contains(id)) continue;
    edit.erase.push_back(RowKey(id));
    --ended;
  }
  return edit;
}

DirectoryEdit BeginDrain(const DirectoryImage& image, NodeId node, std::string_view reason,
                         Timestamp now) {
  JobRecord job;
  job.kind = JobKind::kDrain;
  job.from = node;
  job.reason = reason;
  return Begin(image, std::move(job), image.counters(), now);
}

// Without the refusals of SetNodeRole().
DirectoryEdit ForceRole(const DirectoryImage& image, NodeId node, NodeRole role) {
  DirectoryEdit edit;
  const NodeRecord* known = image.Find(node);
  if (known == nullptr || known->role == role) return edit;
  NodeRecord changed = *known;
  changed.role = role;
  edit.put.emplace_back(std::move(changed));
  return edit;
}

}  // namespace

Status NoSuchShard(GroupId group) {
  return Error(Reason::kShardNotFound,
               fmt::format("there is no shard {}: see `kvctl shard list`", group.value()));
}

bool Ended(const JobRecord& job) {
  return job.state != JobState::kRunning && job.state != JobState::kCancelling;
}

DirectoryEdit BeginJob(const DirectoryImage& image, JobRecord job, Timestamp now) {
  return Begin(image, std::move(job), image.counters(), now);
}

Timestamp HoldOn(const DirectoryImage& image, std::string_view keyspace) {
  Timestamp oldest;
  for (const auto& [id, job] : image.jobs()) {
    if (!job.archive || !job.archive->hold || Ended(job)) continue;
    const std::vector<std::string>& names = job.archive->keyspaces;
    const bool of_leases = job.kind == JobKind::kBackup && keyspace == kLeaseKeyspaceName;
    if (!of_leases && !names.empty() && std::ranges::find(names, keyspace) == names.end()) continue;
    if (!oldest || job.archive->hold < oldest) oldest = job.archive->hold;
  }
  return oldest;
}

const JobRecord* JobAbout(const DirectoryImage& image, GroupId group) {
  for (const auto& [id, job] : image.jobs()) {
    if (!Ended(job) && (job.group == group || job.other == group)) return &job;
  }
  return nullptr;
}

StatusOr<DirectoryEdit> BeginSplit(const DirectoryImage& image, const SplitCall& call,
                                   std::string_view reason, Timestamp now) {
  ASSIGN_OR_RETURN(const ShardDescriptor* shard, FreeShard(image, call.group));
  if (!call.key.empty() &&
      (call.key <= shard->start || call.key >= shard->end || !kv::IsBoundary(call.key))) {
    return Error(Reason::kBadRequest,
                 fmt::format("the split key is not inside shard {}: see `kvctl shard show {}`",
                             call.group.value(), call.group.value()));
  }
  Counters counters = image.counters();
  JobRecord job;
  job.kind = JobKind::kSplit;
  job.group = call.group;
  job.other = counters.next_group;
  job.key = call.key;
  job.keyspace = shard->keyspace;
  job.reason = reason;
  counters.next_group = job.other.Next();
  return Begin(image, std::move(job), counters, now);
}

StatusOr<DirectoryEdit> BeginMerge(const DirectoryImage& image, const MergeCall& call,
                                   std::string_view reason, Timestamp now) {
  ASSIGN_OR_RETURN(const ShardDescriptor* left, FreeShard(image, call.left));
  const ShardDescriptor* right = image.Locate(left->end);
  if (right == nullptr || right->keyspace != left->keyspace) {
    return Error(
        Reason::kBadRequest,
        fmt::format("shard {} is the last of its keyspace and has no right neighbor to merge with",
                    call.left.value()));
  }
  RETURN_IF_ERROR(FreeShard(image, right->group).status());
  if (left->replication != right->replication) {
    return Error(Reason::kBadRequest,
                 fmt::format("shards {} and {} have different replication settings: make them "
                             "equal first with `kvctl group set-replication`",
                             left->group.value(), right->group.value()));
  }
  JobRecord job;
  job.kind = JobKind::kMerge;
  job.group = call.left;
  job.other = right->group;
  job.keyspace = left->keyspace;
  job.reason = reason;
  return Begin(image, std::move(job), image.counters(), now);
}

bool AboutLearner(const ShardDescriptor& shard, const MoveCall& call) {
  return call.learner || shard.learners.contains(call.from);
}

StatusOr<DirectoryEdit> BeginMove(const DirectoryImage& image, const MoveCall& call,
                                  std::string_view reason, Timestamp now) {
  ASSIGN_OR_RETURN(const ShardDescriptor* shard, FreeShard(image, call.group));
  if (!call.from && !call.to) {
    return Error(Reason::kBadRequest, "specify a source node, a target node, or both");
  }
  const bool learner = AboutLearner(*shard, call);
  if (call.to) RETURN_IF_ERROR(CheckTarget(image, *shard, call.to, learner));
  if (call.from && !shard->Has(call.from)) {
    return Error(Reason::kBadRequest, fmt::format("node {} has no replica of shard {}",
                                                  call.from.value(), call.group.value()));
  }
  if (learner && shard->voters.contains(call.from)) {
    return Error(Reason::kBadRequest,
                 fmt::format("node {} is a voter of group {} and cannot be replaced by a learner: "
                             "move the voter and add the learner separately",
                             call.from.value(), call.group.value()));
  }
  if (!call.to && shard->voters.size() == 1 && shard->voters.contains(call.from)) {
    return Error(Reason::kBadRequest,
                 fmt::format("node {} has the only voter of shard {}: specify a node to move it to",
                             call.from.value(), call.group.value()));
  }
  JobRecord job;
  job.kind = JobKind::kMove;
  job.group = call.group;
  job.from = call.from;
  job.to = call.to;
  job.learner = learner && call.to;
  job.promotes = shard->learners.contains(call.to);
  job.keyspace = shard->keyspace;
  job.reason = reason;
  DirectoryEdit edit = Begin(image, std::move(job), image.counters(), now);
  if (learner) {
    ShardDescriptor moved = WithLearnerMoved(*shard, call);
    if (moved != *shard) edit.put.emplace_back(std::move(moved));
  }
  return edit;
}

const JobRecord* DrainOf(const DirectoryImage& image, NodeId node) {
  for (const auto& [id, job] : image.jobs()) {
    if (job.kind == JobKind::kDrain && job.from == node && !Ended(job)) return &job;
  }
  return nullptr;
}

StatusOr<DirectoryEdit> BeginRole(const DirectoryImage& image, const SetNodeRoleCall& call,
                                  std::string_view reason, Timestamp now) {
  ASSIGN_OR_RETURN(DirectoryEdit edit, SetNodeRole(image, call.node, call.role));
  const JobRecord* running = DrainOf(image, call.node);
  if (call.role == NodeRole::kActive) {
    if (running == nullptr) return edit;
    JobRecord ended = *running;
    ended.state = JobState::kCancelled;
    edit.Add(UpdateJob(image, std::move(ended), now));
    return edit;
  }
  if (running != nullptr) {
    // Who asks again learns which job it is.
    JobRecord job = *running;
    job.updated = now;
    edit.put.emplace_back(std::move(job));
    return edit;
  }
  edit.Add(BeginDrain(image, call.node, reason, now));
  return edit;
}

StatusOr<DirectoryEdit> BeginRemoval(const DirectoryImage& image, const Members& members,
                                     NodeId node, std::string_view reason, Timestamp now) {
  const MemberRecord* member = members.Find(node);
  if (member == nullptr || image.Find(node) != nullptr) {
    return BeginRole(image, {.node = node, .role = NodeRole::kDecommissioned}, reason, now);
  }
  DirectoryEdit edit = BeginDrain(image, node, reason, now);
  // If the job is cancelled, the node gets no replicas until it has recorded its own weight.
  edit.put.emplace_back(NodeRecord{.node = node,
                                   .uuid = member->uuid,
                                   .address = member->address,
                                   .labels = {},
                                   .weight = 0,
                                   .role = NodeRole::kDecommissioned});
  return edit;
}

bool DrainIsCancelled(const DirectoryImage& image, const JobRecord& job) {
  return job.state == JobState::kCancelling &&
         (ShardsOn(image, job.from) > 0 || !RemovesNode(image, job));
}

DirectoryEdit CancelDrain(const DirectoryImage& image, JobId id, Timestamp now) {
  const JobRecord* job = image.Find(id);
  if (job == nullptr || !DrainIsCancelled(image, *job)) return {};
  JobRecord ended = *job;
  ended.state = JobState::kCancelled;
  ended.step.clear();
  DirectoryEdit edit = ForceRole(image, job->from, NodeRole::kActive);
  edit.Add(UpdateJob(image, std::move(ended), now));
  // A move may finish, but a mere removal would leave its shard with a replica too few.
  for (const auto& [other_id, other] : image.jobs()) {
    if (other.kind != JobKind::kMove || other.from != job->from || other.to) continue;
    JobRecord cancelled = other;
    cancelled.state = JobState::kCancelling;
    edit.Add(UpdateJob(image, std::move(cancelled), now));
  }
  return edit;
}

DirectoryEdit NoteRemoved(const DirectoryImage& image, NodeId node) {
  return ForceRole(image, node, NodeRole::kDecommissioned);
}

DirectoryEdit NoteAllRemoved(const DirectoryImage& image, const Members& members) {
  DirectoryEdit edit;
  for (const auto& [id, node] : image.nodes()) {
    const bool listed = members.Find(id) != nullptr;
    // `members` may be older than the image, and then lacks the nodes that joined since.
    if (id < members.next_node && !listed) edit.Add(NoteRemoved(image, id));
  }
  return edit;
}

bool RemovesNode(const DirectoryImage& image, const JobRecord& job) {
  const NodeRecord* node = image.Find(job.from);
  return node != nullptr && node->role == NodeRole::kDecommissioned;
}

bool HasLeft(const DirectoryImage& image, const NodeRecord& node) {
  return node.role == NodeRole::kDecommissioned && DrainOf(image, node.node) == nullptr;
}

std::size_t ShardsOn(const DirectoryImage& image, NodeId node) {
  return static_cast<std::size_t>(
      std::count_if(image.shards().begin(), image.shards().end(),
                    [&](const auto& one) { return one.second.Has(node); }));
}

StatusOr<DirectoryEdit> CancelJob(const DirectoryImage& image, JobId id, Timestamp now) {
  const JobRecord* job = image.Find(id);
  if (job == nullptr) {
    return Error(Reason::kJobNotFound,
                 fmt::format("there is no job {}: see `kvctl job list`", id.value()));
  }
  if (job->state != JobState::kRunning) return DirectoryEdit();
  if (job->kind == JobKind::kDropKeyspace) {
    return Error(Reason::kBadRequest, "dropping a keyspace cannot be cancelled");
  }
  JobRecord cancelled = *job;
  cancelled.state = JobState::kCancelling;
  return UpdateJob(image, std::move(cancelled), now);
}

DirectoryEdit UpdateJob(const DirectoryImage& image, JobRecord job, Timestamp now) {
  DirectoryEdit edit;
  const JobRecord* known = image.Find(job.id);
  if (known == nullptr || Ended(*known)) return edit;
  // Who asked for its end meanwhile is not overruled.
  if (known->state == JobState::kCancelling && job.state == JobState::kRunning) {
    job.state = JobState::kCancelling;
  }
  job.updated = known->updated;
  if (job == *known) return edit;
  job.updated = now;
  edit.put.emplace_back(std::move(job));
  return edit;
}

DirectoryEdit RecordJobStep(const DirectoryImage& image, JobRecord before, JobRecord after,
                            Timestamp now) {
  const JobRecord* known = image.Find(before.id);
  if (known == nullptr) return {};
  if (Planted(Plant::kStaleJobStep)) return UpdateJob(image, std::move(after), now);
  // These two only describe the job.
  before.step = known->step;
  before.updated = known->updated;
  return before == *known ? UpdateJob(image, std::move(after), now) : DirectoryEdit();
}

}  // namespace flotilla
