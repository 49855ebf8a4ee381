#include "node/control/quota_monitor.h"

#include <chrono>
#include <string>
#include <vector>

#include "base/planted.h"
#include "base/revisions.h"
#include "base/task_status.h"
#include "base/timestamp.h"
#include "kv/format/key_codec.h"
#include "shard/directory/tenancy.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// A shard is scanned after its part of half the headroom, or at least of this part of the quota.
// Its figure in the directory is as exact.
constexpr std::uint64_t kQuotaSteps = 64;
// While a scan runs, overwrites must not be taken for growth. So a shard refuses writes only once
// they exceed the headroom by a quarter of the quota and this much.
constexpr std::uint64_t kQuotaSlackBytes = 8 << 20;
// The shortest pause between two scans of a shard, and its ratio to the last one's duration.
struct ScanPause {
  Duration least;
  int ratio;
};
constexpr ScanPause kPauseWhenFull{std::chrono::milliseconds(500), 5};
constexpr ScanPause kPauseWhenHalfFull{std::chrono::seconds(1), 100};
constexpr ScanPause kPauseOtherwise{std::chrono::seconds(10), 500};
// Routine scans take at most this part of the time, on each node.
constexpr int kRoutineScanDivisor = 20;
constexpr Duration kQuotaEditTimeout = std::chrono::seconds(5);
// History may take the quota and this much. Beyond that, only its last seconds are kept.
constexpr std::uint64_t kHistorySlackBytes = 32 << 20;
constexpr std::chrono::seconds kHistoryKept(30);

bool HasByteQuota(const KeyspaceDescriptor& keyspace) {
  return keyspace.quota.bytes != 0 && !keyspace.dropping && !keyspace.restoring;
}

std::vector<const ShardDescriptor*> ShardsIn(const DirectoryImage& image, kv::KeyspaceId keyspace) {
  return image.Overlapping(kv::KeyspaceStart(keyspace), kv::KeyspaceEnd(keyspace));
}

// A small figure is also corrected when it is off by a quarter, for operators.
bool DiffersNotably(const ShardUse& recorded, const ShardUse& measured, std::uint64_t step) {
  const auto [low, high] = std::minmax(recorded.bytes, measured.bytes);
  return recorded.epoch != measured.epoch ||
         high - low > std::min(step, std::max<std::uint64_t>(low / 4, 1 << 10));
}

}  // namespace

void QuotaMonitor::OnDirectoryChange() {
  if (world_.client->image()->counters().edition != seen_edition_) Poll();
}

void QuotaMonitor::Poll() {
  const std::shared_ptr<const DirectoryImage> image = world_.client->image();
  seen_edition_ = image->counters().edition;
  std::erase_if(shards_, [&](const auto& one) {
    const std::shared_ptr<Replica> replica = one.second.replica.lock();
    const ShardDescriptor* const shard = image->Find(one.first);
    const KeyspaceDescriptor* const keyspace = shard ? image->Find(shard->keyspace) : nullptr;
    if (replica != nullptr && keyspace != nullptr && HasByteQuota(*keyspace)) return false;
    if (replica != nullptr) replica->allowance().Lift();
    return true;
  });
  for (const auto& [id, keyspace] : image->keyspaces()) {
    if (!HasByteQuota(keyspace)) continue;
    const std::vector<const ShardDescriptor*> shards = ShardsIn(*image, id);
    for (const ShardDescriptor* const shard : shards)
      Review(*image, keyspace, *shard, shards.size());
  }
}

void QuotaMonitor::OnAllowanceLow(GroupId group) {
  world_.scope->strand().Post([this, group] { Review(group); });
}

void QuotaMonitor::Review(GroupId group) {
  const std::shared_ptr<const DirectoryImage> image = world_.client->image();
  const ShardDescriptor* const shard = image->Find(group);
  const KeyspaceDescriptor* const keyspace = shard ? image->Find(shard->keyspace) : nullptr;
  if (keyspace == nullptr || !HasByteQuota(*keyspace)) return;
  Review(*image, *keyspace, *shard, ShardsIn(*image, keyspace->id).size());
}

