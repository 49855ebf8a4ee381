#include "shard/directory/keyspace_lifecycle.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>
#include <utility>
#include <vector>

#include "base/revisions.h"
#include "kv/format/key_codec.h"
#include "shard/directory/job_edits.h"
#include "shard/directory/tenancy.h"

namespace flotilla {
namespace {

std::string RetainedName(const KeyspaceDescriptor& keyspace) {
  return fmt::format("{}@{}", BaseName(keyspace.name),
                     keyspace.id.value() & ~(kv::kHashedBit | kv::kRevisionsBit));
}

// In the order of their drops.
std::vector<const KeyspaceDescriptor*> RetainedKeyspaces(const DirectoryImage& image) {
  std::vector<const KeyspaceDescriptor*> all;
  for (const auto& [id, keyspace] : image.keyspaces()) {
    if (IsRetained(keyspace)) all.push_back(&keyspace);
  }
  std::ranges::sort(all, {}, &KeyspaceDescriptor::purge_at);
  return all;
}

const KeyspaceDescriptor* FindRetained(const DirectoryImage& image, const std::string& name) {
  const KeyspaceDescriptor* last = nullptr;
  for (const KeyspaceDescriptor* keyspace : RetainedKeyspaces(image)) {
    if (keyspace->name == name || BaseName(keyspace->name) == name) last = keyspace;
  }
  return last;
}

DirectoryEdit BeginKeyspaceJob(const DirectoryImage& image, JobKind kind,
                               KeyspaceDescriptor keyspace, std::string_view reason,
                               Timestamp now) {
  JobRecord job;
  job.kind = kind;
  job.keyspace = keyspace.id;
  job.reason = reason;
  DirectoryEdit edit = BeginJob(image, std::move(job), now);
  edit.put.emplace_back(std::move(keyspace));
  return edit;
}

DirectoryEdit BeginDropJob(const DirectoryImage& image, KeyspaceDescriptor keyspace, bool retain,
                           std::string_view reason, Timestamp now) {
  keyspace.dropping = true;
  keyspace.restoring = false;
  keyspace.replaced = keyspace.replaced && retain;
  keyspace.purge_at = retain ? now + TimestampAt(kUndropPeriod).value() : Timestamp();
  return BeginKeyspaceJob(image, JobKind::kDropKeyspace, std::move(keyspace), reason, now);
}

Status BeingRestored(const std::string& name) {
  return Error(Reason::kBackupBusy,
               fmt::format("keyspace {} is being restored: cancel that job (`kvctl job list`), "
                           "which also removes the keyspace",
                           name));
}

// The keys of a retained keyspace keep their lease ids, so no other tenant may have those.
Status CheckFitsTenant(const DirectoryImage& image, const KeyspaceDescriptor& keyspace) {
  if (!IsTenant(image, keyspace.name)) return absl::OkStatus();
  const KeyspaceDescriptor* const live = image.FindKeyspace(keyspace.name);
  if (keyspace.lease_space &&
      !IsLeaseSpaceInUse(image, keyspace.lease_space, live != nullptr ? live->id : keyspace.id)) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest,
               fmt::format("{} is a tenant, and that keyspace has no leases of its own: undrop it "
                           "under another name, back it up, and restore that",
                           keyspace.name));
}

}  // namespace

KeyspaceDescriptor Opened(KeyspaceDescriptor keyspace, Timestamp now) {
  keyspace.name = BaseName(keyspace.name);
  keyspace.restoring = false;
  // A watch from the revision of `now` begins after the timestamp before it.
  keyspace.created_at = keyspace.restored_at = now.Previous();
  if (kv::HasRevisions(keyspace.id))
    keyspace.compacted_revision = Revisions(keyspace.revision_origin).Of(now);
  return keyspace;
}

bool IsRetained(const KeyspaceDescriptor& keyspace) {
  return keyspace.purge_at && keyspace.name == RetainedName(keyspace);
}

