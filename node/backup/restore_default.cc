#include "node/backup/restore_default.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "base/planted.h"
#include "base/task_status.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "kv/format/row_block.h"
#include "node/backup/job_lease.h"
#include "node/backup/restore_edits.h"
#include "node/feed/watch_range.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

// The size of the pages in which a rollback deletes keys. It keeps a command within its limits.
constexpr std::uint64_t kRollbackPageBytes = 64 << 10;

kv::ExportRequest KeysOfDefault(Timestamp as_of, std::uint64_t page_bytes) {
  return {.start = kv::KeyspaceStart(kv::kDefaultKeyspace),
          .end = kv::KeyspaceEnd(kv::kDefaultKeyspace),
          .as_of = as_of,
          .keys_only = true,
          .page_bytes = page_bytes};
}

// Deletes the keys of an exported block, each only if it still has that version.
std::string EncodeDeletionOf(const std::string& compressed) {
  const std::string block = kv::DecompressBlock(compressed).value_or("");
  const std::string prefix = kv::KeyspaceStart(kv::kDefaultKeyspace);
  std::deque<std::string> keys;
  kv::CommandView command;
  kv::BlockRow row;
  for (Reader reader(block); kv::ReadBlockRow(reader, row);) {
    kv::DecodeKey(prefix + std::string(row.key), command.keyspace, keys.emplace_back());
    command.ops.push_back({.kind = kv::WriteKind::kDelete,
                           .key = keys.back(),
                           .condition = kv::ConditionKind::kVersionIs,
                           .condition_version = row.timestamp});
  }
  return kv::EncodeCommand(command);
}

// Deletes what a cancelled restore had put into `default` by `now`.
Task<Status> EmptyDefault(ClusterAccess* cluster, BackupOperation* operation, JobRecord job,
                          Timestamp now) {
  const auto lease_ms = std::chrono::duration_cast<std::chrono::milliseconds>(kJobLeaseTime);
  if (MillisecondsOf(now) <= MillisecondsOf(job.archive->heartbeat) + lease_ms.count()) {
    co_return Error(Reason::kNotReady, "ingestions may still be in flight");
  }
  for (kv::ExportRequest keys = KeysOfDefault(now, kRollbackPageBytes); keys.start < keys.end;) {
    const StatusOr<kv::ExportPage> page = co_await cluster->Export(operation, keys);
    if (!page.ok()) co_return page.status();
    keys.start = page->resume;
    if (page->rows == 0) continue;
    GatewayCall deletion = WriteCall{Bytes(EncodeDeletionOf(page->block))};
    const GatewayAnswer deleted = co_await cluster->Ask(std::move(deletion));
    if (!deleted.status.ok()) co_return deleted.status;
  }
  co_return absl::OkStatus();
}

}  // namespace

bool NamesDefault(const std::vector<std::string>& names) {
  return std::ranges::contains(names, "default");
}

Task<Status> CheckDefaultIsEmpty(ClusterAccess* cluster, BackupOperation* operation) {
  const StatusOr<Timestamp> now = co_await cluster->TakeTimestamp(operation);
  if (!now.ok()) co_return now.status();
  for (kv::ExportRequest keys = KeysOfDefault(*now, 1); keys.start < keys.end;) {
    const StatusOr<kv::ExportPage> page = co_await cluster->Export(operation, keys);
    if (!page.ok()) co_return page.status();
    if (page->rows > 0) {
      co_return Error(
          Reason::kKeyspaceExists,
          "keyspace default is not empty: add --replace, restore into a new cluster, or restore "
          "beside it with `--keyspace default --into NEW_NAME`");
    }
    keys.start = page->resume;
  }
  co_return absl::OkStatus();
}

Task<StatusOr<bool>> DefaultWasAlwaysEmpty(ClusterAccess* cluster, BackupOperation* operation,
                                           Timestamp until) {
  if (Planted(Plant::kRestoreUnderDeletions)) co_return true;
  kv::ChangesRequest request = ChangesRequestFor({.keyspace = kv::kDefaultKeyspace});
  request.after = Timestamp(1);
  request.as_of = until;
  const auto make_call = [&] { return GatewayCall(ChangesCall{request}); };
  while (request.start < request.end) {
    const GatewayAnswer answer = co_await cluster->Call(operation, make_call);
    const Reason reason = ReasonOf(answer.status);
    if (reason == Reason::kTimestampTooOld || reason == Reason::kBatchTooLarge) co_return false;
    CO_RETURN_IF_ERROR(answer.status);
    const auto& page = std::get<kv::ChangesPage>(answer.result);
    if (!page.changes.empty() || page.through < until) co_return false;
    request.start = page.end;
  }
  co_return true;
}

Task<Status> RollBackRestore(ClusterAccess* cluster, BackupOperation* operation, JobRecord job) {
  // A deposed leader of the directory must not delete what clients have written since the rollback.
  const StatusOr<Timestamp> now = co_await cluster->TakeTimestamp(operation);
  Status status = now.status();
  if (status.ok()) status = co_await cluster->Refresh(operation);
  const std::shared_ptr<const DirectoryImage> refreshed = cluster->image();
  const JobRecord* const current = refreshed->Find(job.id);
  if (!status.ok() || current == nullptr || Ended(*current)) co_return status;
  job = *current;
  if (job.archive->plan != 0 && !job.archive->lost_at && NamesDefault(job.archive->keyspaces)) {
    status = co_await EmptyDefault(cluster, operation, job, *now);
    if (!status.ok()) co_return status;
  }
  job.state = JobState::kCancelled;
  job.step.clear();
  const auto remove = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    DirectoryEdit edit = UpdateJob(image, job, *now);
    if (edit.empty()) return edit;
    ASSIGN_OR_RETURN(DirectoryEdit removal, RemoveTargets(image, *job.archive, *now));
    edit.Add(std::move(removal));
    return edit;
  };
  status = co_await cluster->Edit(operation, remove);
  co_return status;
}

}  // namespace flotilla