void QuotaMonitor::Review(const DirectoryImage& image, const KeyspaceDescriptor& keyspace,
                          const ShardDescriptor& descriptor, std::uint64_t shards) {
  const std::shared_ptr<Replica> replica = world_.replicas->Find(descriptor.group);
  if (replica == nullptr || world_.scope->stopping()) return;
  Shard& shard = shards_[descriptor.group];
  if (shard.replica.lock() != replica) {
    shard = {};
    shard.replica = replica;
  }
  ByteAllowance& allowance = replica->allowance();
  const bool leads = replica->leads();
  if (!leads) {
    shard.measured.reset();
    shard.applied = replica->store().applied();
    shard.taken = allowance.taken();
  }
  if (shard.measured && shard.measured->epoch != descriptor.epoch) shard.measured.reset();
  const auto found = keyspace.used.find(descriptor.group);
  const ShardUse recorded = found != keyspace.used.end() ? found->second : ShardUse();
  const ShardUse own = shard.measured.value_or(recorded);
  const Budget budget{.quota = keyspace.quota.bytes,
                      .used = own == recorded
                                  ? UsedBytes(keyspace)
                                  : UsedBytes(WithShardUse(image, keyspace, descriptor, own.bytes)),
                      .shards = shards};
  const std::uint64_t step = budget.quota / kQuotaSteps / shards;
  const std::uint64_t alert_at = shard.taken + std::max(budget.headroom() / 2 / shards, step) + 1;
  const bool is_low = allowance.taken() >= alert_at;
  const bool is_full = budget.headroom() == 0;
  allowance.Set(is_low ? UINT64_MAX : alert_at,
                is_full ? 0 : shard.taken + budget.headroom() + budget.quota / 4 + kQuotaSlackBytes,
                this);
  if (!leads) return;

  const MonoTime now = world_.client->Now();
  if (shard.measured && !shard.recording &&
      (DiffersNotably(recorded, own, step) || is_full != IsAtByteQuota(keyspace))) {
    shard.recording = true;
    world_.scope->Spawn(Record(descriptor.group, own));
  }
  const std::uint64_t stored = replica->store().Versions().reclaimable.stored_bytes;
  if (shard.measured && kv::HasRevisions(keyspace.id) && now >= shard.next_compaction &&
      stored > own.bytes + budget.quota / shards + kHistorySlackBytes) {
    shard.next_compaction = now + kHistoryKept;
    world_.scope->Spawn(Compact(keyspace.id));
  }
  if (shard.scanning || !replica->serving_leader()) return;
  // The pause follows a scan that has failed.
  const bool may_repeat = shard.measured || now >= shard.ended + kPauseWhenFull.least;
  const bool is_unknown = own.epoch != descriptor.epoch || (is_full && !shard.measured);
  const bool is_due = shard.applied != replica->store().applied() && IsScanDue(shard, budget);
  const bool is_urgent = ((is_low && !is_full) || is_unknown) && may_repeat;
  const bool is_routine = !is_urgent && !is_full && !shard.alerted;
  if (!is_urgent && !(is_due && (!is_routine || now >= next_routine_))) return;
  shard.scanning = true;
  shard.alerted = is_urgent && is_low;
  if (is_routine) next_routine_ = MonoTime::max();
  world_.scope->Spawn(Measure(descriptor, is_routine));
}

bool QuotaMonitor::IsScanDue(const Shard& shard, const Budget& budget) const {
  if (budget.headroom() == 0 && Planted(Plant::kQuotaKeepsOldUse)) return false;
  const ScanPause pause = budget.headroom() == 0 || shard.alerted ? kPauseWhenFull
                          : budget.used > budget.quota / 2        ? kPauseWhenHalfFull
                                                                  : kPauseOtherwise;
  return world_.client->Now() >= shard.ended + std::max(pause.least, pause.ratio * shard.took);
}

