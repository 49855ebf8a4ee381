// Leases and NamedLocks: what service adapters see of them. node/lease/README.md explains how they
// work, and proto/flotilla/v1/lease.proto what each call promises.
//
// All methods may be called from any thread. Callbacks run once, on any thread, and must not block.
// Besides the errors named here, each call may fail as a read or a write does, and with
// VERSION_MISMATCH.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "base/function.h"
#include "base/status.h"
#include "shard/api/lease_space.h"
#include "shard/api/write_guards.h"

namespace flotilla {

// The keyspace of the leases' rows. The first grant creates it. Users cannot read or write it.
inline constexpr std::string_view kLeaseKeyspaceName = "@leases";

inline constexpr Duration kLeaseTtlMin = std::chrono::seconds(1);
inline constexpr Duration kLeaseTtlMax = std::chrono::days(100 * 365);
inline constexpr std::size_t kLeasedKeyBytesMax = 1024;
inline constexpr std::size_t kLeasesPerWriteMax = 100;
// Of one call of KeepAlive() or List().
inline constexpr std::size_t kLeasesPerCallMax = 10'000;
inline constexpr std::size_t kLockNameBytesMax = 1000;
inline constexpr std::size_t kLockValueBytesMax = 4096;

struct LeasedKey {
  kv::KeyspaceId keyspace;
  std::string key;
};

struct LeaseInfo {
  LeaseId id = {};
  Duration ttl{0};
  // An estimate.
  Duration remaining{0};
  std::string owner = {};
  // That of its tenant, if it has one.
  LeaseSpace space = {};
  // Leases of one account can be counted and listed without the others. Zero is none. See
  // LeaseFor().
  std::uint64_t account = 0;
  // Only for Grant(): the most leases that the account may have, or zero.
  std::uint32_t quota = 0;
  // Only from Inspect(), on request.
  std::vector<LeasedKey> keys = {};
};

struct LeasePage {
  std::vector<LeaseInfo> leases = {};
  // Zero on the last page.
  LeaseId next_after = {};
};

struct LeaseCaller {
  MonoTime deadline;
  // If present, the leases of other owners do not exist for this call. A lease
  // without an owner exists for all.
  std::optional<std::string> owner = {};
  // If present, neither do the leases of other spaces.
  std::optional<LeaseSpace> space = {};
  // If set, Revoke() first passes it each attached key, and fails with its error.
  std::function<Status(std::string_view keyspace, std::string_view key)> may_delete = nullptr;
};

struct LeaseStats {
  // The leases that this node times. Only voters of the directory time any.
  std::uint64_t timed = 0;
  // Counters of this node.
  std::uint64_t renewed = 0;
  std::uint64_t expired = 0;
};

class Leases {
 public:
  template <class T>
  using Done = UniqueFunction<void(StatusOr<T>)>;

  virtual ~Leases() = default;

  // Chooses an id if that of `lease` is zero. BAD_REQUEST if the TTL is out of bounds,
  // CONDITION_FAILED if the id is in use, and LIMIT_EXCEEDED at the quota.
  virtual void Grant(LeaseInfo lease, MonoTime deadline, Done<LeaseInfo> done) = 0;
  // The TTL of each lease, or zero if it has ended. After OUTCOME_UNKNOWN, any of them may be
  // renewed.
  virtual void KeepAlive(std::vector<LeaseId> ids, LeaseCaller caller,
                         Done<std::vector<Duration>> done) = 0;
  // LEASE_NOT_FOUND.
  virtual void Revoke(LeaseId id, LeaseCaller caller, UniqueFunction<void(Status)> done) = 0;
  // LEASE_NOT_FOUND.
  virtual void Inspect(LeaseId id, bool with_keys, LeaseCaller caller, Done<LeaseInfo> done) = 0;
  // Examines at most `limit` leases.
  virtual void List(LeaseId after, std::uint32_t limit, LeaseCaller caller,
                    Done<LeasePage> done) = 0;
  virtual LeaseStats stats() const = 0;
};

struct LockName {
  kv::KeyspaceId keyspace = kv::kDefaultKeyspace;
  std::string name = {};
};

struct LockContender {
  LeaseId lease = {};
  Timestamp token = {};
  std::string value = {};
};

struct AcquireRequest {
  LockName lock = {};
  LeaseId lease = {};
  std::string value = {};
  // After this long the contender leaves the queue.
  Duration wait = Duration::max();
  // If it is not empty, the caller has put this key under NAME/ itself, as etcd's clients do. Every
  // key there then counts as a contender, and the result has no holder's value.
  std::string queued_key = {};
};

struct AcquireResult {
  // Present if the lock was acquired.
  std::optional<Fence> fence = {};
  LockContender holder = {};
  // A timestamp at which that was the holder.
  Timestamp as_of = {};
};

struct LockQueue {
  // The holder and the first waiters, in order.
  std::vector<LockContender> contenders = {};
  std::uint64_t count = 0;
  Timestamp as_of = {};
};

class NamedLocks {
 public:
  virtual ~NamedLocks() = default;

  // Ends the wait with CANCELLED. The contender keeps its place. It must not outlive the node.
  using Interrupt = std::function<void()>;
  // LEASE_NOT_FOUND, LOCK_LOST, BAD_REQUEST. After OUTCOME_UNKNOWN or CANCELLED, the contender may
  // be queued.
  virtual Interrupt Acquire(AcquireRequest request, Leases::Done<AcquireResult> done) = 0;
  // Whether a contender was removed. A token of zero matches any.
  virtual void Release(LockName lock, LeaseId lease, Timestamp token, MonoTime deadline,
                       Leases::Done<bool> done) = 0;
  // As of a timestamp, or of now if that is zero.
  virtual void Describe(LockName lock, Timestamp as_of, MonoTime deadline,
                        Leases::Done<LockQueue> done) = 0;
};

}  // namespace flotilla
