// LeaseStore: the reads and writes of the leases' rows. Each step is one atomic write, so any node
// may take it, and several may try at once. shard/api/leases.h describes the public calls.
//
// Lease strand.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "kv/format/command.h"
#include "node/lease/lease_values.h"
#include "node/lease/monitor_calls.h"
#include "shard/api/leases.h"
#include "shard/api/transactions.h"
#include "shard/directory/calls.h"
#include "shard/local/local_client.h"
#include "shard/txn/attachments.h"
#include "shard/txn/lease_spans.h"
#include "shard/txn/one_shot_runner.h"
#include "shard/wire/lease_rows.h"

namespace flotilla {

class LeaseStore {
 public:
  // The pointers outlive all tasks.
  struct World {
    const LocalClient* client = nullptr;
    MonitorCalls* monitors = nullptr;
    OneShotRunner::World transactions = {};
    // See Node::ChangeDirectory().
    std::function<void(DirectoryCall, MonoTime, UniqueFunction<void(DirectoryAnswer)>)> change;
    std::uint64_t seed = 0;
  };
  explicit LeaseStore(World world) : world_(std::move(world)), random_(world_.seed) {}

  Task<StatusOr<LeaseInfo>> Grant(LeaseInfo lease, MonoTime deadline);
  Task<StatusOr<std::vector<Duration>>> KeepAlive(std::vector<LeaseId> ids, LeaseCaller caller);
  Task<Status> Revoke(LeaseId id, LeaseCaller caller);
  Task<StatusOr<LeaseInfo>> Inspect(LeaseId id, bool with_keys, LeaseCaller caller);
  Task<StatusOr<LeasePage>> List(LeaseId after, std::uint32_t limit, LeaseCaller caller);

  enum class Phase : std::uint8_t { kLive, kEnding, kGone };
  Task<StatusOr<Phase>> PhaseOf(LeaseId id, MonoTime deadline);

  // LEASE_NOT_FOUND for a lease without a state row, once that may be reported.
  Task<Status> ReportEnded(LeaseId id, MonoTime deadline) const;

  // Ends the lease, but leaves its keys to DeleteKeys(). CONDITION_FAILED unless its state or
  // renewal row, `row`, still has this version. `account` is that of the lease with that row.
  Task<Status> MarkEnding(LeaseId id, std::uint64_t account, LeaseRow row, Timestamp version,
                          MonoTime deadline);
  // CONDITION_FAILED unless the renewal row still has the version `renewal`.
  Task<Status> RecordRemaining(LeaseId id, Timestamp renewal, Duration remaining,
                               MonoTime deadline);
  // Seals the spans of a lease that is ending, and deletes its keys and remaining rows. That is one
  // transaction, unless the keys are very many: each step then moves the deadline.
  Task<Status> DeleteKeys(LeaseId id, MonoTime deadline);

  // Reads rows of @leases. They are absent if there is no such keyspace.
  Task<StatusOr<std::vector<kv::GetResult>>> Get(std::vector<std::string> keys, Timestamp as_of,
                                                 MonoTime deadline) const;
  // Repeats the write while its outcome is unknown, so it must be safe to apply twice.
  Task<GatewayAnswer> WriteUntilKnown(WriteCall write, MonoTime deadline) const;

 private:
  struct Renewing {
    LeaseId id;
    Duration ttl;
    kv::GetResult row;
  };

  // KEYSPACE_NOT_FOUND if no lease was ever granted.
  Task<StatusOr<kv::KeyspaceId>> FindKeyspace(MonoTime deadline) const;
  Task<StatusOr<kv::KeyspaceId>> FindOrCreateKeyspace(MonoTime deadline) const;
  Task<StatusOr<LeaseInfo>> WriteGrant(kv::KeyspaceId keyspace, LeaseInfo lease, MonoTime deadline);
  // List() for a tenant, which reads only its own leases.
  Task<StatusOr<LeasePage>> ListSpace(kv::KeyspaceId keyspace, LeaseId after, std::uint32_t limit,
                                      LeaseCaller caller) const;
  // Renews in memory the leases whose rows allow that, and returns the writes for the others.
  Task<std::map<LeaseId, WriteCall>> RenewInMemory(std::vector<Renewing> leases) const;
  // Sets `remaining` of each lease, from the renewal row at the same index and from its monitors.
  Task<Status> EstimateRemaining(std::span<LeaseInfo> leases, std::vector<kv::GetResult> rows,
                                 MonoTime deadline) const;
  // At most `limit` attachments, stale ones included. `spans` must be loaded.
  Task<StatusOr<std::vector<Attachment>>> ReadAttachments(kv::KeyspaceId keyspace, LeaseId id,
                                                          const LeaseSpans* spans,
                                                          std::size_t limit,
                                                          MonoTime deadline) const;
  // One step for a lease with very many keys. `ended` is the version of its ending row, and
  // `patience` the time for each request.
  Task<Status> DeleteSome(kv::KeyspaceId keyspace, LeaseId id, Timestamp ended,
                          const LeaseSpans* spans, std::vector<Attachment> attachments,
                          Duration patience);

  const World world_;
  Random random_;
  // The grants in flight that count against a quota, by account.
  std::map<std::uint64_t, std::uint64_t> granting_;
};

// The error for a call that has failed after an earlier step may have taken effect. It is
// OUTCOME_UNKNOWN in place of one that would promise that nothing has happened.
Status ErrorAfterEffect(const Status& error);

}  // namespace flotilla
