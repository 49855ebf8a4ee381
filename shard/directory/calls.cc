#include "shard/directory/calls.h"

#include <spdlog/fmt/fmt.h>

#include "base/revisions.h"
#include "kv/format/key_codec.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/new_shards.h"

namespace flotilla {
namespace {

constexpr std::string_view kByHand = "by hand";

StatusOr<DirectoryEdit> SetReplication(const DirectoryImage& image,
                                       const SetReplicationCall& call) {
  if (call.group == kDirectoryGroup) {
    return Error(Reason::kBadRequest, "the directory group always replicates synchronously");
  }
  const ShardDescriptor* known = image.Find(call.group);
  if (known == nullptr) return NoSuchShard(call.group);
  // The merged shard goes by the left one's.
  const JobRecord* job = JobAbout(image, call.group);
  if (job != nullptr && job->kind == JobKind::kMerge) {
    return Error(Reason::kShardBusy,
                 fmt::format("shard {} is being merged: wait for job {}, or cancel it",
                             call.group.value(), job->id.value()),
                 {{"job", std::to_string(job->id.value())}});
  }
  ShardDescriptor shard = *known;
  shard.replication.reset();
  if (call.change) call.change->ApplyTo(shard.replication.emplace(image.ReplicationOf(call.group)));
  if (const KeyspaceDescriptor* keyspace = image.Find(shard.keyspace);
      keyspace && shard.replication) {
    RETURN_IF_ERROR(CheckReplicationOf(*keyspace, *shard.replication));
  }
  DirectoryEdit edit;
  if (shard != *known) edit.put.emplace_back(std::move(shard));
  return edit;
}

// Revisions count the time since their origin, so an earlier origin raises them.
StatusOr<Timestamp> OriginForRevisionsAbove(std::int64_t revision, Timestamp now) {
  if (revision < kFirstRevision) return now;
  const std::uint64_t back_ms =
      static_cast<std::uint64_t>(revision - kFirstRevision) / kRevisionsPerMs + 1;
  if (revision > kStartRevisionMax || back_ms >= MillisecondsOf(now)) {
    return Error(
        Reason::kBadRequest,
        fmt::format("revisions cannot begin above {}: too few would be left below 2^53", revision));
  }
  return Timestamp(now.value() - (back_ms << kTimestampCounterBits));
}

class Editing {
 public:
  Editing(const DirectoryImage& image, Timestamp now, DirectoryAnswer& answer,
          const std::set<NodeId>& dead)
      : image_(image), now_(now), answer_(answer), dead_(dead) {}

