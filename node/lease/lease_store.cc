#include "node/lease/lease_store.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <iterator>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "node/lease/bulk_deletion.h"
#include "shard/directory/locate.h"
#include "shard/request/answers.h"
#include "shard/request/pending_batch.h"
#include "shard/txn/lease_accounts.h"
#include "shard/txn/lease_spans.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {
namespace {

using std::chrono::milliseconds;

// Old renewals are of use only to a lease monitor whose watch has fallen behind.
constexpr Duration kLeaseRowsRetention = std::chrono::minutes(1);
// Few enough for one transaction, even with the longest keys.
constexpr std::size_t kDeletedAttachmentsMax = 40'000;
// A larger lease is deleted in steps of this size.
constexpr std::size_t kBulkAttachments = 10'000;
constexpr Duration kProgressPause = std::chrono::seconds(1);
constexpr Duration kBulkListingTime = std::chrono::minutes(2);
constexpr std::size_t kListedKeysMax = 2'000'000;
constexpr Duration kLeaseWritePauseMin = milliseconds(10);
constexpr Duration kLeaseWritePauseMax = milliseconds(40);

WriteCall LeaseWrite(kv::KeyspaceId keyspace, std::vector<kv::WriteOp> ops) {
  return {.command = Bytes(kv::EncodeCommand({.keyspace = keyspace, .ops = std::move(ops)}))};
}

std::vector<std::string> StateAndRenewalKeys(const std::vector<LeaseId>& ids) {
  std::vector<std::string> keys;
  for (const LeaseId id : ids) {
    keys.push_back(LeaseRowKey(id, LeaseRow::kState));
    keys.push_back(LeaseRowKey(id, LeaseRow::kRenewal));
  }
  return keys;
}

// The lease that a state row describes, if it exists for the caller.
std::optional<LeaseInfo> LeaseOf(LeaseId id, bool found, const std::string& state_row,
                                 const LeaseCaller& caller) {
  std::optional<LeaseInfo> lease = found ? DecodeLeaseState(id, state_row) : std::nullopt;
  if (!lease || (caller.space && *caller.space != lease->space)) return std::nullopt;
  if (caller.owner && !lease->owner.empty() && *caller.owner != lease->owner) return std::nullopt;
  return lease;
}

Status NoSuchLease() { return GuardError(GuardFailure::kLeaseNotFound); }

Status KeysRemain() {
  return Error(Reason::kOutcomeUnknown,
               "the lease has ended, and its keys will be deleted once their shards respond");
}

// `ended` is the version of the ending row, which tells the lease from a later one with its id.
OneShotTxn DeletionOf(kv::KeyspaceId leases, LeaseId id, Timestamp ended, const LeaseSpans& spans,
                      std::vector<Attachment> attachments) {
  OneShotTxn txn;
  const auto remove = [&](kv::KeyspaceId keyspace, std::string key) {
    txn.success.emplace_back(
        TxnMutation{.keyspace = keyspace, .deletes = true, .key = std::move(key)});
  };
  const std::string ending = LeaseRowKey(id, LeaseRow::kEnding);
  txn.compare.push_back(
      {.keyspace = leases, .key = ending, .kind = kv::ConditionKind::kVersionIs, .version = ended});
  remove(leases, ending);
  for (const std::string& row : spans.rows()) remove(leases, row);
  for (Attachment& one : attachments) {
    if (!one.row.empty()) remove(leases, std::move(one.row));
    if (one.stale()) continue;
    txn.compare.push_back({.keyspace = one.target.keyspace,
                           .key = one.target.key,
                           .kind = kv::ConditionKind::kVersionIs,
                           .version = one.key_version});
    remove(one.target.keyspace, std::move(one.target.key));
  }
  return txn;
}

}  // namespace

Status ErrorAfterEffect(const Status& error) {
  const bool is_final = InfoOf(ReasonOf(error)).retry == Retry::kNever;
  return is_final || Planted(Plant::kEffectDenied) ? error : ErrorAfterLoss(error);
}

Task<StatusOr<kv::KeyspaceId>> LeaseStore::FindKeyspace(MonoTime deadline) const {
  CO_ASSIGN_OR_RETURN(const auto leases, co_await FindLeaseKeyspace(world_.client, deadline));
  CO_RETURN_IF_ERROR(CheckFeedVersion(*world_.client->image()));
  if (leases) co_return *leases;
  co_return Error(Reason::kKeyspaceNotFound, "no lease has been granted yet");
}