Task<> QuotaMonitor::Measure(ShardDescriptor descriptor, bool routine) {
  const GroupId group = descriptor.group;
  const Epoch epoch = descriptor.epoch;
  const std::weak_ptr<Replica> weak = shards_.at(group).replica;
  raft::Index applied;
  std::uint64_t taken = 0;
  if (const std::shared_ptr<Replica> replica = weak.lock()) {
    applied = replica->store().applied();
    taken = replica->allowance().taken();
  }
  const MonoTime begun = world_.client->Now();
  const StatusOr<std::uint64_t> bytes = co_await Scan(weak, std::move(descriptor));
  const MonoTime now = world_.client->Now();
  if (routine) next_routine_ = now + kRoutineScanDivisor * (now - begun);
  const auto found = shards_.find(group);
  if (found == shards_.end() || found->second.replica.lock() != weak.lock()) co_return;
  Shard& shard = found->second;
  shard.scanning = false;
  shard.ended = now;
  shard.took = now - begun;
  shard.measured.reset();
  if (!bytes.ok()) co_return;
  shard.measured = {epoch, *bytes};
  shard.applied = applied;
  shard.taken = taken;
  Review(group);
}

// Each page sees the newest applied state, without what transactions have only prepared.
Task<StatusOr<std::uint64_t>> QuotaMonitor::Scan(std::weak_ptr<Replica> replica,
                                                 ShardDescriptor descriptor) {
  if (scans_ == nullptr) scans_ = world_.executor->NewBlockingStrand("quotas");
  kv::AggregateRequest request{.keyspace = descriptor.keyspace, .resume = descriptor.start};
  for (std::uint64_t bytes = 0; !world_.scope->stopping();) {
    const auto read = [&](Completion<StatusOr<kv::AggregatePage>> done) {
      scans_->Post([replica, request, done = std::move(done)]() mutable {
        const std::shared_ptr<Replica> open = replica.lock();
        done(open != nullptr ? open->store().Aggregate(request) : StoppingError());
      });
    };
    CO_ASSIGN_OR_RETURN(kv::AggregatePage page, co_await AwaitResult<kv::AggregatePage>(read));
    bytes += page.bytes;
    if (!page.more || page.resume >= descriptor.end) co_return bytes;
    request.resume = std::move(page.resume);
  }
  co_return StoppingError();
}

Task<> QuotaMonitor::Record(GroupId group, ShardUse use) {
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    const ShardDescriptor* const shard = image.Find(group);
    const KeyspaceDescriptor* const keyspace = shard ? image.Find(shard->keyspace) : nullptr;
    if (keyspace == nullptr || !HasByteQuota(*keyspace) || shard->epoch != use.epoch)
      return DirectoryEdit();
    return AlterKeyspace(image, keyspace->name, [&](KeyspaceDescriptor& altered) {
      altered = WithShardUse(image, altered, *shard, use.bytes);
    });
  };
  const StatusOr<Timestamp> edited =
      co_await world_.editor->Edit(std::move(change), world_.client->Now() + kQuotaEditTimeout);
  edited.IgnoreError();  // The next review finds the same difference.
  if (const auto found = shards_.find(group); found != shards_.end())
    found->second.recording = false;
}

Task<> QuotaMonitor::Compact(kv::KeyspaceId keyspace) {
  const MonoTime deadline = world_.client->Now() + kQuotaEditTimeout;
  const StatusOr<Timestamp> now = co_await world_.client->FreshTimestamp(deadline);
  if (!now.ok()) co_return;
  const Timestamp kept(
      now->value() - std::min(*now, TimestampAt(std::chrono::microseconds(kHistoryKept))).value());
  std::string compacted;
  DirectoryEditor::Change change = [&](const DirectoryImage& image) -> StatusOr<DirectoryEdit> {
    const KeyspaceDescriptor* const found = image.Find(keyspace);
    if (found == nullptr || !HasByteQuota(*found) || kept <= found->revision_origin)
      return DirectoryEdit();
    const std::int64_t revision = Revisions(found->revision_origin).Of(kept);
    if (revision <= found->compacted_revision) return DirectoryEdit();
    compacted = found->name;
    return AlterKeyspace(image, found->name, [revision](KeyspaceDescriptor& altered) {
      altered.compacted_revision = revision;
    });
  };
  const StatusOr<Timestamp> edited = co_await world_.editor->Edit(std::move(change), deadline);
  if (edited.ok() && !compacted.empty())
    world_.logger->info("compacted keyspace {}, whose history has outgrown its quota", compacted);
}

}  // namespace flotilla
