// TimestampSequencer: decides at which timestamps a group's leader may write. It is the only owner
// of this invariant:
//
//   A group never writes at or below a timestamp that it has served a read at or closed.
//
// Precisely: admitting a snapshot read at t, or closing t, names a log index, and no entry after
// that index has a timestamp at or below t. The reader waits until the index is applied; a serving
// leader has already applied all earlier terms. The oracle must have issued t before the read or
// the close arrived.
//
// Threads: TryClose() and closed() may be called from any thread, the rest on the raft strand.
//
// ## The sources of timestamps
//
// The *floor* is the largest timestamp admitted, closed by Run() or committed at by an untimed
// entry in this term. A write takes its timestamp from one of five sources, and must use it within
// the step of Run() that obtained it.
//
//   oracle        A timestamp requested after t arrived is above t. One requested earlier may not
//                 be, so at most one request is open, and Run() admits nothing while it is.
//   pipelined     A request that was sent while another was open. It is opened in the run in which
//                 its predecessor's grant is used, so TryClose() has failed ever since it was sent.
//                 Its grant is ignored unless it is above the floor.
//   spare         The unused rest of the last grant. Those at or below the floor are discarded.
//   brought       A transaction's own timestamp. It is compared with the floor and with what
//                 TryClose() has closed.
//   extrapolated  An asynchronous leader counts on from the oracle's last response, and starts
//                 above the floor.
//
// The directory's group carries the oracle and takes its timestamps from LocalTimestamps instead.
//
// A new leader knows nothing of earlier leaders' reads, and a control entry (a merge) can bring in
// keys that another group has read or written. After either, the last four sources are disabled
// until the oracle has responded again.
//
// ## The handshake with TryClose()
//
// TryClose() closes a timestamp without running the raft strand, so that a quiesced group stays
// quiesced. Run() ends by publishing the log's end in `closable_at_` if the leader holds no
// timestamp that it could still use: no request is open, no spare is left, and it does not
// extrapolate. The leader withdraws that index before it obtains another timestamp.
//
//   leader (raft strand)                   closer (any thread)
//   L1  closable_at_ = 0                   C1  i = closable_at_
//   L2  read closed_lock_free_             C2  raise closed_lock_free_ to t
//   L3  write, if above what L2 read       C3  succeed with i if closable_at_ is still i
//   L4  closable_at_ = the log's end
//
// All of these are sequentially consistent, so they have one total order. If C3 precedes L1, then
// C2 precedes L2, and the leader sees t. If C3 lies between L1 and L4, the close fails. If C3
// follows L4, then either the leader appended nothing, or i includes its entry, or the index has
// changed and the close fails. Acquire and release would not suffice: each side stores to one
// variable and then loads the other, and both loads could miss the other side's store (as in
// Dekker's algorithm). A failed close may leave `closed_lock_free_` raised, which only sends a
// brought timestamp to the oracle.
//
// A request to the oracle needs L1 but not L2: if C3 precedes L1, the oracle had issued t before
// the request was sent. The term is read between C1 and C3 and changes only while `closable_at_` is
// 0. The caller must check that the term is still current and that this node led in it after t was
// issued (README.md).
#pragma once

#include <absl/functional/function_ref.h>
#include <spdlog/logger.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "base/clock.h"
#include "base/status.h"
#include "base/types.h"
#include "raft/core/types.h"
#include "shard/replica/time/closed_times.h"
#include "shard/replica/time/local_timestamps.h"
#include "shard/replica/time/oracle_lead.h"
#include "shard/replica/time/spare_timestamps.h"

namespace flotilla {

class TimestampSequencer {
 public:
  enum class Source : std::uint8_t { kOracle, kLocal };
  // What timestamps are requested for: queued writes, or an empty entry that advances the group's
  // time.
  enum class Purpose : std::uint8_t { kWrites, kTick };

