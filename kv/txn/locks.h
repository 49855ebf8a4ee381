// Locks: what one group holds of transactions, in memory: the rows of the `locks` column family but
// for the intents' values.
//
// Purpose: every read and write asks here whether somebody's intent or shared lock is in its way;
// most of the time there is none at all, which one load of an atomic tells.
//
// What a command adds is there at once, so that the commands behind it meet it; what it takes away
// goes for readers only when the batch is in the database: whoever finds no lock finds the version
// that it has become. A batch that did not get there is undone by loading all anew.
//
// Threads: one writer, the apply strand; any readers.
#pragma once

#include <absl/container/btree_map.h>
#include <absl/container/btree_set.h>
#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <atomic>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <shared_mutex>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/status.h"
#include "kv/format/txn_rows.h"
#include "kv/txn/obstacle.h"
#include "kv/txn/range_intents.h"
#include "kv/types/txn_types.h"

namespace flotilla::kv {

class UserRange;
struct CommandView;

class Locks {
 public:
  // ---- any thread ------------------------------------------------------------------------------

  bool empty() const { return count_.load() == 0; }
  // Of keys, ranges, range intents and receipts.
  std::uint64_t count() const { return count_.load(); }
  // Something of a transaction is here, or may be where it is this group's record that counts.
  bool in_use() const;
  // An intent of somebody else's that may be committed at `as_of` or before; zero: at any time.
  std::optional<Obstacle> IntentOn(std::string_view key, Timestamp as_of, TxnId self = {}) const;
  std::optional<Obstacle> IntentIn(std::string_view start, std::string_view end,
                                   Timestamp as_of) const;
  // The first range intent, if there is one, and then those on keys, in order.
  std::vector<Obstacle> IntentsIn(std::string_view start, std::string_view end,
                                  Timestamp as_of) const;
  // Also of one that was committed in one phase.
  std::optional<TxnRecord> Record(std::string_view anchor, TxnId txn) const;
  // A receipt blocks nothing, and does not count.
  bool Holds(TxnId txn) const;
  // The commit's timestamp if the transaction has a receipt here (TxnRelease), or zero.
  Timestamp ReleasedAt(TxnId txn) const;
  // Nobody's lock forbids a write of the key.
  bool IsFree(std::string_view key) const;
  // Any lock on what the command may write, or an intent on what it may compare or read.
  std::optional<Obstacle> ObstacleTo(const CommandView& command) const;
  // Of locks that were ever added: between two equal looks none was.
  std::uint64_t added() const { return added_.load(); }
  // Every transaction that may be committed up to this timestamp is no transaction with intents
  // here. UINT64_MAX: there are none.
  Timestamp CompleteUpTo() const;
  // The oldest transactions that hold locks here, each with one of its locks. Those that have only
  // receipts follow, as if these were shared locks.
  std::vector<Obstacle> Holders(std::size_t count) const;
  // Records of transactions whose time was up before this, and of which something may be left.
  struct Unresolved {
    std::string anchor;
    TxnId txn;
  };
  std::vector<Unresolved> UnresolvedBefore(std::uint64_t ms, std::size_t count) const;

  // ---- apply strand ----------------------------------------------------------------------------

  // Any lock of somebody else's that forbids a write of the key: an intent, a shared one, a range.
  std::optional<Obstacle> AgainstWrite(std::string_view key, TxnId self) const;
  std::optional<Obstacle> AgainstWriteIn(std::string_view start, std::string_view end,
                                         TxnId self) const;
  // An intent of somebody else's on what is read, which must not change.
  std::optional<Obstacle> AgainstRead(std::string_view key, TxnId self) const;
  // `only`: of those that are inside; null: of all.
  std::optional<Obstacle> AgainstReadIn(std::string_view start, std::string_view end, TxnId self,
                                        const UserRange* only = nullptr) const;
  bool HasIntent(std::string_view key, TxnId txn) const;
  bool HasRangeIntent(std::string_view start, TxnId txn) const {
    return range_intents_.Find(start, txn) != nullptr;
  }
  // The transaction's own lock or receipt that begins with this key.
  std::optional<LockHolder> PartAt(std::string_view first, TxnId txn, std::uint32_t part) const;
  std::optional<std::uint64_t> FenceAt(std::string_view key, TxnId txn) const;
  // Whether the lease is known to have ended at `since` or later.
  bool IsSealed(std::uint64_t lease, Timestamp since) const;
  // As Record(), of those that have a row of their own; null: none. Good until it is set or
  // removed.
  const TxnRecord* OwnRecord(std::string_view anchor, TxnId txn) const;

