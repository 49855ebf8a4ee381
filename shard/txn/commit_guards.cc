#include "shard/txn/commit_guards.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "base/task_status.h"
#include "kv/format/key_codec.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"
#include "shard/txn/lease_spans.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr std::size_t kGuardReadsInFlight = 2 * kLeasesPerWriteMax;

Status CheckSynchronous(kv::KeyspaceId keyspace, std::string_view key,
                        const DirectoryImage& image) {
  const ShardDescriptor* const shard = image.Locate(kv::EncodeKey(keyspace, key));
  if (shard == nullptr || !image.ReplicationOf(shard->group).asynchronous()) {
    return absl::OkStatus();
  }
  return Error(Reason::kBadRequest,
               "leases and locks need a keyspace that replicates synchronously, because an "
               "asynchronous one can lose writes");
}

}  // namespace

Status CheckLeasable(const WriteBuffer::Key& key, const WriteBuffer::Write& write,
                     const DirectoryImage& image) {
  if (key.second.size() > kLeasedKeyBytesMax) {
    return Error(Reason::kKeyTooLarge,
                 fmt::format("a key with a lease has {} bytes; the limit is {}", key.second.size(),
                             kLeasedKeyBytesMax));
  }
  if (write.ttl_ms != 0) {
    return Error(Reason::kBadRequest, "a put can have a TTL or a lease, but not both");
  }
  return CheckSynchronous(key.first, key.second, image);
}

bool CommitGuards::AreNeeded(const std::optional<Fence>& fence, const CommitRequest& request) {
  return std::ranges::any_of(request.writes,
                             [&](const auto& write) { return fence || write.second.lease; });
}

Task<Status> CommitGuards::Add(std::optional<Fence> fence, std::set<LeaseId> live) {
  const LocalClient& client = calls_->client();
  CO_ASSIGN_OR_RETURN(const auto leases, co_await FindLeaseKeyspace(&client, deadline_));
  const std::shared_ptr<const DirectoryImage> image = client.image();
  if (Status refused = CheckFeedVersion(*image); !refused.ok()) co_return refused;
  StatusOr<std::map<LeaseId, Buckets>> attachments = NewAttachments();
  if (!attachments.ok()) co_return attachments.status();
  if (fence) {
    Status held = CheckSynchronous(fence->keyspace, fence->key, *image);
    if (held.ok()) held = co_await AddFence(*std::move(fence), leases);
    if (!held.ok()) co_return held;
  }
  std::vector<Task<Status>> steps;
  for (auto& [lease, buckets] : *attachments) {
    if (!leases) co_return GuardError(GuardFailure::kLeaseNotFound);
    if (!live.contains(lease)) steps.push_back(CheckLive(*leases, lease));
    for (auto& [bucket, rows] : buckets) {
      steps.push_back(Attach(*leases, lease, bucket, std::move(rows)));
    }
  }
  Status attached = co_await RunConcurrently(std::move(steps), kGuardReadsInFlight);
  co_return attached;
}

StatusOr<std::map<LeaseId, CommitGuards::Buckets>> CommitGuards::NewAttachments() const {
  const std::shared_ptr<const DirectoryImage> image = calls_->client().image();
  std::map<LeaseId, Buckets> attachments;
  for (const auto& [key, write] : request_->writes) {
    if (!write.lease) continue;
    RETURN_IF_ERROR(CheckLeasable(key, write, *image));
    attachments[write.lease][AttachmentBucketOf(key.second)].insert(
        AttachmentKey(write.lease, key.first, key.second));
  }
  if (attachments.size() <= kLeasesPerWriteMax) return attachments;
  return Error(Reason::kBadRequest,
               fmt::format("one write may name at most {} leases: split it", kLeasesPerWriteMax));
}

Task<StatusOr<kv::GetResult>> CommitGuards::Read(kv::KeyspaceId keyspace, std::string key) {
  GatewayCall call =
      GetCall{.keyspace = keyspace, .key = std::move(key), .as_of = now_, .reader = reader_};
  const GatewayAnswer answer = co_await calls_->client().Call(std::move(call), deadline_);
  if (!answer.status.ok()) co_return answer.status;
  co_return std::get<kv::GetResult>(answer.result);
}

