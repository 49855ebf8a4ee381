#include "shard/replica/write/write_path.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/format/combined_writes.h"
#include "kv/format/command.h"
#include "kv/format/txn_command.h"
#include "shard/oracle/timestamp_oracle.h"

namespace flotilla {
namespace {

// Other transactions may wait for commits that use spares, so more of their entries may be in
// flight than of other writes.
constexpr std::uint64_t kSpareEntriesInFlight = 4;
// How long writes wait for the entries in flight, to form a larger batch.
constexpr Duration kBatchingDelayMax = std::chrono::milliseconds(25);
// The least time between two requests to the oracle that are in flight together, and their number.
constexpr Duration kPipelinedInterval = std::chrono::milliseconds(10);
constexpr std::size_t kPipelinedMax = 32;
// Extra timestamps in each request, for transactions that are about to commit.
constexpr std::uint64_t kSpareTimestamps = 256;
// How long writes wait for the oracle.
constexpr Duration kTimestampsWithin = std::chrono::seconds(2);
// How long a probe waits for the oracle.
constexpr Duration kOracleProbeWithin = std::chrono::seconds(1);
// The next probe must have failed before the last failure is forgotten.
static_assert(2 * kOracleProbeWithin <= OracleLead::kSilence);

bool Puts(const kv::TxnPrepare& prepare, const kv::TxnWrite& write) {
  if (prepare.combined == 0) return !write.deletes;
  return std::ranges::count(kv::DecodeCombinedWrites(write.value), kv::CombinedWrite::Kind::kPut,
                            &kv::CombinedWrite::kind) > 0;
}

// Deletions, and the steps that finish a transaction, are how space gets freed.
bool AddsData(std::string_view encoded) {
  if (Planted(Plant::kQuotaRefusesDeletions)) return true;
  if (!kv::IsTxnCommand(encoded)) {
    kv::CommandView command;
    return !kv::DecodeCommand(encoded, command).ok() ||
           std::ranges::contains(command.ops, kv::WriteKind::kPut, &kv::WriteOp::kind);
  }
  kv::TxnCommand command;
  if (kv::IsIngestCommand(encoded) || !kv::DecodeTxnCommand(encoded, command).ok()) return true;
  const auto* const prepare = std::get_if<kv::TxnPrepare>(&command.step);
  const auto puts = [prepare](const kv::TxnWrite& write) { return Puts(*prepare, write); };
  return prepare != nullptr && std::ranges::any_of(prepare->writes, puts);
}

}  // namespace

WritePath::WritePath(Oracle oracle, raft::Group& group, const Leadership& leadership,
                     ReplicaInbox& inbox, TimestampSequencer& sequencer, ProposalQueue& queue,
                     TtlTicker& ttl, const GroupLocks& locks, const Clock& clock)
    : oracle_(std::move(oracle)),
      group_(group),
      leadership_(leadership),
      inbox_(inbox),
      sequencer_(sequencer),
      queue_(queue),
      ttl_(ttl),
      locks_(locks),
      clock_(clock) {}

void WritePath::Add(Ticket write) {
  const SpaceLimit* const limit = space_limit_.load();
  if (limit != nullptr && leadership_.core_leads() && limit->AppliesTo(leadership_.id()) &&
      AddsData(write.command())) {
    AnswerCollector answers;
    return queue_.Fail(write, DiskFullError(), answers);
  }
  if (allowance_.limited() && leadership_.core_leads() && AddsData(write.command()) &&
      !allowance_.Take(leadership_.id(), write.command().size())) {
    AnswerCollector answers;
    return queue_.Fail(write,
                       Error(Reason::kQuotaExceeded,
                             "the keyspace has reached its quota of bytes: delete keys, or raise "
                             "it with `kvctl keyspace alter --quota-bytes`"),
                       answers);
  }
  queue_.Add(std::move(write));
}

Status WritePath::DiskFullError() const {
  return Error(Reason::kDiskFull,
               fmt::format("the disk of node {}, the leader of group {}, is full: free disk space "
                           "there; reads are still served",
                           leadership_.self().value(), leadership_.id().value()));
}

void WritePath::FinishRequest(const std::optional<TimestampSequencer::Grant>& grant) {
  if (grant) UseGrant(*grant);
  FinishPipelined();
  // Extrapolation needs one response. Get it now, in case the oracle fails before the first write.
  if (const OracleLead* lead = sequencer_.lead(); lead != nullptr && !lead->Heard()) ProbeOracle();
  if (sequencer_.AbandonSlowRequest()) {
    queue_.FailTxns(Error(Reason::kNoQuorum,
                          "transactions need timestamps from the directory group, which is "
                          "not responding: see `kvctl status`"));
  }
}

void WritePath::UseGrant(const TimestampSequencer::Grant& grant) {
  const Status status =
      sequencer_.FinishRequest(grant, log_end(), [&](TimestampSequencer::Purpose purpose) {
        if (purpose == TimestampSequencer::Purpose::kTick) {
          // Writes that have arrived since the request need later timestamps. Ticks continue while
          // space is low, because they let old versions and expired keys be collected.
          if (!group_.disk_full()) Tick(*grant.first);
          return false;
        }
        if (group_.disk_full()) return false;
        const std::size_t writes = queue_.PrefixWithin(grant.count).writes;
        const std::uint64_t commits = queue_.MoveUpCommits(writes, *grant.first, grant.spare);
        queue_.Propose(*grant.first, writes + commits);
        return true;
      });
  if (!status.ok()) queue_.FailAll(status);
}

void WritePath::Propose() {
  // The group would refuse the entry, and timestamps would be requested again without a pause.
  if (group_.core().transferring() && !group_.disk_full()) return;
  queue_.ProposeUntimed();
  ProposeWrites();
  SendPipelined();
  ProposeTickIfDue();
}

void WritePath::ProposeWrites() {
  if (group_.disk_full()) {
    queue_.FailAll(DiskFullError());
    return;
  }
  ProposeWithSpares();
  ProposeWithBrought();
  OpenPipelined();
  while (!queue_.empty() && !sequencer_.request_open()) {
    const MonoTime now = clock_.Now();
    if (!queue_.AdmitEntry(/*long_ago=*/now - last_batch_ > kBatchingDelayMax)) return;
    last_batch_ = now;
    last_added_ = queue_.added();
    const std::size_t before = queue_.size();
    const ProposalQueue::Prefix next = queue_.PrefixWithin(kWriteTimestampsMax - kSpareTimestamps);
    if (!ProposeExtrapolated(next.writes)) TakeTimestamps(next.timestamps);
    if (queue_.size() == before) return;  // A request is in flight, or the group refuses for now.
  }
}

void WritePath::ProposeWithSpares() {
  sequencer_.UseSpares(!locks_.empty(), log_end(), [&](Timestamp first, std::uint64_t spares) {
    if (queue_.EntriesInFlight() >= kSpareEntriesInFlight) return;
    const std::uint64_t commits = queue_.MoveUpCommits(0, first, spares);
    if (commits > 0) queue_.Propose(first, commits);
  });
}

void WritePath::ProposeWithBrought() {
  if (queue_.size() != 1 || queue_.EntriesInFlight() > 0) return;
  const Timestamp brought = kv::BroughtTimestamp(queue_.front().command());
  if (sequencer_.ClaimBrought(brought, log_end())) queue_.Propose(brought, 1);
}

bool WritePath::ProposeExtrapolated(std::uint64_t count) {
  const OracleLead* const lead = sequencer_.lead();
  if (lead == nullptr) return false;
  const MonoTime now = clock_.Now();
  if (!lead->Leads(now)) return false;
  if (lead->Ageing(now)) ProbeOracle();
  // Transactions cannot do without the oracle.
  const std::uint64_t plain = queue_.CountLeadingPlain(count);
  if (plain == 0) return false;
  queue_.Propose(sequencer_.Extrapolate(plain), plain, lead->Behind(now));
  return true;
}

void WritePath::ProposeTickIfDue() {
  if (sequencer_.request_open() || !ttl_.TickIsDue() || group_.disk_full()) return;
  if (sequencer_.last_proposed() > group_.applied()) return;  // That entry advances the time too.
  const OracleLead* const lead = sequencer_.lead();
  if (lead == nullptr) {
    TakeTimestamps(1);
  } else if (lead->Fresh(clock_.Now())) {
    Tick(sequencer_.Extrapolate(1));
  } else {
    ProbeOracle();  // Unlike a request, it does not hold up writes that can do without the oracle.
  }
}

void WritePath::Tick(Timestamp at) {
  if (ttl_.AcceptTick(at)) queue_.ProposeTick(at);
}

void WritePath::TakeTimestamps(std::uint64_t count) {
  using enum TimestampSequencer::Purpose;
  pipelined_.clear();
  const std::uint64_t request =
      sequencer_.BeginRequest(queue_.empty() ? kTick : kWrites, log_end());
  // An asynchronous leader needs Raft ticks to notice that the oracle does not respond.
  if (sequencer_.asynchronous()) group_.Wake();
  if (oracle_.source == nullptr) {
    UseGrant({.request = request, .count = count, .first = sequencer_.AllocateLocally(count)});
    return;
  }
  const std::uint64_t spare = locks_.empty() ? 0 : kSpareTimestamps;
  oracle_.source->Take(
      count + spare, clock_.Now() + kTimestampsWithin,
      [this, owner = oracle_.owner(), request, count, spare](StatusOr<Timestamp> first) {
        const std::shared_ptr<void> alive = owner.lock();
        if (!alive) return;
        inbox_.Add(TimestampSequencer::Grant{
            .request = request, .count = count, .spare = spare, .first = std::move(first)});
      });
}

void WritePath::SendPipelined() {
  if (!sequencer_.request_open() || !sequencer_.timestamps_are_unique() || queue_.empty()) return;
  if (queue_.added() == last_added_ || pipelined_.size() == kPipelinedMax) return;
  const MonoTime now = clock_.Now();
  if (now - last_batch_ < kPipelinedInterval) return;
  last_batch_ = now;
  const auto request = pipelined_.emplace_back(std::make_shared<PipelinedRequest>());
  request->added = last_added_ = queue_.added();
  // Earlier grants may leave some of their writes in the queue.
  request->grant.count = queue_.PrefixWithin(kWriteTimestampsMax - kSpareTimestamps).timestamps;
  request->grant.spare = locks_.empty() ? 0 : kSpareTimestamps;
  oracle_.source->Take(request->grant.count + request->grant.spare, now + kTimestampsWithin,
                       [this, owner = oracle_.owner(), request](const StatusOr<Timestamp>& first) {
                         const std::shared_ptr<void> alive = owner.lock();
                         if (!alive) return;
                         group_.Post([request, first] {
                           request->grant.first = first;
                           request->answered = true;
                         });
                       });
}

void WritePath::OpenPipelined() {
  while (!pipelined_.empty() && !sequencer_.request_open()) {
    if (!sequencer_.may_open_pipelined() || !queue_.AdmitEntry(/*long_ago=*/true))
      return pipelined_.clear();
    PipelinedRequest& next = *pipelined_.front();
    next.grant.count = queue_.PrefixWithin(next.grant.count, next.added).timestamps;
    if (next.grant.count == 0) {
      pipelined_.erase(pipelined_.begin());
      continue;
    }
    next.grant.request = sequencer_.OpenPipelined(log_end());
    FinishPipelined();
  }
}

void WritePath::FinishPipelined() {
  if (pipelined_.empty()) return;
  const std::shared_ptr<PipelinedRequest> first = pipelined_.front();
  if (first->grant.request == 0 || !first->answered) return;
  pipelined_.erase(pipelined_.begin());
  UseGrant(first->grant);
}

void WritePath::ProbeOracle() {
  const std::optional<TimestampSequencer::Probe> begun =
      sequencer_.BeginProbe({.term = group_.core().term(), .index = log_end()});
  if (!begun) return;
  oracle_.source->Take(
      1, clock_.Now() + kOracleProbeWithin,
      [this, owner = oracle_.owner(), probe = *begun](const StatusOr<Timestamp>& response) {
        const std::shared_ptr<void> alive = owner.lock();
        if (!alive) return;
        group_.Post([this, alive, probe, response] {
          sequencer_.FinishProbe(probe, group_.core().term(), response);
        });
      });
}

}  // namespace flotilla