  void AddLock(std::string_view key, LockKind kind, LockHolder holder);
  void AddRange(std::string_view start, std::string_view end, const LockHolder& holder);
  void SetRangeIntent(RangeIntent intent);
  void AddReceipt(std::string_view first, const LockHolder& holder);
  // Removes its receipts in [first, last], and returns their keys.
  std::vector<std::string> TakeReceipts(TxnId txn, std::string_view first, std::string_view last);
  void SetRecord(std::string_view anchor, TxnId txn, TxnRecord record);
  // One of those of the log entry whose first timestamp is `entry`.
  void AddCommit(Timestamp entry, std::uint64_t valid_until_ms, TxnId txn, Timestamp at);
  // There are no more. What the entry has committed; null: nothing.
  const TxnCommits* EndCommits(Timestamp entry);
  void SetFence(std::string_view key, TxnId txn, std::uint64_t valid_until_ms);
  // `key` and `ended` are as in the key of the seal's row.
  void SetSeal(std::string_view key, TxnId ended, std::uint64_t valid_until_ms);
  void RemoveSeal(std::string_view key, TxnId ended);
  // They go with Publish().
  void RemoveLock(std::string_view key, TxnId txn);
  void RemoveRange(std::string_view start, TxnId txn);
  void RemoveRangeIntent(std::string_view start, TxnId txn);
  void RemoveRecord(std::string_view anchor, TxnId txn);
  void RemoveFence(std::string_view key, TxnId txn);
  void RemoveCommits(Timestamp entry);
  // Records, commits, fences and seals that nobody needs after this time, as their rows' keys have
  // them.
  struct Needless {
    LockTag tag;
    std::string key;
    TxnId txn;  // kCommits: the entry
  };
  std::vector<Needless> NeedlessAt(std::uint64_t now_ms, std::size_t count) const;

  // Its locks on keys in [first, last], and its ranges that begin there, up to so many.
  struct Own {
    absl::InlinedVector<std::pair<std::string_view, LockKind>, 4> keys;  // good until Publish()
    std::vector<std::string> ranges;
    // They do not count.
    std::vector<RangeIntent> range_intents;
  };
  // With `part`, it leaves out those of other parts.
  Own Of(TxnId txn, std::string_view first, std::string_view last, std::size_t count,
         std::optional<std::uint32_t> part = {}) const;

  // The batch is in the database. Transactions that hold nothing here any more.
  std::vector<TxnId> Publish();
  // What was there is forgotten; readers find the one or the other.
  void Become(Locks&& other);

 private:
  struct Held {
    LockKind kind = LockKind::kShared;
    LockHolder holder;
    bool leaving = false;
  };
  struct Range {
    std::string end;
    LockHolder holder;
    bool leaving = false;
  };
  using Keys = std::map<std::string, absl::InlinedVector<Held, 1>, std::less<>>;
  using Place = std::pair<std::string, TxnId>;
  using Expiry = std::tuple<std::uint64_t, LockTag, Place>;
  struct Txn {
    Timestamp first_intent{UINT64_MAX};
    absl::btree_set<std::string_view> keys;  // those of keys_
    absl::btree_set<std::string, std::less<>> ranges;
    std::size_t range_intents = 0;
  };
  struct Recorded {
    std::string anchor;
    TxnRecord record;
  };
  using Records = std::unordered_multimap<TxnId, Recorded>;
  struct Commit {
    Timestamp at;
    Timestamp entry;
  };
  static Obstacle ObstacleOf(std::string_view key, const Held& held);
  std::span<const Held> HeldAt(std::string_view key) const;
  static Records::iterator Find(Records& records, std::string_view anchor, TxnId txn);
  static Records::const_iterator Find(const Records& records, std::string_view anchor, TxnId txn);
  void DropRecord(std::string_view anchor, TxnId txn);

  mutable std::shared_mutex mutex_;
  // In order for ranges, and by hash for single keys, which a commit asks for again and again.
  Keys keys_;
  absl::flat_hash_map<std::string_view, Keys::iterator> by_hash_;
  std::map<Place, Range> ranges_;  // by start
  RangeIntents range_intents_;
  std::map<TxnId, Txn> txns_;
  std::map<std::pair<TxnId, std::string>, LockHolder> receipts_;
  Records open_;   // records of transactions of which something may be left elsewhere
  Records ended_;  // others, in `expiring_`
  // Many; they come, are asked for and go nearly in this order, which keeps to a few cache lines.
  absl::btree_map<TxnId, Commit> commits_;
  std::map<Timestamp, TxnCommits> entries_;  // what each has committed
  std::map<Place, std::uint64_t> fences_;
  std::map<Place, std::uint64_t> seals_;
  std::set<Expiry> expiring_;
  std::vector<Place> keys_leaving_;
  std::vector<Place> ranges_leaving_;
  std::atomic<std::uint64_t> count_{0};
  std::atomic<std::uint64_t> added_{0};
};

}  // namespace flotilla::kv