  // The response to a request: `count + spare` consecutive timestamps.
  struct Grant {
    std::uint64_t request = 0;
    std::uint64_t count = 0;
    std::uint64_t spare = 0;
    StatusOr<Timestamp> first;
  };
  // A request that only keeps extrapolation close to the oracle. No write waits for it.
  struct Probe {
    raft::LogEnd log_end;
    MonoTime sent;
  };

  // The steps of one run of a serving leader, in the order in which Run() calls them.
  struct Steps {
    // Calls FinishRequest() if a grant has arrived, and AbandonSlowRequest().
    absl::FunctionRef<void()> finish_request;
    // Admits the waiting snapshot reads, which must not be served before `after` is applied.
    // Returns the largest of their timestamps, or zero.
    absl::FunctionRef<Timestamp(raft::Index after)> admit_reads;
    // Closes the waiting timestamps at `index`. Returns the largest of them, or zero.
    absl::FunctionRef<Timestamp(raft::Index index)> admit_closes;
    // Obtains timestamps and proposes entries.
    absl::FunctionRef<void()> propose;
    absl::FunctionRef<void()> start_reads;
    // Not a step: returns the current end of the log.
    absl::FunctionRef<raft::Index()> log_end;
  };

  TimestampSequencer(GroupId id, Source source, const Clock* clock,
                     std::shared_ptr<spdlog::logger> logger);

  // ---- any thread ----------------------------------------------------------------------------

  // Closes `at` if the leader is idle, and returns the term and index at which it is closed.
  std::optional<raft::LogEnd> TryClose(Timestamp at);
  // The closed timestamps that this replica has learned of, as leader or follower.
  ClosedTimes& closed() { return closed_; }

  // ---- events --------------------------------------------------------------------------------

  void OnLeadershipChange(raft::Term term, bool leading);
  // All surviving entries of earlier terms are applied, the last of them at `applied`.
  void StartServing(Timestamp applied);
  // The replication mode has changed.
  void SetAsynchronous(bool asynchronous);
  bool asynchronous() const { return asynchronous_; }
  void OnControlProposed(raft::Index index);
  void Stop() { Withdraw(); }

  // Reads and closes are admitted after one request ends and before the next begins. Otherwise a
  // steady stream of writes would starve them.
  void Run(const Steps& steps);

  // ---- the oracle ----------------------------------------------------------------------------

  // Opens a request and returns its number. Call it before sending the request. None may be open.
  std::uint64_t BeginRequest(Purpose purpose, raft::Index log_end);
  // Whether a grant has just been used, so that a pipelined request may be opened. Otherwise all of
  // those must be discarded before the next BeginRequest().
  bool may_open_pipelined() const { return static_cast<bool>(used_grant_); }
  std::uint64_t OpenPipelined(raft::Index log_end);
  // Takes the oracle's place for Source::kLocal.
  Timestamp AllocateLocally(std::uint64_t count) { return local_.Allocate(count); }
  // Ends the request that `grant` responds to, and calls `propose` if its timestamps are safe to
  // use. If that returns true, the unused ones become the spares. A stale or unsafe grant is
  // ignored, and the caller requests again. An error means that the queued writes must fail.
  Status FinishRequest(const Grant& grant, raft::Index log_end,
                       absl::FunctionRef<bool(Purpose)> propose);
  // The queued writes are gone. Timestamps requested for them are too old for later writes.
  void CancelRequestForWrites();
  // Gives up a request for writes if the oracle is slow and the leader can extrapolate instead.
  bool AbandonSlowRequest();
  bool request_open() const { return open_request_ != 0; }

  // ---- the other sources ---------------------------------------------------------------------

  // Calls `propose` with the usable spares, if there are any. Discards them unless `wanted`.
  void UseSpares(bool wanted, raft::Index log_end,
                 absl::FunctionRef<void(Timestamp first, std::uint64_t count)> propose);
  // Whether a commit may be proposed at the timestamp that it has brought. Zero means none.
  bool ClaimBrought(Timestamp brought, raft::Index log_end);

