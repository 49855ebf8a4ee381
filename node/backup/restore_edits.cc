#include "node/backup/restore_edits.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <set>
#include <utility>

#include "base/revisions.h"
#include "kv/format/key_codec.h"
#include "shard/api/leases.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/protection.h"
#include "shard/directory/proto_rows.h"
#include "shard/directory/tenancy.h"

namespace flotilla {
namespace {

// The shards of the source, so that the restore spreads over the nodes from its start.
KeyspaceSpec SpecOfTarget(const RestoreTarget& target) {
  const KeyspaceDescriptor& policy = target.policy;
  const archive::ManifestKeyspace& entry = *target.source.entry;
  std::set<std::string> split_keys(entry.split_keys().begin(), entry.split_keys().end());
  split_keys.erase("");
  return {.name = policy.name,
          .partitioning = policy.partitioning,
          .replicas = policy.replicas,
          .apart = policy.apart,
          .require = policy.require,
          .retention = policy.retention,
          .shards = policy.partitioning == Partitioning::kHash ? entry.shards() : 1,
          .split_keys = {split_keys.begin(), split_keys.end()},
          .replication = policy.replication,
          .learners = policy.learners,
          .revision_origin =
              kv::HasRevisions(policy.id) ? std::optional(policy.revision_origin) : std::nullopt};
}

// A tenant keeps its lease ids through a replacement, and a copy gets its own.
LeaseSpace LeaseSpaceOfTarget(const DirectoryImage& image, const RestoreTarget& target) {
  const std::string name = BaseName(target.policy.name);
  const LeaseSpace saved = target.policy.lease_space;
  const KeyspaceDescriptor* const live = target.replaces ? image.FindKeyspace(name) : nullptr;
  if (live != nullptr && live->lease_space) return live->lease_space;
  if (live != nullptr && !IsTenant(image, name)) return {};
  if (!saved && !IsTenant(image, name)) return {};
  const bool keeps = saved && name == target.source.entry->keyspace().name() &&
                     !IsLeaseSpaceInUse(image, saved, /*except=*/kv::KeyspaceId(0));
  return keeps ? saved : NewLeaseSpace(image, saved.mask);
}

}  // namespace

StatusOr<std::vector<RestoreTarget>> TargetsOf(const archive::RestoreSource& source,
                                               const std::string& into, bool ignore_placement) {
  std::vector<RestoreTarget> targets;
  for (const archive::KeyspaceSource& keyspace : source.keyspaces) {
    internal::StoredRow stored;
    *stored.mutable_keyspace() = keyspace.entry->keyspace();
    const std::optional<DirectoryRow> row =
        DecodeProtoRow(static_cast<char>(kProtoRowFormat) + stored.SerializeAsString());
    if (!row) return Error(Reason::kBackupDamaged, "the backup has a malformed keyspace");
    KeyspaceDescriptor policy = std::get<KeyspaceDescriptor>(*row);
    if (!into.empty()) policy.name = into;
    if (ignore_placement) policy.require.clear();
    policy.used.clear();
    policy.alarms.clear();
    targets.push_back({.policy = std::move(policy), .source = keyspace});
  }
  return targets;
}

Status MakeSuccessors(const DirectoryImage& image, std::vector<RestoreTarget>& targets) {
  for (RestoreTarget& target : targets) {
    RETURN_IF_ERROR(CheckReplaceable(image, target.policy.name, target.policy.id));
    const KeyspaceDescriptor* const live = image.FindKeyspace(target.policy.name);
    if (live != nullptr && LostRangesOf(image, *live) > 0 &&
        target.source.entry->has_lost_ranges()) {
      return Error(Reason::kBadRequest,
                   fmt::format("that backup lacks the lost ranges of keyspace {} too: use --lost, "
                               "or --at with a time before the recovery",
                               live->name));
    }
    target.policy.name = SuccessorName(target.policy.name);
    target.replaces = true;
  }
  return absl::OkStatus();
}

StatusOr<DirectoryEdit> HideTargets(const DirectoryImage& image,
                                    const std::vector<RestoreTarget>& targets,
                                    const KeyspaceCreator& create) {
  DirectoryEdit all;
  DirectoryImage planned = image;
  for (const RestoreTarget& target : targets) {
    const std::string& name = target.policy.name;
    const KeyspaceDescriptor* const existing = planned.FindKeyspace(name);
    if (target.policy.lease_space || !target.policy.quota.empty())
      RETURN_IF_ERROR(CheckTenantsVersion(image));
    StatusOr<DirectoryEdit> edit = DirectoryEdit();
    if (existing == nullptr || existing->dropping) {
      KeyspaceSpec spec = SpecOfTarget(target);
      spec.lease_space = LeaseSpaceOfTarget(planned, target);
      spec.system = target.replaces;
      edit = create(planned, spec);
    } else if (target.replaces) {
      return Error(Reason::kBackupBusy,
                   fmt::format("keyspace {} is already being replaced: see `kvctl job list`",
                               BaseName(name)));
    } else if (existing->id == kv::kDefaultKeyspace && existing == planned.FindDefault() &&
               !kv::IsHashed(target.policy.id)) {
      edit->put.emplace_back(*existing);
    } else {
      return Error(
          Reason::kKeyspaceExists,
          fmt::format("keyspace {} already exists: add --replace, or restore beside it with "
                      "`--keyspace NAME --into NEW_NAME`",
                      name));
    }
    if (ReasonOf(edit.status()) == Reason::kNoQuorum && !target.policy.require.empty()) {
      return Error(Reason::kBadRequest,
                   fmt::format("no node has the labels that keyspace {} requires: label the nodes, "
                               "or restore with --ignore-placement",
                               name));
    }
    if (!edit.ok()) return edit;
    for (DirectoryRow& row : edit->put) {
      if (auto* keyspace = std::get_if<KeyspaceDescriptor>(&row)) keyspace->restoring = true;
    }
    ASSIGN_OR_RETURN(planned, WithEdit(planned, *edit));
    all.Add(*std::move(edit));
  }
  return all;
}

StatusOr<DirectoryEdit> PublishTargets(const DirectoryImage& image,
                                       const std::vector<RestoreTarget>& targets,
                                       const ArchiveJob& job, Timestamp now) {
  DirectoryEdit edit;
  for (const RestoreTarget& target : targets) {
    KeyspaceDescriptor keyspace = target.policy;
    const KeyspaceDescriptor& hidden = *image.FindKeyspace(keyspace.name);
    keyspace.id = hidden.id;
    keyspace.lease_space = hidden.lease_space;
    if (target.replaces) {
      ASSIGN_OR_RETURN(const DirectoryImage planned, WithEdit(image, edit));
      ASSIGN_OR_RETURN(DirectoryEdit swap, Publish(planned, std::move(keyspace), now));
      edit.Add(std::move(swap));
      continue;
    }
    keyspace = Opened(std::move(keyspace), now);
    if (!job.KeepsVersionsIn(hidden.id)) keyspace.restored_at = hidden.restored_at;
    keyspace.created_at = hidden.id == kv::kDefaultKeyspace ? Timestamp() : keyspace.restored_at;
    if (!kv::HasRevisions(keyspace.id)) {
      keyspace.revision_origin = {};
      keyspace.compacted_revision = 0;
    }
    edit.put.emplace_back(std::move(keyspace));
  }
  return edit;
}

StatusOr<DirectoryEdit> RemoveTargets(const DirectoryImage& image, const ArchiveJob& job,
                                      Timestamp now) {
  DirectoryEdit all;
  DirectoryImage planned = image;
  for (const std::string& name : job.keyspaces) {
    const KeyspaceDescriptor* const hidden = image.FindKeyspace(name);
    if (hidden == nullptr || !hidden->restoring) continue;
    KeyspaceDescriptor keyspace = *hidden;
    keyspace.restoring = false;
    if (job.KeepsVersionsIn(keyspace.id)) keyspace.restored_at = now;
    DirectoryEdit edit{.put = {keyspace}, .erase = {}};
    if (keyspace.id != kv::kDefaultKeyspace) {
      ASSIGN_OR_RETURN(planned, WithEdit(planned, edit));
      ASSIGN_OR_RETURN(edit, BeginDrop(planned, {name}, now));
    }
    ASSIGN_OR_RETURN(planned, WithEdit(planned, edit));
    all.Add(std::move(edit));
  }
  return all;
}

StatusOr<Timestamp> NewestLoss(const DirectoryImage& image, const std::string& keyspace) {
  Timestamp newest;
  for (const LostRange& range : image.recovery().lost) {
    const KeyspaceDescriptor* const owner = image.Find(kv::KeyspaceOf(range.start));
    if (owner == nullptr || owner->dropping || owner->name == kLeaseKeyspaceName) continue;
    if (keyspace.empty() || owner->name == keyspace) newest = std::max(newest, range.lost_at);
  }
  if (newest) return newest;
  return Error(Reason::kBadRequest,
               fmt::format("{} has no lost range to fill: `kvctl recover` has reported no shard "
                           "without a survivor, or it was filled already",
                           keyspace.empty() ? "the cluster" : "keyspace " + keyspace));
}

void SelectLostRanges(const DirectoryImage& image, Timestamp lost_at,
                      std::vector<RestoreTarget>& targets) {
  for (RestoreTarget& target : targets) {
    const KeyspaceDescriptor* const live = image.FindKeyspace(target.policy.name);
    // A keyspace with another id was dropped and created again since the backup.
    if (live == nullptr || live->dropping || live->id != target.policy.id) continue;
    for (const LostRange& range : image.recovery().lost) {
      if (range.lost_at == lost_at && kv::KeyspaceOf(range.start) == live->id) {
        target.lost.push_back(range);
      }
    }
  }
  std::erase_if(targets, [](const RestoreTarget& target) { return target.lost.empty(); });
}

DirectoryEdit ForgetLostRanges(const DirectoryImage& image,
                               const std::vector<RestoreTarget>& targets) {
  RecoveryRecord record = image.recovery();
  for (const RestoreTarget& target : targets) {
    for (const LostRange& range : target.lost) std::erase(record.lost, range);
  }
  return {.put = {std::move(record)}, .erase = {}};
}

}  // namespace flotilla
