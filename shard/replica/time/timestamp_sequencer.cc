#include "shard/replica/time/timestamp_sequencer.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "base/raise.h"

namespace flotilla {

TimestampSequencer::TimestampSequencer(GroupId id, Source source, const Clock* clock,
                                       std::shared_ptr<spdlog::logger> logger)
    : id_(id), source_(source), clock_(clock), logger_(std::move(logger)), local_(clock) {}

std::optional<raft::LogEnd> TimestampSequencer::TryClose(Timestamp at) {
  const std::uint64_t index = closable_at_.load();  // C1
  Raise(closed_lock_free_, at.value());             // C2
  const raft::Term term(closable_term_.load());
  if (index == 0 || closable_at_.load() != index) return std::nullopt;  // C3
  return raft::LogEnd{.term = term, .index = raft::Index(index)};
}

Timestamp TimestampSequencer::WithdrawAndReadFloor() {
  Withdraw();                                                    // L1
  return std::max(floor_, Timestamp(closed_lock_free_.load()));  // L2
}

void TimestampSequencer::RequireOracle() {
  spares_.Drop();
  last_entry_was_single_ = false;
  lead_.Clear();
}

void TimestampSequencer::OnLeadershipChange(raft::Term term, bool leading) {
  open_request_ = 0;  // Its grant may be older than another leader's writes.
  RequireOracle();
  Withdraw();
  closable_term_.store(term.value());
  recent_.clear();
  if (leading) last_proposed_ = last_control_ = raft::Index(0);
}

void TimestampSequencer::StartServing(Timestamp applied) {
  last_timestamp_ = applied;
  local_.Advance(applied);
  floor_ = Timestamp();  // This term's first grant is above all reads of earlier terms.
}

void TimestampSequencer::SetAsynchronous(bool asynchronous) {
  // Extrapolation looks only at the floor, so that must cover what TryClose() has closed.
  floor_ = WithdrawAndReadFloor();
  lead_.Clear();
  asynchronous_ = asynchronous;
}

void TimestampSequencer::OnControlProposed(raft::Index index) {
  last_proposed_ = last_control_ = index;
  RequireOracle();
}

void TimestampSequencer::Run(const Steps& steps) {
  steps.finish_request();

  if (Planted(Plant::kFloorForgotten)) {
    steps.admit_reads(last_proposed_);
  } else if (!request_open()) {
    floor_ = std::max(floor_, steps.admit_reads(last_proposed_));
  }
  if (Planted(Plant::kCloseUnawaited)) {
    steps.admit_closes(steps.log_end());
  } else if (!request_open()) {
    floor_ = std::max(floor_, steps.admit_closes(steps.log_end()));
  }

  steps.propose();
  used_grant_ = Timestamp();
  steps.start_reads();

  const bool idle =
      (!request_open() && spares_.empty() && !asynchronous_) || Planted(Plant::kCloseUnawaited);
  closable_at_.store(idle ? steps.log_end().value() : 0);  // L4
}

std::uint64_t TimestampSequencer::BeginRequest(Purpose purpose, raft::Index log_end) {
  CHECK(!request_open());
  Withdraw();  // L1
  used_grant_ = Timestamp();
  open_request_ = last_request_.number + 1;
  last_request_ = {
      .number = open_request_, .purpose = purpose, .sent = clock_->Now(), .log_end = log_end};
  return open_request_;
}

std::uint64_t TimestampSequencer::OpenPipelined(raft::Index log_end) {
  CHECK(may_open_pipelined());
  const Timestamp follows = used_grant_;
  BeginRequest(Purpose::kWrites, log_end);
  last_request_.follows = follows;
  return open_request_;
}

Status TimestampSequencer::FinishRequest(const Grant& grant, raft::Index log_end,
                                         absl::FunctionRef<bool(Purpose)> propose) {
  if (grant.request != open_request_) return absl::OkStatus();
  open_request_ = 0;
  // Another kind of entry was appended meanwhile. It may have brought later writes into the group.
  if (log_end != last_request_.log_end) return absl::OkStatus();
  if (last_request_.follows) {
    // The oracle may have served the requests in another order.
    const Timestamp used = std::max(last_request_.follows, last_timestamp_);
    if (asynchronous_ || grant.first.value_or(Timestamp()) <= used) return absl::OkStatus();
  }
  if (!grant.first.ok()) return grant.first.status();
  const Timestamp first = *grant.first;
  if (asynchronous_) {
    lead_.Heard(first + (grant.count - 1), clock_->Now());
    lead_.Answered(last_request_.sent);
    // The leader has extrapolated past the oracle, which is about to catch up.
    if (first <= last_timestamp_) return absl::OkStatus();
  }
  if (first <= last_timestamp_) {
    Status status = Error(
        Reason::kInternal,
        fmt::format("the timestamp oracle gave timestamp {} to group {}, which is already at {}",
                    first.value(), id_.value(), last_timestamp_.value()));
    logger_->error("{}", MessageOf(status));
    return status;
  }
  // A read has overtaken a pipelined request, or has named a timestamp that the oracle had not
  // issued yet. A later grant will be above it.
  if (first <= floor_) return absl::OkStatus();
  if (propose(last_request_.purpose)) {
    if (timestamps_are_unique()) used_grant_ = first;
    spares_.Keep(first, grant.count + grant.spare);
    spares_.Pass(last_timestamp_);
  }
  return absl::OkStatus();
}

void TimestampSequencer::CancelRequestForWrites() {
  if (last_request_.purpose == Purpose::kWrites) open_request_ = 0;
}

bool TimestampSequencer::AbandonSlowRequest() {
  if (!request_open() || last_request_.purpose != Purpose::kWrites) return false;
  if (!asynchronous_ || !lead_.Heard()) return false;
  const MonoTime now = clock_->Now();
  if (now - last_request_.sent < OracleLead::kFresh) return false;
  open_request_ = 0;
  lead_.Silent(now);
  return true;
}

void TimestampSequencer::UseSpares(bool wanted, raft::Index log_end,
                                   absl::FunctionRef<void(Timestamp, std::uint64_t)> propose) {
  spares_.Pass(std::max(last_timestamp_, floor_));
  // Another kind of entry may have brought later writes into the group.
  if (!wanted || log_end != last_proposed_) spares_.Drop();
  if (spares_.empty() || request_open()) return;
  propose(spares_.next(), spares_.left());
  spares_.Pass(last_timestamp_);
}

bool TimestampSequencer::ClaimBrought(Timestamp brought, raft::Index log_end) {
  if (!brought || !last_entry_was_single_ || request_open()) return false;
  if (!timestamps_are_unique() || log_end != last_proposed_) return false;
  // Only a write after the control entry lifts `last_timestamp_` above what a merge has brought in.
  if (last_proposed_ == last_control_) return false;
  const Timestamp floor = WithdrawAndReadFloor();
  return brought > last_timestamp_ && (brought > floor || Planted(Plant::kBroughtUnderReads));
}

Timestamp TimestampSequencer::Extrapolate(std::uint64_t count) {
  Withdraw();
  return lead_.Next(count, last_timestamp_, floor_);
}

std::optional<TimestampSequencer::Probe> TimestampSequencer::BeginProbe(
    const raft::LogEnd& log_end) {
  if (std::exchange(probe_in_flight_, true)) return std::nullopt;
  return Probe{.log_end = log_end, .sent = clock_->Now()};
}

void TimestampSequencer::FinishProbe(const Probe& probe, raft::Term current,
                                     const StatusOr<Timestamp>& response) {
  probe_in_flight_ = false;
  if (probe.log_end.term != current || probe.log_end.index < last_control_) return;
  if (response.ok()) {
    lead_.Heard(*response, clock_->Now());
    lead_.Answered(probe.sent);
  } else {
    lead_.Silent(clock_->Now());
  }
}

Status TimestampSequencer::BeginEntry(Timestamp first, std::uint64_t commands) {
  if (first <= last_timestamp_) {
    // Counting on from a huge timestamp, which only a confused peer can have sent, has overflowed.
    return Error(Reason::kInternal, fmt::format("group {} has no timestamp above {} for a write",
                                                id_.value(), last_timestamp_.value()));
  }
  last_entry_was_single_ = commands == 1;
  return absl::OkStatus();
}

void TimestampSequencer::OnUntimedProposed(raft::Index index, Timestamp floor) {
  if (!Planted(Plant::kUntimedKeepsFloor)) floor_ = std::max(floor_, floor);
  // Unlike other kinds of entries, it spoils no timestamps. But it must not hide one that does.
  if (last_request_.log_end.Next() == index) last_request_.log_end = index;
  if (last_proposed_.Next() != index) RequireOracle();
  last_proposed_ = index;
}

raft::Index TimestampSequencer::LastEntryUpTo(Timestamp at) const {
  const auto later = std::ranges::upper_bound(recent_, at, {}, &RecentEntry::first);
  return later == recent_.end() ? last_proposed_ : later->predecessor;
}

void TimestampSequencer::OnEntryProposed(raft::Index index, Timestamp first,
                                         std::uint64_t timestamps) {
  constexpr std::size_t kRecentEntriesMax = 32;
  if (recent_.size() == kRecentEntriesMax) recent_.erase(recent_.begin());
  recent_.push_back({.first = first, .predecessor = last_proposed_});
  last_proposed_ = index;
  last_timestamp_ = first + (timestamps == 0 ? 0 : timestamps - 1);
}

}  // namespace flotilla