Task<StatusOr<kv::KeyspaceId>> LeaseStore::FindOrCreateKeyspace(MonoTime deadline) const {
  StatusOr<kv::KeyspaceId> found = co_await FindKeyspace(deadline);
  if (ReasonOf(found.status()) != Reason::kKeyspaceNotFound) co_return found;
  KeyspaceSpec spec{.name = std::string(kLeaseKeyspaceName), .retention = kLeaseRowsRetention};
  spec.system = true;
  if (const auto image = world_.client->image(); image->FindDefault() != nullptr) {
    const KeyspaceDescriptor& model = *image->FindDefault();
    spec.replicas = std::max(spec.replicas, model.replicas);
    spec.apart = model.apart;
  }
  const DirectoryAnswer created =
      co_await AwaitCallback<DirectoryAnswer>([&](Completion<DirectoryAnswer> done) {
        world_.change(CreateKeyspaceCall{std::move(spec)}, deadline, std::move(done));
      });
  if (!created.status.ok() && ReasonOf(created.status) != Reason::kKeyspaceExists) {
    co_return created.status;
  }
  found = co_await FindKeyspace(deadline);
  co_return found;
}

Task<StatusOr<std::vector<kv::GetResult>>> LeaseStore::Get(std::vector<std::string> keys,
                                                           Timestamp as_of,
                                                           MonoTime deadline) const {
  const StatusOr<kv::KeyspaceId> keyspace = co_await FindKeyspace(deadline);
  if (ReasonOf(keyspace.status()) == Reason::kKeyspaceNotFound) {
    co_return std::vector<kv::GetResult>(keys.size());
  }
  if (!keyspace.ok()) co_return keyspace.status();
  GatewayCall call = BatchGetCall{.keyspace = *keyspace, .keys = std::move(keys), .as_of = as_of};
  GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
  if (!answer.status.ok()) co_return answer.status;
  co_return std::get<std::vector<kv::GetResult>>(std::move(answer.result));
}

Task<GatewayAnswer> LeaseStore::WriteUntilKnown(WriteCall write, MonoTime deadline) const {
  Backoff backoff = world_.client->NewBackoff(kLeaseWritePauseMin, kLeaseWritePauseMax);
  for (;;) {
    GatewayCall call = write;
    GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
    if (!answer.status.ok() && backoff.failures() > 0)
      answer.status = ErrorAfterLoss(answer.status);
    if (ReasonOf(answer.status) != Reason::kOutcomeUnknown) co_return answer;
    const bool go_on = co_await SleepFor(backoff.Next());
    if (!go_on || world_.client->Now() >= deadline) co_return answer;
  }
}

Task<StatusOr<LeaseInfo>> LeaseStore::Grant(LeaseInfo lease, MonoTime deadline) {
  if (lease.ttl < kLeaseTtlMin || lease.ttl > kLeaseTtlMax) {
    co_return Error(Reason::kBadRequest, "a lease's TTL must be between 1 s and 100 years");
  }
  const StatusOr<kv::KeyspaceId> keyspace = co_await FindOrCreateKeyspace(deadline);
  if (!keyspace.ok()) co_return keyspace.status();
  lease.remaining = lease.ttl = std::chrono::ceil<milliseconds>(lease.ttl);
  if (lease.quota == 0) co_return co_await WriteGrant(*keyspace, std::move(lease), deadline);
  // The count may lack this node's earlier grants that are still in flight.
  const std::uint64_t account = lease.account;
  const std::uint64_t earlier = granting_[account]++;
  const auto count = co_await CountLeasesOfAccount(world_.client, *keyspace, account, deadline);
  StatusOr<LeaseInfo> granted =
      Error(Reason::kLimitExceeded,
            fmt::format("the keyspace has reached its quota of {} leases", lease.quota));
  if (!count.ok()) granted = count.status();
  if (count.ok() && *count + earlier < lease.quota)
    granted = co_await WriteGrant(*keyspace, std::move(lease), deadline);
  if (--granting_[account] == 0) granting_.erase(account);
  co_return granted;
}

