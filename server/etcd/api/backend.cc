#include "server/etcd/api/backend.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>

#include "base/planted.h"
#include "node/feed/watch_range.h"
#include "server/etcd/api/errors.h"
#include "shard/directory/roster.h"
#include "shard/directory/tenancy.h"

namespace flotilla::etcd {
namespace {

// Patroni rejects a lower term than it has seen, from any node and also from the etcd that the data
// came from. No term is common to all shards, so this one is constant and large.
constexpr std::uint64_t kReportedTerm = 1'000'000;
constexpr Duration kQuorumRetryPause = std::chrono::milliseconds(20);
constexpr Duration kRecentWithin = std::chrono::milliseconds(500);
constexpr Duration kReplacementPollPeriod = std::chrono::milliseconds(10);
// A group that has forgotten a session refuses writes that name an older timestamp.
constexpr Duration kSessionTimestampAgeMax = std::chrono::seconds(5);

Status WhyUnusable(const KeyspaceDescriptor* keyspace, const std::string& name, bool is_common) {
  if (keyspace == nullptr && is_common) return ErrorOf(Failure::kTimedOut);
  if (keyspace == nullptr || (!is_common && !keyspace->lease_space)) {
    return ErrorOf(absl::StatusCode::kUnavailable,
                   fmt::format("flotilla: tenant {} has no keyspace: see `kvctl doctor`", name));
  }
  if (keyspace->dropping || keyspace->restoring) {
    return ErrorOf(absl::StatusCode::kUnavailable,
                   fmt::format("flotilla: keyspace {} is being {}: see `kvctl job list`", name,
                               keyspace->dropping ? "dropped" : "restored"));
  }
  return ErrorOf(
      absl::StatusCode::kFailedPrecondition,
      fmt::format(
          "flotilla: keyspace {} was created without revisions, which need range partitioning and "
          "synchronous replication: drop it, or start kvd with another --etcd-keyspace",
          name));
}

}  // namespace

std::optional<Keyspace> Backend::FindKeyspace(const std::string& name) const {
  const std::shared_ptr<const DirectoryImage> image = client().image();
  const KeyspaceDescriptor* const found = image->FindKeyspace(name);
  if (found == nullptr || found->dropping || found->restoring || !kv::HasRevisions(found->id) ||
      (!found->lease_space && name != keyspace_name_)) {
    return std::nullopt;
  }
  Keyspace keyspace{.id = found->id,
                    .revisions = Revisions(found->revision_origin),
                    .leases = found->lease_space,
                    .compacted = found->compacted_revision,
                    .retention = found->retention,
                    .restored = static_cast<bool>(found->restored_at),
                    .metered = IsMetered(*found),
                    .full = IsAtByteQuota(*found)};
  for (const auto& [kind, member] : found->alarms) {
    if (kind <= pb::AlarmType_MAX) keyspace.alarms |= 1U << kind;
  }
  // A recovery may have lost changes that clients have seen.
  if (const Timestamp recovered = image->recovery().recovered_at;
      recovered > found->revision_origin) {
    keyspace.compacted = std::max(keyspace.compacted, keyspace.revisions.Of(recovered) + 1);
  }
  return keyspace;
}

Task<StatusOr<Keyspace>> Backend::OpenKeyspace(std::string name, MonoTime deadline) {
  deadline = std::min(deadline, Deadline());
  CO_RETURN_IF_ERROR(co_await client().RefreshDirectory(deadline));
  while (client().gateway()->AwaitsReplacement(name)) {
    const bool go_on = co_await SleepFor(kReplacementPollPeriod);
    if (!go_on || client().Now() >= deadline) co_return ErrorOf(Failure::kTimedOut);
  }
  const bool is_common = name == keyspace_name_;
  if (is_common && client().image()->FindKeyspace(name) == nullptr) {
    CO_RETURN_IF_ERROR(co_await CreateKeyspace(deadline));
  }
  if (const std::optional<Keyspace> keyspace = FindKeyspace(name)) co_return *keyspace;
  co_return WhyUnusable(client().image()->FindKeyspace(name), name, is_common);
}

Task<Status> Backend::CreateKeyspace(MonoTime deadline) {
  KeyspaceSpec spec{
      .name = keyspace_name_, .retention = settings_->retention, .revision_origin = Timestamp()};
  if (const auto image = client().image();
      const KeyspaceDescriptor* const model = image->FindDefault()) {
    spec.replicas = std::max(spec.replicas, model->replicas);
    spec.apart = model->apart;
  }
  const DirectoryAnswer created =
      co_await AwaitCallback<DirectoryAnswer>([&](Completion<DirectoryAnswer> done) {
        node_->ChangeDirectory(CreateKeyspaceCall{std::move(spec)}, deadline, std::move(done));
      });
  co_return ReasonOf(created.status) == Reason::kKeyspaceExists ? Status() : created.status;
}

Task<StatusOr<Timestamp>> Backend::Present() {
  if (Planted(Plant::kEtcdStaleRevision) && known()) co_return known();
  CO_ASSIGN_OR_RETURN(const Timestamp now, co_await client().FreshTimestamp(Deadline()));
  Note(now);
  co_return now;
}

Task<Timestamp> Backend::PresentWithin(Duration patience) {
  TimerId timer = 0;
  const Timestamp now = co_await AwaitCallback<Timestamp>([&](Completion<Timestamp> done) {
    const auto first =
        [done = std::make_shared<Completion<Timestamp>>(std::move(done)),
         ended = std::make_shared<std::atomic<bool>>()](const StatusOr<Timestamp>& taken) {
          if (!ended->exchange(true)) (*done)(taken.value_or(Timestamp()));
        };
    timer = strand_->After(patience, std::bind_front(first, Timestamp()));
    client().TakeTimestamp(client().Now() + patience, first);
  });
  strand_->Cancel(timer);
  Note(now);
  co_return now;
}

Task<Timestamp> Backend::PresentIfQuorum() {
  Timestamp now;
  const MonoTime deadline = client().Now() + kQuorumPatience;
  for (bool go_on = node_->HasLeader() || !known_->quorum_lost; go_on;) {
    now = co_await PresentWithin(deadline - client().Now());
    if (now || client().Now() + kQuorumRetryPause >= deadline) break;
    go_on = co_await SleepFor(kQuorumRetryPause);
  }
  if (!now) known_->quorum_lost = true;
  co_return now;
}

Task<bool> Backend::AwaitLeader(Duration patience) {
  const MonoTime deadline = client().Now() + patience;
  while (!node_->HasLeader()) {
    if (client().Now() >= deadline) known_->quorum_lost = true;
    if (known_->quorum_lost) co_return false;
    const bool go_on = co_await SleepFor(kQuorumRetryPause);
    if (!go_on) co_return false;
  }
  co_return true;
}

Task<Timestamp> Backend::PresentIfQuick() const {
  const StatusOr<Timestamp> now =
      co_await client().FreshTimestamp(client().Now() + std::chrono::seconds(1));
  co_return now.value_or(known());
}

Timestamp Backend::NewestLocal(kv::KeyspaceId keyspace) const {
  Timestamp newest = known();
  const std::shared_ptr<const DirectoryImage> image = client().image();
  for (const ShardDescriptor* shard : ShardsOf({keyspace, "", ""}, *image)) {
    newest = std::max(newest, client().gateway()->CompleteUpTo(shard->group));
  }
  return newest;
}

Task<Timestamp> Backend::Recent() {
  Timestamp taken = co_await client().IdleTimestamp();
  if (!taken) taken = co_await PresentWithin(kRecentWithin);
  const MutexLock lock(known_->mutex);
  known_->idle = std::max(known_->idle, taken);
  co_return std::max(known_->idle, known_->newest);
}

Timestamp Backend::known() const {
  const MutexLock lock(known_->mutex);
  return known_->newest;
}

Timestamp Backend::KnownForSession(MonoTime now) const {
  const MutexLock lock(known_->mutex);
  return now - known_->seen_at > kSessionTimestampAgeMax ? Timestamp() : known_->newest;
}

void Backend::Note(Timestamp timestamp) {
  if (timestamp && known_->quorum_lost) known_->quorum_lost = false;
  const MutexLock lock(known_->mutex);
  if (MillisecondsOf(timestamp) > MillisecondsOf(known_->newest)) known_->seen_at = client().Now();
  known_->newest = std::max(known_->newest, timestamp);
}

Task<GatewayAnswer> Backend::Write(kv::CommandView command,
                                   std::shared_ptr<const WriteGuards> guards) {
  const MonoTime now = client().Now();
  GatewayAnswer answer;
  Timestamp since = KnownForSession(now);
  if (!since) {
    const StatusOr<Timestamp> present = co_await Present();
    answer.status = present.status();
    since = known();
  }
  if (answer.status.ok()) answer.status = kv::ValidateCommand(command);
  if (!answer.status.ok()) co_return answer;
  answer = co_await writer_.Write(&client(), std::move(command), std::move(guards), since,
                                  now + timeout_, settings().bulk_deletions.keys_min);
  if (answer.status.ok()) Note(std::get<kv::WriteResult>(answer.result).timestamp);
  co_return answer;
}

Task<Status> Backend::EditDirectory(
    std::function<StatusOr<DirectoryEdit>(const DirectoryImage&)> edit) {
  // An edit that refuses, or changes nothing, is not checked against the log.
  CO_RETURN_IF_ERROR(co_await client().RefreshDirectory(Deadline()));
  const DirectoryAnswer answer = co_await AwaitCallback<DirectoryAnswer>([&](auto done) {
    node_->ChangeDirectory(ChangeAccessCall{std::move(edit)}, Deadline(), std::move(done));
  });
  co_return answer.status;
}

void Backend::FollowRoster() {
  const std::shared_ptr<const DirectoryImage> image = client().image();
  if (image->roster() == roster_) return;
  roster_ = image->roster();
  const internal::RosterEntry* const own = FindRosterEntry(*image, node_->gateway().self());
  alias_ = own == nullptr ? 0 : own->alias();
  raised_alarms_ = 0;
  for (const internal::RosterAlarm& alarm : RosterOf(*image).alarms()) {
    if (alarm.kind() <= pb::AlarmType_MAX) raised_alarms_ |= 1U << alarm.kind();
  }
}

void Backend::FillHeader(std::int64_t revision, pb::ResponseHeader& header) const {
  header.set_cluster_id(node_->cluster_id().value());
  header.set_member_id(alias_ != 0 ? alias_ : node_->gateway().self().value());
  header.set_revision(revision);
  header.set_raft_term(kReportedTerm);
}

}  // namespace flotilla::etcd