  // What is known of the oracle. Null unless the leader replicates asynchronously and has one.
  const OracleLead* lead() const { return asynchronous_ && has_oracle() ? &lead_ : nullptr; }
  // Returns the first of `count` timestamps. Requires lead()->Leads().
  Timestamp Extrapolate(std::uint64_t count);
  // Returns nothing if a probe is already in flight.
  std::optional<Probe> BeginProbe(const raft::LogEnd& log_end);
  void FinishProbe(const Probe& probe, raft::Term current, const StatusOr<Timestamp>& response);

  // ---- entries -------------------------------------------------------------------------------

  // Must succeed before an entry is proposed whose commands have timestamps from `first` on.
  Status BeginEntry(Timestamp first, std::uint64_t commands);
  // The group has appended that entry.
  void OnEntryProposed(raft::Index index, Timestamp first, std::uint64_t timestamps);
  // Whether entries without a timestamp may be proposed. They can pass an open request.
  bool allows_untimed() const { return timestamps_are_unique() && last_timestamp_; }
  // The group has appended one. `floor` is the largest kv::UntimedFloor() of its steps. The rest of
  // a combined commit's timestamps are from the same run, so no other write can have one of them.
  void OnUntimedProposed(raft::Index index, Timestamp floor);
  // The last entry, write or control, proposed in this leadership. Zero if there is none.
  raft::Index last_proposed() const { return last_proposed_; }
  // No entry after this one has a timestamp at or below `at`, which must not exceed
  // last_timestamp(). Zero stands for the entries of earlier leaderships.
  raft::Index LastEntryUpTo(Timestamp at) const;
  // The largest timestamp in the log.
  Timestamp last_timestamp() const { return last_timestamp_; }
  // Whether every write gets a timestamp that the oracle issued, which no other write can have.
  bool timestamps_are_unique() const { return has_oracle() && !asynchronous_; }

 private:
  bool has_oracle() const { return source_ == Source::kOracle; }
  void Withdraw() { closable_at_.store(0); }
  // Steps L1 and L2. Returns the largest timestamp that was read or closed by any means.
  Timestamp WithdrawAndReadFloor();
  // Leaves the oracle as the only source until it responds again.
  void RequireOracle();

  const GroupId id_;
  const Source source_;
  const Clock* const clock_;
  const std::shared_ptr<spdlog::logger> logger_;

  // The handshake. `closable_at_` is a log index, or 0 while TryClose() must fail.
  std::atomic<std::uint64_t> closable_at_{0};
  std::atomic<std::uint64_t> closable_term_{0};
  std::atomic<std::uint64_t> closed_lock_free_{0};
  ClosedTimes closed_;

  Timestamp floor_;
  // The largest timestamp in the log. Entries have strictly increasing timestamps.
  Timestamp last_timestamp_;
  raft::Index last_proposed_;
  raft::Index last_control_;
  // The last entries with timestamps that this leader has proposed, in order.
  struct RecentEntry {
    Timestamp first;
    raft::Index predecessor;
  };
  std::vector<RecentEntry> recent_;
  // The last entry had one command, so the group is not busy and batching would gain nothing.
  bool last_entry_was_single_ = false;
  bool asynchronous_ = false;

  // The number of the open request, or 0.
  std::uint64_t open_request_ = 0;
  struct {
    std::uint64_t number = 0;
    Purpose purpose = Purpose::kTick;
    MonoTime sent{};
    raft::Index log_end;
    // The preceding grant if the request is pipelined, and zero otherwise.
    Timestamp follows = {};
  } last_request_;
  // The grant that this run has used, until the next request is opened.
  Timestamp used_grant_;
  bool probe_in_flight_ = false;

  SpareTimestamps spares_;
  OracleLead lead_;
  LocalTimestamps local_;
};

}  // namespace flotilla