Task<StatusOr<LeaseInfo>> LeaseStore::WriteGrant(kv::KeyspaceId keyspace, LeaseInfo lease,
                                                 MonoTime deadline) {
  const std::string state_row = EncodeLeaseState(lease);
  const std::string renewal_row = LeaseRenewal{lease.ttl, world_.monitors->Monitors()}.Encode();
  const bool chosen = static_cast<bool>(lease.id);
  if (Status refused = CheckRevisionsVersion(*world_.client->image()); chosen && !refused.ok()) {
    co_return refused;
  }
  // No id is tried twice, so that a late attempt cannot revive a lease that has ended.
  for (bool in_doubt = false;;) {
    if (!chosen) lease.id = LeaseId(random_.Between(1, INT64_MAX));
    const LeaseKeys keys(lease.id, lease.account);
    std::vector<kv::WriteOp> ops{
        {.key = keys.state, .value = state_row, .condition = kv::ConditionKind::kAbsent},
        {.key = keys.renewal, .value = renewal_row},
        {.kind = kv::WriteKind::kDelete,
         .key = keys.ending,
         .condition = kv::ConditionKind::kAbsent}};
    if (lease.account != 0) ops.push_back({.key = keys.account});
    GatewayCall call = LeaseWrite(keyspace, std::move(ops));
    const GatewayAnswer answer = co_await world_.client->Call(std::move(call), deadline);
    if (answer.status.ok()) co_return lease;
    const Reason reason = ReasonOf(answer.status);
    if (chosen && reason == Reason::kConditionFailed) {
      co_return Error(reason, "a lease with this id exists, or its keys are still being deleted");
    }
    const bool retries = reason == Reason::kConditionFailed || reason == Reason::kOutcomeUnknown;
    if (chosen || !retries || world_.client->Now() >= deadline) {
      co_return in_doubt ? ErrorAfterEffect(answer.status) : answer.status;
    }
    in_doubt = in_doubt || reason == Reason::kOutcomeUnknown;
  }
}

Task<std::map<LeaseId, WriteCall>> LeaseStore::RenewInMemory(std::vector<Renewing> leases) const {
  std::map<std::set<NodeId>, std::vector<MonitorCalls::Row>> by_monitors;
  for (const Renewing& lease : leases) {
    by_monitors[LeaseRenewal::Decode(lease.row.value).monitors].push_back(
        {lease.id, lease.row.version});
  }
  std::set<LeaseId> renewed;
  for (auto& [named, rows] : by_monitors) {
    std::set<LeaseId> more = co_await world_.monitors->Renew(named, std::move(rows));
    renewed.merge(more);
  }
  const std::set<NodeId> monitors = world_.monitors->Monitors();
  const kv::KeyspaceId keyspace = world_.client->image()->FindKeyspace(kLeaseKeyspaceName)->id;
  std::map<LeaseId, WriteCall> writes;
  for (const Renewing& lease : leases) {
    if (renewed.contains(lease.id)) continue;
    // Comparing the value keeps a late write from shortening a later lease with the same id.
    writes[lease.id] = LeaseWrite(keyspace, {{.key = LeaseRowKey(lease.id, LeaseRow::kRenewal),
                                              .value = LeaseRenewal{lease.ttl, monitors}.Encode(),
                                              .condition = kv::ConditionKind::kValueIs,
                                              .condition_value = lease.row.value}});
  }
  co_return writes;
}

Task<StatusOr<std::vector<Duration>>> LeaseStore::KeepAlive(std::vector<LeaseId> ids,
                                                            LeaseCaller caller) {
  if (ids.empty() || ids.size() > kLeasesPerCallMax) {
    co_return Error(Reason::kBadRequest, "one call renews 1 to 10,000 leases");
  }
  std::map<LeaseId, Duration> ttls;
  std::vector<LeaseId> open = ids;
  std::vector<LeaseId> ended;
  bool any_renewed = false;
  const auto failed = [&](const Status& error) {
    return any_renewed ? ErrorAfterEffect(error) : error;
  };
  while (!open.empty()) {
    const auto rows = co_await Get(StateAndRenewalKeys(open), Timestamp(), caller.deadline);
    if (!rows.ok()) co_return failed(rows.status());
    std::vector<Renewing> live;
    for (auto row = rows->begin(); const LeaseId id : std::exchange(open, {})) {
      const kv::GetResult& state = *row++;
      const kv::GetResult& renewal = *row++;
      const auto lease = LeaseOf(id, state.found && renewal.found, state.value, caller);
      ttls[id] = lease ? lease->ttl : Duration(0);
      if (!state.found) ended.push_back(id);
      if (lease) live.push_back({id, lease->ttl, renewal});
    }
    if (live.empty()) break;
    // A single monitor that restarts its timer may prolong a lease.
    any_renewed = true;
    const std::map<LeaseId, WriteCall> writes = co_await RenewInMemory(std::move(live));
    std::vector<GatewayCall> calls;
    calls.reserve(writes.size());
    for (const auto& [id, write] : writes) calls.emplace_back(write);
    const std::vector<GatewayAnswer> answers =
        co_await world_.client->CallAll(std::move(calls), caller.deadline);
    for (auto answer = answers.begin(); const auto& [id, write] : writes) {
      const Status& status = (answer++)->status;
      const Reason reason = ReasonOf(status);
      if (reason == Reason::kConditionFailed ||
          (reason == Reason::kOutcomeUnknown && world_.client->Now() < caller.deadline)) {
        open.push_back(id);
      } else if (!status.ok()) {
        co_return failed(status);
      }
    }
  }
  const Status confirmed =
      co_await ConfirmLeasesEnded(world_.client, std::move(ended), caller.deadline);
  if (!confirmed.ok()) co_return failed(confirmed);
  std::vector<Duration> in_order;
  in_order.reserve(ids.size());
  for (const LeaseId id : ids) in_order.push_back(ttls[id]);
  co_return in_order;
}