Task<Status> CommitGuards::AddFence(Fence fence, std::optional<kv::KeyspaceId> leases) {
  const StatusOr<kv::GetResult> key = co_await Read(fence.keyspace, fence.key);
  if (!key.ok()) co_return key.status();
  if (!key->found || key->version != fence.token) co_return GuardError(GuardFailure::kLockLost);
  // The lock's queue passes over a key whose attachment is missing, as after a recovery. Otherwise
  // the two change together, so the commit need only check the key.
  if (const LeaseId lease = LeaseInContenderKey(fence.key);
      lease && lease.value() != key->metadata.lease && fence.key.size() <= kLeasedKeyBytesMax) {
    if (!leases) co_return GuardError(GuardFailure::kLockLost);
    const StatusOr<kv::GetResult> row =
        co_await Read(*leases, AttachmentKey(lease, fence.keyspace, fence.key));
    if (!row.ok()) co_return row.status();
    if (!row->found || row->version != fence.token) co_return GuardError(GuardFailure::kLockLost);
  }
  if (Planted(Plant::kFenceUnchecked)) co_return absl::OkStatus();
  co_return request_->reads.AddLocked(kv::EncodeKey(fence.keyspace, fence.key), fence.token);
}

Task<Status> CommitGuards::CheckLive(kv::KeyspaceId leases, LeaseId lease) {
  const std::string state_key = LeaseRowKey(lease, LeaseRow::kState);
  const StatusOr<kv::GetResult> state = co_await Read(leases, state_key);
  if (!state.ok()) co_return state.status();
  if (!state->found) {
    std::vector<LeaseId> ended{lease};
    const Status confirmed =
        co_await ConfirmLeasesEnded(&calls_->client(), std::move(ended), deadline_);
    co_return confirmed.ok() ? GuardError(GuardFailure::kLeaseNotFound) : confirmed;
  }
  if (Planted(Plant::kLeaseAttachUnchecked)) co_return absl::OkStatus();
  co_return request_->reads.AddLocked(kv::EncodeKey(leases, state_key), state->version);
}

Task<Status> CommitGuards::Attach(kv::KeyspaceId leases, LeaseId lease, std::uint32_t bucket,
                                  std::set<std::string> added) {
  const AttachmentReader reader = ReaderOf(leases);
  const std::string start = AttachmentBucketStart(lease, bucket);
  const std::string end = AttachmentBucketStart(lease, bucket + 1);
  CO_ASSIGN_OR_RETURN(std::vector<Attachment> rows, co_await reader.Read(start, end, SIZE_MAX));
  std::erase_if(rows, [&](const Attachment& one) { return added.contains(one.row); });
  // Single keys enter a bucket that is less than half full without conflicts among them.
  if (added.size() > 1 || rows.size() >= kBucketAttachmentsMax / 2) {
    CO_RETURN_IF_ERROR(
        request_->reads.AddRange(kv::EncodeKey(leases, start), kv::EncodeKey(leases, end), now_));
  }
  for (const std::string& row : added) request_->writes[{leases, row}] = {};
  if (rows.size() + added.size() <= kBucketAttachmentsMax) co_return absl::OkStatus();
  Status made = co_await MakeRoom(leases, lease, std::move(rows), added.size());
  co_return made;
}

Task<Status> CommitGuards::MakeRoom(kv::KeyspaceId leases, LeaseId lease,
                                    std::vector<Attachment> rows, std::size_t added) {
  const AttachmentReader reader = ReaderOf(leases);
  const Status read = co_await reader.FindStale(lease, &rows);
  if (!read.ok()) co_return read;
  std::size_t kept = added;
  for (Attachment& one : rows) {
    if (!one.stale()) {
      ++kept;
      continue;
    }
    const Status noted = request_->reads.AddLocked(kv::EncodeKey(leases, one.row), one.version);
    if (!noted.ok()) co_return noted;
    request_->writes[{leases, std::move(one.row)}] = {.deletes = true};
  }
  co_return kept <= kBucketAttachmentsMax ? Status() : GuardError(GuardFailure::kLeaseFull);
}

AttachmentReader CommitGuards::ReaderOf(kv::KeyspaceId leases) const {
  return {&calls_->client(), leases, now_, deadline_, reader_};
}

}  // namespace flotilla