bool IsBeingReplaced(const KeyspaceDescriptor& keyspace) {
  return keyspace.replaced && !IsRetained(keyspace);
}

bool HasPendingReplacement(const DirectoryImage& image) {
  return std::ranges::any_of(image.keyspaces(),
                             [](const auto& one) { return IsBeingReplaced(one.second); });
}

bool HaveSameLifecycles(const DirectoryImage& a, const DirectoryImage& b) {
  const auto lifecycle = [](const auto& entry) {
    const KeyspaceDescriptor& one = entry.second;
    return std::tie(one.id, one.name, one.dropping, one.restoring, one.replaced, one.created_at,
                    one.restored_at, one.purge_at);
  };
  return std::ranges::equal(a.keyspaces(), b.keyspaces(), {}, lifecycle, lifecycle);
}

Status DroppedError(const DirectoryImage& image, kv::KeyspaceId keyspace) {
  if (const KeyspaceDescriptor* const found = image.Find(keyspace);
      found != nullptr && found->replaced) {
    return Error(Reason::kNotReady,
                 fmt::format("keyspace {} was replaced during the request: try again",
                             BaseName(found->name)));
  }
  return Error(Reason::kKeyspaceNotFound, fmt::format("keyspace {} was dropped", keyspace.value()));
}

Status CheckReplaceable(const DirectoryImage& image, const std::string& name,
                        kv::KeyspaceId successor) {
  RETURN_IF_ERROR(CheckKeyspaceName(name));
  const KeyspaceDescriptor* const live = image.FindKeyspace(name);
  if (live == nullptr) return absl::OkStatus();
  if (live->restoring) return BeingRestored(name);
  if (!kv::HasRevisions(live->id) || kv::HasRevisions(successor)) return absl::OkStatus();
  return Error(Reason::kBadRequest,
               fmt::format("keyspace {} has revisions, and its replacement has none", name));
}

StatusOr<DirectoryEdit> BeginDrop(const DirectoryImage& image, const DropKeyspaceCall& call,
                                  Timestamp now) {
  const KeyspaceDescriptor* found = image.FindKeyspace(call.name);
  if (found == nullptr && !call.retain) found = FindRetained(image, call.name);
  if (found == nullptr) return BeginDropKeyspace(image, call.name);
  if (found->restoring) return BeingRestored(call.name);
  RETURN_IF_ERROR(BeginDropKeyspace(image, found->name).status());
  if (found->purge_at && !IsRetained(*found) && (found->replaced || !call.retain)) {
    return Error(
        Reason::kShardBusy,
        fmt::format(
            "keyspace {} is being dropped or replaced: wait for that job (`kvctl job list`)",
            call.name));
  }
  if (found->dropping && (call.retain || !found->purge_at)) return DirectoryEdit();
  return BeginDropJob(image, *found, call.retain && image.cluster_version() >= kWholeBackupsVersion,
                      "by hand", now);
}

StatusOr<DirectoryEdit> FinishDrop(const DirectoryImage& image, kv::KeyspaceId keyspace,
                                   Timestamp now) {
  const KeyspaceDescriptor* const found = image.Find(keyspace);
  if (found == nullptr || !found->purge_at) return FinishDropKeyspace(image, keyspace);
  KeyspaceDescriptor retained = *found;
  retained.name = RetainedName(*found);
  DirectoryEdit edit{.put = {std::move(retained)}, .erase = {}};
  const KeyspaceDescriptor* const successor = image.FindKeyspace(SuccessorName(found->name));
  if (found->replaced && successor != nullptr) edit.put.emplace_back(Opened(*successor, now));
  return edit;
}

DirectoryEdit EndRetention(const DirectoryImage& image, const std::string& name, Timestamp now) {
  DirectoryEdit edit;
  for (const KeyspaceDescriptor* const keyspace : RetainedKeyspaces(image)) {
    if (BaseName(keyspace->name) != name) continue;
    KeyspaceDescriptor due = *keyspace;
    due.purge_at = now;
    edit.put.emplace_back(std::move(due));
  }
  return edit;
}