Task<Status> LeaseStore::ReportEnded(LeaseId id, MonoTime deadline) const {
  std::vector<LeaseId> ended{id};
  const Status confirmed = co_await ConfirmLeasesEnded(world_.client, std::move(ended), deadline);
  co_return confirmed.ok() ? NoSuchLease() : confirmed;
}

Task<Status> LeaseStore::Revoke(LeaseId id, LeaseCaller caller) {
  std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kState),
                                LeaseRowKey(id, LeaseRow::kEnding)};
  const auto rows = co_await Get(std::move(keys), Timestamp(), caller.deadline);
  if (!rows.ok()) co_return rows.status();
  const auto live = LeaseOf(id, rows->front().found, rows->front().value, caller);
  if (live && caller.may_delete) {
    const MonoTime begun = world_.client->Now();
    CO_ASSIGN_OR_RETURN(const LeaseInfo lease, co_await Inspect(id, /*with_keys=*/true, caller));
    const std::shared_ptr<const DirectoryImage> image = world_.client->image();
    for (const LeasedKey& one : lease.keys) {
      const KeyspaceDescriptor* const keyspace = image->Find(one.keyspace);
      // A keyspace that is unknown here needs the right on all.
      CO_RETURN_IF_ERROR(caller.may_delete(keyspace == nullptr ? "*" : keyspace->name, one.key));
    }
    // The listing of a large lease has its own time limit.
    if (lease.keys.size() >= kBulkAttachments) caller.deadline += world_.client->Now() - begun;
  }
  if (live) {
    const Status marked = co_await MarkEnding(id, live->account, LeaseRow::kState,
                                              rows->front().version, caller.deadline);
    if (!marked.ok() && ReasonOf(marked) != Reason::kConditionFailed) co_return marked;
  }
  if (live || rows->back().found) {
    const Status deleted = co_await DeleteKeys(id, caller.deadline);
    // Another error would say that the lease is still alive.
    if (!deleted.ok()) co_return KeysRemain();
  }
  co_return live ? Status() : NoSuchLease();
}

Task<StatusOr<LeaseStore::Phase>> LeaseStore::PhaseOf(LeaseId id, MonoTime deadline) {
  std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kState),
                                LeaseRowKey(id, LeaseRow::kEnding)};
  const auto rows = co_await Get(std::move(keys), Timestamp(), deadline);
  if (!rows.ok()) co_return rows.status();
  if (rows->front().found) co_return Phase::kLive;
  co_return rows->back().found ? Phase::kEnding : Phase::kGone;
}

Task<Status> LeaseStore::MarkEnding(LeaseId id, std::uint64_t account, LeaseRow row,
                                    Timestamp version, MonoTime deadline) {
  const StatusOr<kv::KeyspaceId> keyspace = co_await FindKeyspace(deadline);
  if (!keyspace.ok()) co_return keyspace.status();
  const bool any = Planted(Plant::kLeaseRenewalIgnored);
  const LeaseKeys keys(id, account);
  const bool by_state = row == LeaseRow::kState;
  std::vector<kv::WriteOp> ops{
      {.kind = kv::WriteKind::kDelete,
       .key = by_state ? keys.state : keys.renewal,
       .condition = any ? kv::ConditionKind::kExists : kv::ConditionKind::kVersionIs,
       .condition_version = version},
      {.kind = kv::WriteKind::kDelete, .key = by_state ? keys.renewal : keys.state},
      {.key = keys.ending}};
  if (account != 0) ops.push_back({.kind = kv::WriteKind::kDelete, .key = keys.account});
  WriteCall write = LeaseWrite(*keyspace, std::move(ops));
  const GatewayAnswer answer = co_await WriteUntilKnown(std::move(write), deadline);
  co_return answer.status;
}