  StatusOr<DirectoryEdit> operator()(const CreateKeyspaceCall& call) {
    KeyspaceSpec spec = call.spec;
    if (spec.revision_origin == Timestamp()) {
      ASSIGN_OR_RETURN(spec.revision_origin, OriginForRevisionsAbove(call.revision_min, now_));
    }
    StatusOr<DirectoryEdit> edit = CreateKeyspace(image_, spec, PlaceNewShards(image_, dead_));
    if (!edit.ok()) return edit;
    for (DirectoryRow& row : edit->put) {
      auto* const made = std::get_if<KeyspaceDescriptor>(&row);
      if (made == nullptr) continue;
      answer_.keyspace = made->id;
      if (image_.cluster_version() >= kWholeBackupsVersion) made->created_at = now_;
    }
    return edit;
  }
  StatusOr<DirectoryEdit> operator()(const AlterKeyspaceCall& call) {
    StatusOr<DirectoryEdit> edit =
        AlterKeyspace(image_, call.name, [&](KeyspaceDescriptor& keyspace) {
          if (call.replicas) keyspace.replicas = *call.replicas;
          if (call.apart) keyspace.apart = *call.apart;
          if (call.require) keyspace.require = *call.require;
          if (call.retention) keyspace.retention = *call.retention;
          if (call.replication) call.replication->ApplyTo(keyspace.replication);
          if (call.learners) keyspace.learners = *call.learners;
          if (call.quota) call.quota->ApplyTo(keyspace.quota);
          if (!call.compact_to) return;
          const std::int64_t present = Revisions(keyspace.revision_origin).Of(now_);
          keyspace.compacted_revision =
              std::max(keyspace.compacted_revision, std::min(*call.compact_to, present));
        });
    if (!edit.ok() || !call.accept_loss) return edit;
    RecoveryRecord record = image_.recovery();
    const auto is_own = [id = image_.FindKeyspace(call.name)->id](const LostRange& range) {
      return kv::KeyspaceOf(range.start) == id;
    };
    if (std::erase_if(record.lost, is_own) > 0) edit->put.emplace_back(std::move(record));
    return edit;
  }
  StatusOr<DirectoryEdit> operator()(const DropKeyspaceCall& call) {
    return WithJob(BeginDrop(image_, call, now_));
  }
  StatusOr<DirectoryEdit> operator()(const UndropKeyspaceCall& call) {
    return WithJob(BeginUndrop(image_, call, now_));
  }
  StatusOr<DirectoryEdit> operator()(const SplitCall& call) {
    return WithJob(BeginSplit(image_, call, kByHand, now_));
  }
  StatusOr<DirectoryEdit> operator()(const MergeCall& call) {
    return WithJob(BeginMerge(image_, call, kByHand, now_));
  }
  StatusOr<DirectoryEdit> operator()(const MoveCall& call) {
    StatusOr<DirectoryEdit> edit = WithJob(BeginMove(image_, call, kByHand, now_));
    if (!edit.ok()) return edit;
    ShardDescriptor pinned = *image_.Find(call.group);
    if (!pinned.pinned && !AboutLearner(pinned, call)) {
      pinned.pinned = true;
      edit->put.emplace_back(std::move(pinned));
    }
    return edit;
  }
  StatusOr<DirectoryEdit> operator()(const UnpinCall& call) {
    const ShardDescriptor* const found = image_.Find(call.group);
    if (found == nullptr) return NoSuchShard(call.group);
    if (!found->pinned) return DirectoryEdit();
    ShardDescriptor shard = *found;
    shard.pinned = false;
    return DirectoryEdit{.put = {std::move(shard)}, .erase = {}};
  }
  StatusOr<DirectoryEdit> operator()(const SetReplicationCall& call) {
    return SetReplication(image_, call);
  }
  StatusOr<DirectoryEdit> operator()(const CancelJobCall& call) {
    answer_.job = call.job;
    return CancelJob(image_, call.job, now_);
  }
  StatusOr<DirectoryEdit> operator()(const SetNodeRoleCall& call) {
    return WithJob(BeginRole(image_, call, kByHand, now_));
  }
  StatusOr<DirectoryEdit> operator()(const ChangeAccessCall& call) { return call.edit(image_); }
  StatusOr<DirectoryEdit> operator()(const ChangeTenantCall& call) {
    ASSIGN_OR_RETURN(DirectoryEdit edit, call.access.edit(image_));
    ASSIGN_OR_RETURN(const DirectoryImage changed, WithEdit(image_, edit));
    StatusOr<DirectoryEdit> more =
        std::visit(Editing(changed, now_, answer_, dead_), call.keyspace);
    if (ReasonOf(more.status()) == Reason::kKeyspaceNotFound) return edit;
    RETURN_IF_ERROR(more.status());
    const auto* const drop = std::get_if<DropKeyspaceCall>(&call.keyspace);
    if (drop != nullptr && !drop->retain) {
      // Restores have left earlier copies of the tenant's data.
      ASSIGN_OR_RETURN(const DirectoryImage dropped, WithEdit(changed, *more));
      more->Add(EndRetention(dropped, drop->name, now_));
    }
    edit.Add(*std::move(more));
    return edit;
  }
  StatusOr<DirectoryEdit> operator()(const PlanCall&) { return DirectoryEdit(); }
  StatusOr<DirectoryEdit> operator()(const SurveyCall&) { return DirectoryEdit(); }

 private:
  StatusOr<DirectoryEdit> WithJob(StatusOr<DirectoryEdit> edit) {
    if (!edit.ok()) return edit;
    for (const DirectoryRow& row : edit->put) {
      const auto* job = std::get_if<JobRecord>(&row);
      if (job != nullptr && !Ended(*job)) answer_.job = job->id;
    }
    return edit;
  }

  const DirectoryImage& image_;
  const Timestamp now_;
  DirectoryAnswer& answer_;
  const std::set<NodeId>& dead_;
};

}  // namespace

void ReplicationChange::ApplyTo(ReplicationPolicy& policy) const {
  if (mode) policy.mode = *mode;
  if (time) policy.lag_max.time = *time;
  if (bytes) policy.lag_max.bytes = *bytes;
  if (entries) policy.lag_max.entries = *entries;
  if (refuse) policy.lag_max.refuse = *refuse;
}

void QuotaChange::ApplyTo(Quota& quota) const {
  quota = {.bytes = bytes.value_or(quota.bytes),
           .requests_per_second = requests_per_second.value_or(quota.requests_per_second),
           .watches = watches.value_or(quota.watches),
           .leases = leases.value_or(quota.leases)};
}

StatusOr<DirectoryEdit> EditFor(const DirectoryCall& call, const DirectoryImage& image,
                                Timestamp now, DirectoryAnswer& answer,
                                const std::set<NodeId>& dead) {
  return std::visit(Editing(image, now, answer, dead), call);
}

}  // namespace flotilla