DirectoryEdit BeginPurge(const DirectoryImage& image, Timestamp now) {
  std::vector<const KeyspaceDescriptor*> all = RetainedKeyspaces(image);
  if (all.empty() || all.front()->purge_at > now) {
    std::erase_if(all, [](const KeyspaceDescriptor* keyspace) { return keyspace->replaced; });
    if (all.size() <= kRetainedKeyspacesMax) return {};
  }
  return BeginDropJob(image, *all.front(), /*retain=*/false, "purge of " + all.front()->name, now);
}

StatusOr<DirectoryEdit> BeginUndrop(const DirectoryImage& image, const UndropKeyspaceCall& call,
                                    Timestamp now) {
  RETURN_IF_ERROR(CheckKeyspaceName(BaseName(call.name)));
  if (const KeyspaceDescriptor* const last = image.FindKeyspace(call.name);
      last != nullptr && last->purge_at && !IsRetained(*last)) {
    return Error(Reason::kShardBusy,
                 "the drop has not ended yet: wait for that job (`kvctl job list`)");
  }
  const KeyspaceDescriptor* const found = FindRetained(image, call.name);
  if (found == nullptr) {
    return Error(Reason::kKeyspaceNotFound,
                 "no such dropped keyspace is retained: see `kvctl keyspace list --dropped`, or "
                 "restore a backup");
  }
  KeyspaceDescriptor keyspace = *found;
  keyspace.name = call.into.empty() ? BaseName(call.name) : call.into;
  RETURN_IF_ERROR(CheckReplaceable(image, keyspace.name, keyspace.id));
  RETURN_IF_ERROR(CheckFitsTenant(image, keyspace));
  if (call.replace) keyspace.name = SuccessorName(keyspace.name);
  if (image.FindKeyspace(keyspace.name) != nullptr) {
    if (call.replace) return BeingRestored(keyspace.name);
    return Error(Reason::kKeyspaceExists,
                 fmt::format("another keyspace has the name {}: add --replace, or --into NEW_NAME",
                             keyspace.name));
  }
  keyspace.dropping = keyspace.replaced = false;
  keyspace.purge_at = {};
  keyspace.restoring = true;
  return BeginKeyspaceJob(image, JobKind::kUndropKeyspace, std::move(keyspace), "by hand", now);
}

DirectoryEdit CancelUndrop(const DirectoryImage& image, KeyspaceDescriptor keyspace,
                           Timestamp now) {
  return BeginDropJob(image, std::move(keyspace), /*retain=*/true, "its undrop was cancelled", now);
}

StatusOr<DirectoryEdit> Publish(const DirectoryImage& image, KeyspaceDescriptor keyspace,
                                Timestamp now) {
  const KeyspaceDescriptor* const live = image.FindKeyspace(BaseName(keyspace.name));
  if (live == nullptr || live->id == keyspace.id)
    return DirectoryEdit{.put = {Opened(std::move(keyspace), now)}, .erase = {}};
  RETURN_IF_ERROR(CheckReplaceable(image, live->name, keyspace.id));
  if (live->dropping) {
    return Error(
        Reason::kBackupBusy,
        fmt::format("keyspace {} is being dropped: try again when that has finished", live->name));
  }
  // The revisions that clients see must not go back.
  if (kv::HasRevisions(live->id))
    keyspace.revision_origin = std::min(keyspace.revision_origin, live->revision_origin);
  keyspace.quota = live->quota;
  if (keyspace.quota.bytes == 0) keyspace.used.clear();
  keyspace.restoring = true;
  KeyspaceDescriptor replaced = *live;
  replaced.replaced = true;
  DirectoryEdit edit = BeginDropJob(image, std::move(replaced), /*retain=*/true,
                                    "replacement of " + live->name, now);
  edit.put.emplace_back(std::move(keyspace));
  return edit;
}

}  // namespace flotilla