Task<Status> LeaseStore::RecordRemaining(LeaseId id, Timestamp renewal, Duration remaining,
                                         MonoTime deadline) {
  const StatusOr<kv::KeyspaceId> keyspace = co_await FindKeyspace(deadline);
  if (!keyspace.ok()) co_return keyspace.status();
  WriteCall write = LeaseWrite(*keyspace, {{.key = LeaseRowKey(id, LeaseRow::kRenewal),
                                            .value = LeaseRenewal{remaining}.Encode(),
                                            .condition = kv::ConditionKind::kVersionIs,
                                            .condition_version = renewal}});
  const GatewayAnswer answer = co_await WriteUntilKnown(std::move(write), deadline);
  co_return answer.status;
}

Task<StatusOr<std::vector<Attachment>>> LeaseStore::ReadAttachments(kv::KeyspaceId keyspace,
                                                                    LeaseId id,
                                                                    const LeaseSpans* spans,
                                                                    std::size_t limit,
                                                                    MonoTime deadline) const {
  // This comes first. A key that a command takes over afterwards still has its row in @leases.
  StatusOr<std::vector<Attachment>> attachments = co_await spans->ListKeys(limit, deadline);
  if (!attachments.ok()) co_return attachments;
  const StatusOr<Timestamp> now = co_await world_.client->FreshTimestamp(deadline);
  if (!now.ok()) co_return now.status();
  const AttachmentReader reader(world_.client, keyspace, *now, deadline);
  std::string start = AttachmentBucketStart(id, 0);
  std::string end = AttachmentBucketStart(id, kAttachmentBuckets);
  StatusOr<std::vector<Attachment>> rows =
      co_await reader.Read(std::move(start), std::move(end), limit - attachments->size());
  if (!rows.ok()) co_return rows;
  std::ranges::move(*rows, std::back_inserter(*attachments));
  const Status read = co_await reader.FindStale(id, &*attachments);
  if (!read.ok()) co_return read;
  co_return attachments;
}

// After the seals no key can be attached. So each attempt that fails, because a key was
// overwritten, leaves fewer keys for the next.
Task<Status> LeaseStore::DeleteKeys(LeaseId id, MonoTime deadline) {
  Backoff backoff = world_.client->NewBackoff(kLeaseWritePauseMin, kLeaseWritePauseMax);
  const Duration patience = deadline - world_.client->Now();
  for (std::size_t limit = kDeletedAttachmentsMax;;) {
    std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kEnding)};
    const auto ending = co_await Get(std::move(keys), Timestamp(), deadline);
    if (!ending.ok() || !ending->front().found) co_return ending.status();
    const StatusOr<kv::KeyspaceId> keyspace = co_await FindKeyspace(deadline);
    if (!keyspace.ok()) co_return keyspace.status();
    LeaseSpans spans(world_.client, id, deadline);
    Status sealed = co_await spans.Load(*keyspace);
    if (sealed.ok()) sealed = co_await spans.Seal(ending->front().version);
    if (!sealed.ok()) co_return sealed;
    auto attachments = co_await ReadAttachments(*keyspace, id, &spans, limit, deadline);
    if (!attachments.ok()) co_return attachments.status();
    if (attachments->size() == limit) {
      limit = kBulkAttachments;
      CO_RETURN_IF_ERROR(co_await DeleteSome(*keyspace, id, ending->front().version, &spans,
                                             *std::move(attachments), patience));
      deadline = world_.client->Now() + patience;
      continue;
    }
    const StatusOr<OneShotResult> result = co_await AwaitCallback<StatusOr<OneShotResult>>(
        [&](Completion<StatusOr<OneShotResult>> done) {
          OneShotRunner::Start(
              world_.transactions,
              DeletionOf(*keyspace, id, ending->front().version, spans, *std::move(attachments)),
              deadline, random_.Fork(), std::move(done));
        });
    if (result.ok() && result->succeeded) co_return absl::OkStatus();
    const bool go_on = co_await SleepFor(backoff.Next());
    if (!go_on) co_return StoppingError();
    if (world_.client->Now() >= deadline) co_return KeysRemain();
  }
}

