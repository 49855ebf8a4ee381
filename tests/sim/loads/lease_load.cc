#include "tests/sim/loads/lease_load.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "shard/wire/lease_rows.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kLeaseProcess = 930;
constexpr int kLeaseClients = 2;
constexpr int kKeysPerLease = 4;
// One in four commits that attach so many keys sweeps.
constexpr std::size_t kCrowdKeys = 32;
constexpr Duration kLastingTtl = std::chrono::hours(1);
constexpr Duration kLeaseRetryPause = std::chrono::milliseconds(250);
// About as long as a commit takes without faults.
constexpr Duration kLeaseRaceWithin = std::chrono::milliseconds(15);

}  // namespace

LeaseLoad::LeaseLoad(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : caller_(loop, cluster, kLeaseProcess, seed) {}

void LeaseLoad::Start(Options options) {
  options_ = std::move(options);
  for (const kv::KeyspaceId keyspace : options_.keyspaces) caller_.Require(keyspace);
  if (options_.async_keyspace) caller_.Require(options_.async_keyspace);
  for (clients_ = 0; clients_ < kLeaseClients; ++clients_) caller_.Spawn(RunClient());
}

Task<> LeaseLoad::RunClient() {
  Random& random = caller_.random();
  while (!ended_ || (!granted_since_end_ && caller_.upgraded())) {
    co_await SleepFor(caller_.UpTo(2 * kLeaseRetryPause));
    Round round{.lease = CheckedLease(&caller_, options_.drift_ppm_max)};
    const bool granted =
        co_await round.lease.Grant(std::chrono::milliseconds(random.Between(1'000, 3'000)));
    if (!granted) continue;
    granted_since_end_ = ended_;
    if (!lasting_) {
      CheckedLease lasting(&caller_, options_.drift_ppm_max);
      const bool lasts = co_await lasting.Grant(kLastingTtl);
      if (lasts && !lasting_) lasting_.emplace(std::move(lasting));
    }
    // The sections lie before, between and after the keys at which shards are split.
    for (int key = 0; key < kKeysPerLease; ++key) {
      round.keys.push_back({.keyspace = caller_.OneOf(options_.keyspaces),
                            .name = NewKeyName(fmt::format("{}/leased", "alz"[key % 3]))});
    }
    while (options_.crowded && round.crowd.size() < kCrowdKeys) {
      round.crowd.push_back(NewKeyName("z/crowd"));
    }
    co_await Use(&round);
    const bool revokes = random.Chance(0.5);
    Task<> ending = revokes ? Revoke(&round) : LetExpire(&round);
    co_await std::move(ending);
    co_await CheckDeletion(&round);
    ++(revokes ? revoked_ : expired_);
  }
  if (--clients_ == 0 && caller_.upgraded()) co_await AwaitNoShortLeases();
}

std::string LeaseLoad::NewKeyName(std::string_view prefix) {
  for (;;) {
    std::string name = fmt::format("{}{}", prefix, next_number_++);
    if (!options_.crowded || AttachmentBucketOf(name) == 0) return name;
  }
}

Task<> LeaseLoad::Use(Round* round) {
  Random& random = caller_.random();
  CheckedLease& lease = round->lease;
  co_await Write(round, /*attach=*/true);
  for (std::uint64_t steps = random.Below(8); steps > 0 && !ended_ && !lease.ended(); --steps) {
    co_await SleepFor(caller_.UpTo(lease.ttl() / 3));
    if (caller_.now() > lease.renewed_at() + lease.ttl() / 4) co_await lease.Renew();
    const std::uint64_t dice = random.Below(20);
    if (dice < 12) {
      co_await Write(round, /*attach=*/dice < 7);
    } else if (dice < 15) {
      co_await CheckKeys(round);
    } else if (dice < 18) {
      co_await CheckListedKeys(round);
    } else if (options_.async_keyspace) {
      co_await CheckAsyncRefusal(lease.id());
    }
  }
}

Task<> LeaseLoad::Revoke(Round* round) {
  StartRacingWrites(round, kLeaseRaceWithin);
  co_await SleepFor(caller_.UpTo(kLeaseRaceWithin));
  for (;; co_await SleepFor(kLeaseRetryPause)) {
    const bool revoked = co_await round->lease.Revoke();
    round->deleted |= revoked;
    if (round->lease.ended()) break;
  }
}

Task<> LeaseLoad::LetExpire(Round* round) {
  CheckedLease& lease = round->lease;
  for (bool renewed = true; renewed;) {
    // The lease and its keys must last to the very end of the TTL.
    const Duration margin = 2 * kLeaseRaceWithin + caller_.UpTo(4 * kLeaseRaceWithin);
    co_await SleepFor(lease.safe_until() - margin - caller_.now());
    co_await CheckKeys(round);
    co_await lease.Probe();
    // A renewal that races with the expiry either fails or holds.
    co_await SleepFor(lease.renewed_at() + lease.ttl() + caller_.UpTo(lease.ttl() / 12) -
                      caller_.now());
    if (ended_ || caller_.random().Chance(0.25)) break;
    renewed = co_await lease.Renew();
  }
  StartRacingWrites(round, 4 * kLeaseRaceWithin);
  while (!lease.ended()) {
    co_await SleepFor(kLeaseRetryPause);
    co_await lease.Probe();
  }
}

void LeaseLoad::StartRacingWrites(Round* round, Duration within) {
  for (std::uint64_t writes = caller_.random().Below(3); writes > 0; --writes) {
    ++round->racing;
    caller_.Spawn(RunRacingWrite(round, caller_.UpTo(within)));
  }
}

Task<> LeaseLoad::RunRacingWrite(Round* round, Duration delay) {
  co_await SleepFor(delay);
  co_await Write(round, /*attach=*/caller_.random().Chance(0.7));
  --round->racing;
}

Task<> LeaseLoad::Write(Round* round, bool attach) {
  Random& random = caller_.random();
  const bool transaction = random.Chance(0.5);
  CheckedLease* lease = &round->lease;
  if (!attach) lease = lasting_ && random.Chance(0.3) ? &*lasting_ : nullptr;
  std::vector<Key*> keys;
  std::vector<TxnMutation> mutations;
  for (Key& key : round->keys) {
    if (key.uncertain || !random.Chance(attach ? 0.6 : 0.35)) continue;
    if (!transaction && !keys.empty() && key.keyspace != keys.front()->keyspace) continue;
    key.uncertain = Put{.value = fmt::format("l{}", next_number_++), .attaches = attach};
    keys.push_back(&key);
    mutations.push_back({.keyspace = key.keyspace,
                         .key = key.name,
                         .value = key.uncertain->value,
                         .lease = lease != nullptr ? lease->id() : LeaseId()});
  }
  if (keys.empty()) co_return;
  // The first write has no earlier rows to sweep.
  if (transaction && attach && std::ranges::any_of(round->keys, [](const Key& key) {
        return key.acknowledged.has_value();
      })) {
    for (const std::string& name : round->crowd) {
      mutations.push_back(
          {.keyspace = round->keys[0].keyspace, .key = name, .value = "c", .lease = lease->id()});
    }
  }
  const MonoTime sent = caller_.now();
  StatusOr<Timestamp> written;
  if (transaction) {
    StatusOr<NodeCaller::OpenTransaction> open =
        co_await caller_.Begin(std::move(mutations), std::nullopt);
    co_await SleepFor(caller_.UpTo(kLeaseRaceWithin));
    written = co_await caller_.Commit(std::move(open));
  } else {
    written = co_await caller_.Write(std::move(mutations), std::nullopt);
  }
  caller_.CheckStatus("a write of a leased key", written.status());
  if (lease != nullptr && written.ok()) lease->NoteAlive(sent, "attachment");
  if (lease != nullptr && ReasonOf(written.status()) == Reason::kLeaseNotFound) {
    lease->NoteEnded("a write did not find it");
  }
  for (Key* key : keys) {
    if (written.ok()) key->acknowledged = key->uncertain;
    if (!MayTakeEffect(written.status())) key->uncertain.reset();
  }
}

Task<bool> LeaseLoad::CheckKeys(Round* round) {
  bool none_attached = true;
  for (const Key& key : round->keys) {
    if (!key.acknowledged && !key.uncertain && !round->lease.ended()) continue;
    const StatusOr<kv::GetResult> read = co_await caller_.Get(key.keyspace, key.name);
    if (!read.ok()) co_return false;
    none_attached &= !CheckKey(*round, key, *read);
  }
  co_return none_attached;
}

bool LeaseLoad::CheckKey(Round& round, const Key& key, const kv::GetResult& read) {
  const auto fail = [&](std::string_view what) {
    caller_.Fail(fmt::format("'{}' in keyspace {}, a key of lease {:x}, {}", key.name,
                             key.keyspace.value(), round.lease.id().value(), what));
  };
  if (!read.found) {
    if (!key.acknowledged) return false;
    if (!key.acknowledged->attaches && !(key.uncertain && key.uncertain->attaches)) {
      fail("was detached, but is deleted");
    }
    round.lease.NoteEnded(fmt::format("its key '{}' was missing", key.name));
    round.deleted = true;
    return false;
  }
  for (const std::optional<Put>& put : {key.acknowledged, key.uncertain}) {
    if (!put || put->value != read.value) continue;
    if (put->attaches && round.deleted) fail("has survived it");
    return put->attaches;
  }
  fail(fmt::format("has the value '{}', which was refused or overwritten", read.value));
  return false;
}

Task<> LeaseLoad::CheckListedKeys(Round* round) {
  const StatusOr<LeaseInfo> info = co_await round->lease.Inspect(/*with_keys=*/true);
  if (!info.ok()) co_return;
  for (const Key& key : round->keys) {
    if (key.uncertain) continue;
    const bool attached = key.acknowledged && key.acknowledged->attaches;
    const bool listed = std::ranges::any_of(info->keys, [&](const LeasedKey& one) {
      return one.keyspace == key.keyspace && one.key == key.name;
    });
    // The lease may have expired while its keys were read.
    if (attached && !listed) {
      round->lease.NoteEnded(fmt::format("Inspect did not list its key '{}'", key.name));
    }
    if (listed && !attached) {
      caller_.Fail(fmt::format("Inspect lists '{}', which is not attached to lease {:x}", key.name,
                               round->lease.id().value()));
    }
  }
}

// Nothing but the end of the lease has deleted any of the keys so far.
Task<> LeaseLoad::CheckDeletion(Round* round) {
  while (round->racing > 0) co_await SleepFor(kLeaseRaceWithin);
  for (;; co_await SleepFor(kLeaseRetryPause)) {
    const bool gone = co_await CheckKeys(round);
    if (gone) break;
  }
  Timestamp deleted_at;
  for (const Key& key : round->keys) {
    if (!key.acknowledged && !key.uncertain) continue;
    kv::HistoryRequest request{.keyspace = key.keyspace, .key = key.name};
    const StatusOr<kv::HistoryPage> history = co_await caller_.ReadHistory(std::move(request));
    if (!history.ok()) continue;
    for (const kv::HistoryVersion& version : history->versions) {
      if (version.kind == kv::VersionKind::kPut) continue;
      if (deleted_at && version.timestamp != deleted_at) {
        caller_.Fail(fmt::format("keys of lease {:x} were deleted at {} and at {}",
                                 round->lease.id().value(), deleted_at.value(),
                                 version.timestamp.value()));
      }
      deleted_at = version.timestamp;
    }
  }
}

Task<> LeaseLoad::CheckAsyncRefusal(LeaseId lease) {
  std::vector<TxnMutation> put{
      {.keyspace = options_.async_keyspace, .key = "a/leased", .value = "l", .lease = lease}};
  const StatusOr<Timestamp> written = co_await caller_.Write(std::move(put), std::nullopt);
  if (written.ok()) caller_.Fail("a key in an asynchronous keyspace was attached to a lease");
  using Result = StatusOr<AcquireResult>;
  const NodeCaller::Target target = co_await caller_.AnyNode();
  const Result acquired = co_await caller_.Call<Result>(
      target, [&](Node& node, MonoTime, NodeCaller::Reply<Result> reply) {
        node.named_locks().Acquire({.lock = {.keyspace = options_.async_keyspace, .name = "a/lock"},
                                    .lease = lease,
                                    .wait = Duration(0)},
                                   std::move(reply));
      });
  if (acquired.ok()) caller_.Fail("a lock in an asynchronous keyspace was not refused");
}

// This covers the leases whose grant had an unknown outcome, which nobody renews.
Task<> LeaseLoad::AwaitNoShortLeases() {
  using Result = StatusOr<LeasePage>;
  for (;; co_await SleepFor(kLeaseRetryPause)) {
    const NodeCaller::Target target = co_await caller_.AnyNode();
    const Result page = co_await caller_.Call<Result>(target, [](Node& node, MonoTime deadline,
                                                                 NodeCaller::Reply<Result> reply) {
      node.leases().List(LeaseId(), kLeasesPerCallMax, {.deadline = deadline}, std::move(reply));
    });
    caller_.CheckStatus("List", page.status());
    if (!page.ok()) continue;
    if (std::ranges::count(page->leases, kLastingTtl, &LeaseInfo::ttl) ==
        std::ssize(page->leases)) {
      break;
    }
  }
  if (lasting_) co_await lasting_->Probe();
}

}  // namespace flotilla::sim
