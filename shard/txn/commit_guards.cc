#include "shard/txn/commit_guards.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/planted.h"
#include "base/stable_hash.h"
#include "base/task_status.h"
#include "kv/format/key_codec.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"
#include "shard/txn/lease_spans.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

constexpr std::size_t kGuardReadsInFlight = 2 * kLeasesPerWriteMax;
// Bounds on the rows that one sweep reads, and on those that one commit removes. A sweep may always
// take twice the rows that its commit adds, or large commits would outpace it.
constexpr std::size_t kSweepRowsMin = 128;
constexpr std::size_t kSweepRowsMax = 4'096;
constexpr std::size_t kSweptRowsMax = 4'096;

// A random number that differs for each commit and lease.
std::uint64_t Draw(Timestamp now, LeaseId lease, int number) {
  return StableHash(fmt::format("{} {}", lease.value(), number), now.value());
}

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
  StatusOr<std::map<LeaseId, Attached>> attachments = NewAttachments();
  if (!attachments.ok()) co_return attachments.status();
  if (fence) {
    Status held = CheckSynchronous(fence->keyspace, fence->key, *image);
    if (held.ok()) held = co_await AddFence(*std::move(fence), leases);
    if (!held.ok()) co_return held;
  }
  std::vector<Task<Status>> steps;
  for (const auto& [lease, keys] : *attachments) {
    if (!leases) co_return GuardError(GuardFailure::kLeaseNotFound);
    if (!live.contains(lease)) steps.push_back(CheckLive(*leases, lease));
    for (const WriteBuffer::Key* const key : keys) {
      request_->writes[{*leases, AttachmentKey(lease, key->first, key->second)}] = {};
    }
    const WriteBuffer::Key& any = *keys[Draw(now_, lease, 0) % keys.size()];
    steps.push_back(Sweep(*leases, lease, AttachmentBucketOf(any.second), keys.size()));
  }
  Status attached = co_await RunConcurrently(std::move(steps), kGuardReadsInFlight);
  co_return attached;
}

StatusOr<std::map<LeaseId, CommitGuards::Attached>> CommitGuards::NewAttachments() const {
  const std::shared_ptr<const DirectoryImage> image = calls_->client().image();
  std::map<LeaseId, Attached> attachments;
  for (const auto& [key, write] : request_->writes) {
    if (!write.lease) continue;
    RETURN_IF_ERROR(CheckLeasable(key, write, *image));
    attachments[write.lease].push_back(&key);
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

// It reads n rows with a probability of added / n, from where the last sweep has ended. So it reads
// about 4.5 rows for each that is added, and passes through a bucket of any size before that
// doubles.
Task<Status> CommitGuards::Sweep(kv::KeyspaceId leases, LeaseId lease, std::uint32_t bucket,
                                 std::size_t added) {
  const std::size_t earned = 2 * added;
  const std::size_t drawn = added * kSweepRowsMax / (1 + Draw(now_, lease, 1) % kSweepRowsMax);
  const std::size_t limit = std::min(drawn, std::max(kSweepRowsMax, earned));
  if (limit < kSweepRowsMin) co_return absl::OkStatus();
  const AttachmentReader reader(&calls_->client(), leases, now_, deadline_, reader_);
  const std::string start = AttachmentBucketStart(lease, bucket);
  std::string cursor = calls_->sweep_cursors().Get(start);
  CO_ASSIGN_OR_RETURN(
      std::vector<Attachment> rows,
      co_await reader.Read(std::move(cursor), AttachmentBucketStart(lease, bucket + 1), limit));
  calls_->sweep_cursors().Set(start, rows.size() < limit ? start : rows.back().row + '\0');
  std::erase_if(
      rows, [&](const Attachment& one) { return request_->writes.contains({leases, one.row}); });
  CO_RETURN_IF_ERROR(co_await reader.FindStale(lease, &rows));
  std::size_t removed = 0;
  for (Attachment& one : rows) {
    if (!one.stale() && !Planted(Plant::kSweepTakesLiveRows)) continue;
    // A commit that is at its limit of reads leaves the rest to the next.
    if ((++removed > earned && ++swept_ > kSweptRowsMax) ||
        !request_->reads.AddLocked(kv::EncodeKey(leases, one.row), one.version).ok()) {
      break;
    }
    request_->writes[{leases, std::move(one.row)}] = {.deletes = true};
  }
  co_return absl::OkStatus();
}

}  // namespace flotilla