Task<Status> LeaseStore::DeleteSome(kv::KeyspaceId keyspace, LeaseId id, Timestamp ended,
                                    const LeaseSpans* spans, std::vector<Attachment> attachments,
                                    Duration patience) {
  const auto deadline = [&] { return world_.client->Now() + patience; };
  // While the ending row remains, no later lease has the id, so the keys are those of this one.
  std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kEnding)};
  CO_ASSIGN_OR_RETURN(const auto ending, co_await Get(std::move(keys), Timestamp(), deadline()));
  if (!ending.front().found || ending.front().version != ended) co_return absl::OkStatus();
  const Status deleted =
      co_await DeleteInBulk(world_.client, keyspace, std::move(attachments), deadline());
  if (ReasonOf(deleted) != Reason::kConditionFailed) co_return deleted;
  // Another task is probably deleting the same keys. It is left alone while it makes progress.
  for (std::optional<std::string> first;;) {
    CO_ASSIGN_OR_RETURN(const auto next,
                        co_await ReadAttachments(keyspace, id, spans, 1, deadline()));
    if (next.empty() || std::exchange(first, next.front().target.key) == next.front().target.key)
      co_return absl::OkStatus();
    const bool go_on = co_await SleepFor(kProgressPause);
    if (!go_on) co_return StoppingError();
  }
}

Task<Status> LeaseStore::EstimateRemaining(std::span<LeaseInfo> leases,
                                           std::vector<kv::GetResult> rows,
                                           MonoTime deadline) const {
  const std::set<NodeId> current = world_.monitors->Monitors();
  std::map<std::set<NodeId>, std::vector<std::size_t>> by_monitors;
  for (std::size_t i = 0; i < leases.size(); ++i) {
    const std::set<NodeId> named = LeaseRenewal::Decode(rows[i].value).monitors;
    by_monitors[named.empty() ? current : named].push_back(i);
  }
  std::vector<std::size_t> unknown;
  for (const auto& [monitors, indexes] : by_monitors) {
    std::vector<MonitorCalls::Row> asked;
    for (const std::size_t i : indexes) asked.push_back({leases[i].id, rows[i].version});
    const auto known = co_await world_.monitors->Remaining(monitors, std::move(asked));
    for (auto left = known.begin(); const std::size_t i : indexes) {
      if (!*left) unknown.push_back(i);
      leases[i].remaining = std::min((left++)->value_or(Duration(0)), leases[i].ttl);
    }
  }
  if (unknown.empty()) co_return absl::OkStatus();
  // Timestamps may jump ahead, so this is only for display.
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await world_.client->FreshTimestamp(deadline));
  for (const std::size_t i : unknown) {
    const milliseconds passed(MillisecondsOf(now) - MillisecondsOf(std::min(now, rows[i].version)));
    leases[i].remaining =
        std::max<Duration>(LeaseRenewal::Decode(rows[i].value).remaining - passed, Duration(0));
  }
  co_return absl::OkStatus();
}

Task<StatusOr<LeaseInfo>> LeaseStore::Inspect(LeaseId id, bool with_keys, LeaseCaller caller) {
  std::vector<std::string> keys{LeaseRowKey(id, LeaseRow::kState),
                                LeaseRowKey(id, LeaseRow::kRenewal)};
  const auto rows = co_await Get(std::move(keys), Timestamp(), caller.deadline);
  if (!rows.ok()) co_return rows.status();
  if (!rows->front().found) {
    const Status ended = co_await ReportEnded(id, caller.deadline);
    co_return ended;
  }
  std::optional<LeaseInfo> lease = LeaseOf(id, /*found=*/true, rows->front().value, caller);
  if (!lease) co_return NoSuchLease();
  LeaseInfo info = *std::move(lease);
  std::vector<kv::GetResult> renewal{rows->back()};
  CO_RETURN_IF_ERROR(
      co_await EstimateRemaining(std::span(&info, 1), std::move(renewal), caller.deadline));
  if (!with_keys) co_return info;
  const StatusOr<kv::KeyspaceId> keyspace = co_await FindKeyspace(caller.deadline);
  if (!keyspace.ok()) co_return keyspace.status();
  LeaseSpans spans(world_.client, id, caller.deadline);
  const Status loaded = co_await spans.Load(*keyspace);
  if (!loaded.ok()) co_return loaded;
  auto attachments =
      co_await ReadAttachments(*keyspace, id, &spans, kBulkAttachments, caller.deadline);
  if (attachments.ok() && attachments->size() == kBulkAttachments) {
    const MonoTime deadline = caller.deadline + kBulkListingTime;
    attachments = co_await ReadAttachments(*keyspace, id, &spans, kListedKeysMax + 1, deadline);
  }
  if (!attachments.ok()) co_return attachments.status();
  if (attachments->size() > kListedKeysMax) {
    co_return Error(Reason::kBatchTooLarge, "the lease has more than 2,000,000 keys to list");
  }
  for (Attachment& one : *attachments) {
    if (!one.stale()) info.keys.push_back(std::move(one.target));
  }
  co_return info;
}

