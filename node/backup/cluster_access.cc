#include "node/backup/cluster_access.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <string>
#include <utility>
#include <vector>

#include "archive/pending.h"
#include "base/task_status.h"
#include "shard/directory/keyspace_lifecycle.h"
#include "shard/directory/locate.h"
#include "shard/local/shard_probe.h"

namespace flotilla {
namespace {

// A twentieth of it is how long a busy node may delay a throttled export.
constexpr Duration kBackupCallTimeout = std::chrono::seconds(10);
constexpr Duration kBackupControlTimeout = std::chrono::seconds(3);
constexpr Duration kBackupRetryPauseMin = std::chrono::milliseconds(100);
constexpr Duration kBackupRetryPauseMax = std::chrono::milliseconds(400);
constexpr Duration kBackupRetryLimit = std::chrono::minutes(1);
constexpr Duration kMemberListTimeout = std::chrono::seconds(1);

}  // namespace

bool IsFinalForBackup(const Status& status) {
  const Reason reason = ReasonOf(status);
  const bool passes = reason == Reason::kShardBusy || reason == Reason::kGroupNotFound ||
                      reason == Reason::kConditionFailed;
  return reason == Reason::kTxnAborted || (InfoOf(reason).retry == Retry::kNever && !passes);
}

ClusterAccess::ClusterAccess(const World& world, std::uint64_t seed)
    : world_(world),
      random_(seed),
      editor_(world.directory, world.client->gateway(), &world.client->clock(), world.scope,
              ClientId(RandomId())) {}

ClusterAccess::Retries ClusterAccess::BeginRetries() const {
  return {Now(), world_.client->NewBackoff(kBackupRetryPauseMin, kBackupRetryPauseMax)};
}

Task<Status> ClusterAccess::BackOff(BackupOperation* operation, Status failure,
                                    Retries* retries) const {
  if (IsFinalForBackup(failure) || Now() - retries->first_attempt > kBackupRetryLimit) {
    co_return failure;
  }
  const Status slept = co_await operation->Sleep(retries->backoff.Next());
  co_return slept;
}

Task<GatewayAnswer> ClusterAccess::Ask(GatewayCall call) {
  const bool exports = std::holds_alternative<ExportCall>(call);
  GatewayRequest request{.deadline = Now() + kBackupCallTimeout, .call = std::move(call)};
  const GroupId group = Locate(*image(), request).group;
  GatewayAnswer answer = co_await world_.client->Call(std::move(request.call), request.deadline);
  const Reason reason = ReasonOf(answer.status);
  if (group && (reason == Reason::kDeadlineExceeded || reason == Reason::kOutcomeUnknown)) {
    answer.status = co_await ExplainTimeout(group, answer.status);
    if (reason == Reason::kOutcomeUnknown) answer.status = Error(reason, MessageOf(answer.status));
  }
  // The fault of one disk may pass, or another replica may take over.
  if (exports && reason == Reason::kInternal) {
    answer.status =
        Error(Reason::kNotReady, fmt::format("the leader of shard {} cannot read its data: {}",
                                             group.value(), MessageOf(answer.status)));
  }
  co_return answer;
}

Task<Status> ClusterAccess::ExplainTimeout(GroupId group, Status timeout) const {
  const archive::Pending<AdminResult> listing;
  world_.admin->Execute(AdminRequestFor(AdminVerb::kListMembers, group), Now() + kMemberListTimeout,
                        listing.Callback());
  const AdminResult listed = co_await listing.Get();
  if (!listed.status.ok()) {
    co_return Error(Reason::kNoQuorum,
                    fmt::format("shard {} has no leader that responds", group.value()));
  }
  std::size_t voters = 0;
  std::vector<std::string> missing;
  for (const MemberInfo& member : listed.members) {
    if (!member.voter) continue;
    ++voters;
    if (member.active && !member.in_snapshot) continue;
    missing.push_back(
        fmt::format("node {} {}", member.node.value(),
                    member.active ? "is still receiving a snapshot" : "does not respond"));
  }
  if (2 * missing.size() >= voters) {
    co_return Error(Reason::kNoQuorum, fmt::format("shard {} has no quorum: {}", group.value(),
                                                   fmt::join(missing, ", and ")));
  }
  co_return Annotate(timeout, fmt::format("shard {0} is overloaded, lags or waits for a lock (see "
                                          "`kvctl group show {0}`)",
                                          group.value()));
}

Task<GatewayAnswer> ClusterAccess::Call(BackupOperation* operation,
                                        std::function<GatewayCall()> make_call) {
  Retries retries = BeginRetries();
  GatewayAnswer answer;
  bool perhaps_written = false;
  for (answer.status = operation->status(); answer.status.ok();) {
    answer = co_await Ask(make_call());
    if (answer.status.ok()) break;
    perhaps_written |= ReasonOf(answer.status) == Reason::kOutcomeUnknown;
    if (perhaps_written && !IsFinalForBackup(answer.status)) {
      answer.status = Error(Reason::kOutcomeUnknown, MessageOf(answer.status));
    }
    answer.status = co_await BackOff(operation, answer.status, &retries);
  }
  co_return answer;
}

Task<StatusOr<kv::ExportPage>> ClusterAccess::Export(BackupOperation* operation,
                                                     kv::ExportRequest request) {
  const auto make_call = [&] { return GatewayCall(ExportCall{request}); };
  GatewayAnswer answer = co_await Call(operation, make_call);
  if (!answer.status.ok()) co_return answer.status;
  co_return std::get<kv::ExportPage>(std::move(answer.result));
}

Task<StatusOr<Timestamp>> ClusterAccess::TakeTimestamp(BackupOperation* operation) {
  for (Retries retries = BeginRetries();;) {
    const StatusOr<Timestamp> timestamp =
        co_await world_.client->FreshTimestamp(Now() + kBackupControlTimeout);
    if (timestamp.ok()) co_return timestamp;
    const Status again = co_await BackOff(operation, timestamp.status(), &retries);
    if (!again.ok()) co_return again;
  }
}

// The oracle starts its next window at the row's value, as it does after another leader's window.
Task<Status> ClusterAccess::RaiseTime(BackupOperation* operation, Timestamp floor) {
  for (Retries retries = BeginRetries();;) {
    const StatusOr<Timestamp> now = co_await TakeTimestamp(operation);
    if (!now.ok() || *now > floor) co_return now.status();
    if (const TimestampWindow window = image()->window(); window.end <= floor) {
      GatewayCall move = WriteCall{Bytes(EncodeWindowMove(window, {floor + 1}))};
      co_await Ask(std::move(move));
    }
    Status behind = Error(Reason::kNotReady, "cluster time has not reached the backup's time yet");
    const Status again = co_await BackOff(operation, std::move(behind), &retries);
    if (!again.ok()) co_return again;
  }
}

Task<Status> ClusterAccess::ProbeShardsToReplace(BackupOperation* operation, std::string keyspace) {
  for (Retries retries = BeginRetries();;) {
    const Status probed = co_await flotilla::ProbeShardsToReplace(world_.client, keyspace);
    if (probed.ok()) co_return probed;
    CO_RETURN_IF_ERROR(co_await BackOff(operation, probed, &retries));
  }
}

Task<Status> ClusterAccess::AwaitReplacements(BackupOperation* operation) {
  CO_RETURN_IF_ERROR(co_await Refresh(operation));
  for (Retries retries = BeginRetries(); HasPendingReplacement(*image());) {
    Status pending =
        Error(Reason::kNotReady, "a keyspace is still being replaced: see `kvctl job list`");
    CO_RETURN_IF_ERROR(co_await BackOff(operation, std::move(pending), &retries));
  }
  co_return absl::OkStatus();
}

Task<Status> ClusterAccess::Refresh(BackupOperation* operation) {
  for (Retries retries = BeginRetries();;) {
    const Status refreshed = co_await editor_.Refresh(Now() + kBackupControlTimeout);
    if (refreshed.ok()) co_return refreshed;
    const Status again = co_await BackOff(operation, refreshed, &retries);
    if (!again.ok()) co_return again;
  }
}

Task<Status> ClusterAccess::Edit(BackupOperation* operation, DirectoryEditor::Change change) {
  Status refusal;
  const auto noting_refusal = [&](const DirectoryImage& image) {
    StatusOr<DirectoryEdit> edit = change(image);
    refusal = edit.status();
    return edit;
  };
  for (Retries retries = BeginRetries();;) {
    const StatusOr<Timestamp> edited =
        co_await editor_.Edit(noting_refusal, Now() + kBackupControlTimeout);
    if (edited.ok() || edited.status() == refusal) co_return edited.status();
    const Status again = co_await BackOff(operation, edited.status(), &retries);
    if (!again.ok()) co_return again;
  }
}

}  // namespace flotilla