Task<StatusOr<LeasePage>> LeaseStore::ListSpace(kv::KeyspaceId keyspace, LeaseId after,
                                                std::uint32_t limit, LeaseCaller caller) const {
  // Each lease has two rows to read.
  limit = std::min(limit, kv::kScanRowsDefault / 2);
  CO_ASSIGN_OR_RETURN(const std::vector<LeaseId> ids,
                      co_await ListLeasesOfAccount(world_.client, keyspace, caller.space->mask,
                                                   after, limit, caller.deadline));
  LeasePage listed{.next_after = ids.size() == limit ? ids.back() : LeaseId()};
  if (ids.empty()) co_return listed;
  CO_ASSIGN_OR_RETURN(const auto rows,
                      co_await Get(StateAndRenewalKeys(ids), Timestamp(), caller.deadline));
  std::vector<kv::GetResult> renewals;
  for (std::size_t i = 0; i < ids.size(); ++i) {
    std::optional<LeaseInfo> lease = LeaseOf(ids[i], rows[2 * i].found, rows[2 * i].value, caller);
    if (!lease) continue;
    listed.leases.push_back(*std::move(lease));
    renewals.push_back(rows[2 * i + 1]);
  }
  CO_RETURN_IF_ERROR(
      co_await EstimateRemaining(listed.leases, std::move(renewals), caller.deadline));
  co_return listed;
}

Task<StatusOr<LeasePage>> LeaseStore::List(LeaseId after, std::uint32_t limit, LeaseCaller caller) {
  LeasePage listed;
  const StatusOr<kv::KeyspaceId> keyspace = co_await FindKeyspace(caller.deadline);
  if (ReasonOf(keyspace.status()) == Reason::kKeyspaceNotFound) co_return listed;
  if (!keyspace.ok()) co_return keyspace.status();
  if (caller.space.value_or(LeaseSpace()))
    co_return co_await ListSpace(*keyspace, after, limit, std::move(caller));
  kv::ScanRequest request{.keyspace = *keyspace,
                          .start = LeaseRowKey(after, LeaseRow::kEnding) + '\0',
                          .end = std::string(kLeaseRowsEnd)};
  kv::GetResult renewal;
  std::vector<kv::GetResult> renewals;
  std::uint32_t examined = 0;
  LeaseId last;
  for (PagedScan scan(world_.client, std::move(request), caller.deadline);
       scan.more() && !listed.next_after;) {
    const StatusOr<std::vector<kv::ScanRow>> rows = co_await scan.Next();
    if (!rows.ok()) co_return rows.status();
    for (const kv::ScanRow& row : *rows) {
      const auto [id, kind] =
          ParseLeaseRowKey(row.key).value_or(std::pair(last, LeaseRow::kEnding));
      // A lease's renewal row comes just before its state row.
      if (kind == LeaseRow::kRenewal) {
        renewal.value = row.value;
        renewal.version = row.version;
      }
      if (kind != LeaseRow::kState) continue;
      if (examined++ == limit) {
        listed.next_after = last;
        break;
      }
      last = id;
      if (std::optional<LeaseInfo> lease = LeaseOf(id, true, row.value, caller)) {
        listed.leases.push_back(*std::move(lease));
        renewals.push_back(renewal);
      }
    }
  }
  CO_RETURN_IF_ERROR(
      co_await EstimateRemaining(listed.leases, std::move(renewals), caller.deadline));
  co_return listed;
}

}  // namespace flotilla
