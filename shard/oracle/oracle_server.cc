#include "shard/oracle/oracle_server.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "base/planted.h"

namespace flotilla {
namespace {

// Between two questions for the time, after an answer and without one.
constexpr Duration kAskAgain = std::chrono::minutes(1);
constexpr Duration kAskSoon = std::chrono::seconds(1);
// The shortest wait for the end of another leader's window.
constexpr Duration kWaitMin = std::chrono::milliseconds(1);

}  // namespace

void OracleServer::Take(std::uint64_t count, const OracleAsker& asker, Done done) {
  if (count == 0 || count > kTimestampsTakenMax) {
    done(Error(Reason::kBadRequest, fmt::format("a request must be for 1 to {} timestamps, not {}",
                                                kTimestampsTakenMax, count)));
    return;
  }
  world_.confirm(asker, [this, waiting = Waiting{.count = count, .done = std::move(done)}](
                            StatusOr<raft::Term> term) mutable {
    OnConfirmed(std::move(term), std::move(waiting));
  });
}

void OracleServer::TakeIdle(const OracleAsker& asker, Done done) {
  world_.confirm(asker, [this, done = std::move(done)](const StatusOr<raft::Term>& term) mutable {
    if (!term.ok()) return done(term.status());
    std::unique_lock lock(mutex_);
    const bool idle = *term == term_ && !moving_ && waiting_.empty();
    const std::optional<Timestamp> next = idle ? oracle_.Allocate(1, {}) : std::nullopt;
    lock.unlock();
    if (!next) return done(Error(Reason::kOverloaded, "the timestamp oracle is not idle"));
    done(*next);
  });
}

void OracleServer::OnConfirmed(StatusOr<raft::Term> term, Waiting waiting) {
  if (!term.ok()) {
    waiting.done(term.status());
    return;
  }
  std::unique_lock lock(mutex_);
  if (*term != term_) {
    term_ = *term;
    oracle_.Forget();
    moving_ = waits_ = asking_ = false;
    ask_next_ = world_.clock->Now();
    time_.Begin(world_.row(), ask_next_);
    TakeHandover();
  }
  std::optional<Timestamp> first;
  waiting.since = Time();
  if (waiting_.empty()) first = AllocateFor(waiting, waiting.since);
  if (!first) waiting_.push_back(std::move(waiting));
  // The timer's strand may be busy.
  if (!first && pause_ == Pause::kRunning) return Serve(std::move(lock), absl::OkStatus());
  Extend(std::move(lock));
  if (first) waiting.done(*first);
}

void OracleServer::Extend(std::unique_lock<std::mutex> lock) {
  if (pause_ == Pause::kNeedsTimer) {
    pause_ = Pause::kRunning;
    lock.unlock();
    world_.after(kWaitMin, [this, alive = std::weak_ptr<bool>(alive_)] {
      if (!alive.expired()) OnPauseEnded();
    });
    lock.lock();
  }
  if (moving_ || waits_ || asking_) return;
  const raft::Term term = term_;
  const MonoTime now = world_.clock->Now();
  const std::chrono::microseconds wall = world_.clock->WallNow();
  // First of all: the row never goes back.
  if (now >= ask_next_ && time_.Doubts(wall, now)) {
    asking_ = true;
    lock.unlock();
    world_.ask_clocks([this, term](std::optional<std::chrono::microseconds> reached) {
      OnClocks(term, reached);
    });
    return;
  }
  const Timestamp row = world_.row();
  time_.FollowRaisedRow(row, now);
  const std::chrono::microseconds time = time_.Advance(wall, now);
  if ((waiting_.empty() || pause_ != Pause::kNone) && !oracle_.WantsMore(time)) return;
  TimestampOracle::Move move = oracle_.NextMove(row, time);
  if (!oracle_.Continues(row))
    move.first = TimestampAt(waiting_.empty() ? time : std::min(time, waiting_.front().since));
  const Duration early = OracleTime::Of(move.from) - time;
  const bool skips = !oracle_.Continues(move.from) && early > Duration(0);
  const bool waits = skips && !Planted(Plant::kOracleStartsAhead);
  (waits ? waits_ : moving_) = true;
  moving_since_ = now;
  lock.unlock();
  if (waits) {
    world_.after(std::max(early, kWaitMin), [this, term, alive = std::weak_ptr<bool>(alive_)] {
      if (!alive.expired()) OnWaited(term);
    });
    return;
  }
  if (Planted(Plant::kOracleWindowNotDurable)) {
    OnMoved(term, move, absl::OkStatus());
    return;
  }
  world_.move_row(move, [this, term, move](const Status& status) { OnMoved(term, move, status); });
}

void OracleServer::OnWaited(raft::Term term) {
  std::unique_lock lock(mutex_);
  if (term != term_ || !std::exchange(waits_, false)) return;
  if (!waiting_.empty()) Extend(std::move(lock));
}

void OracleServer::OnPauseEnded() {
  std::unique_lock lock(mutex_);
  pause_ = Pause::kNone;
  Serve(std::move(lock), absl::OkStatus());
}

std::optional<TimestampOracle::Rest> OracleServer::GiveUpBefore(raft::Term term) {
  const std::lock_guard lock(mutex_);
  // A move in flight can still succeed, and the successor would have to wait out its window.
  return term_ < term && !moving_ ? oracle_.GiveUp() : std::nullopt;
}

void OracleServer::OnHandover(raft::Term term, const TimestampOracle::Rest& rest) {
  std::unique_lock lock(mutex_);
  // A copy of the message may come after this node has used the window and given it up.
  if (term <= handover_term_ && !Planted(Plant::kHandoverRepeated)) return;
  handover_term_ = term;
  handover_ = rest;
  if (!TakeHandover()) return;
  waits_ = false;
  Serve(std::move(lock), absl::OkStatus());
}

bool OracleServer::TakeHandover() {
  // While its clock is in doubt, it does not know which of the timestamps are due.
  if (!handover_ || handover_term_ != term_ ||
      time_.Doubts(world_.clock->WallNow(), world_.clock->Now())) {
    return false;
  }
  return oracle_.TakeOver(*std::exchange(handover_, std::nullopt), world_.row());
}

void OracleServer::OnRow() {
  const std::lock_guard lock(mutex_);
  time_.NoteRow(world_.row(), world_.clock->Now());
}

// On a slow disk a window may be over before it is durable. A request that waited for it then gets
// the time of its arrival, or it would never be answered.
std::optional<Timestamp> OracleServer::AllocateFor(const Waiting& waiting,
                                                   std::chrono::microseconds time) {
  const std::uint64_t ms = MillisecondsOf(TimestampAt(time));
  if (std::exchange(counted_ms_, ms) != ms) issued_in_ms_ = 0;
  if (issued_in_ms_ > 0 && issued_in_ms_ + waiting.count > kWriteTimestampsMax) {
    if (pause_ == Pause::kNone) pause_ = Pause::kNeedsTimer;
    return std::nullopt;
  }
  std::optional<Timestamp> first = oracle_.Allocate(waiting.count, time);
  if (!first) first = oracle_.Allocate(waiting.count, waiting.since);
  if (first) issued_in_ms_ += waiting.count;
  return first;
}

void OracleServer::OnClocks(raft::Term term, std::optional<std::chrono::microseconds> reached) {
  std::unique_lock lock(mutex_);
  if (term != term_) return;
  const MonoTime now = world_.clock->Now();
  asking_ = false;
  ask_next_ = now + (reached ? kAskAgain : kAskSoon);
  // A new store has nothing else to go by.
  if (!reached && !world_.row()) reached = world_.clock->WallNow();
  if (reached) time_.Agreed(*reached, now);
  // The time of their arrival was not known until now.
  for (Waiting& waiting : waiting_) waiting.since = Time();
  Extend(std::move(lock));
}

void OracleServer::OnMoved(raft::Term term, const TimestampOracle::Move& move,
                           const Status& status) {
  std::unique_lock lock(mutex_);
  // In a later term others may have given out timestamps above these.
  if (term != term_) return;
  moving_ = false;
  if (status.ok()) {
    oracle_.Moved(move);
    oracle_.NoteLatency(
        std::chrono::ceil<std::chrono::microseconds>(world_.clock->Now() - moving_since_));
  }
  Serve(std::move(lock), status);
}

void OracleServer::Serve(std::unique_lock<std::mutex> lock, const Status& status) {
  std::vector<std::pair<Done, StatusOr<Timestamp>>> answers;
  while (!waiting_.empty()) {
    Waiting& waiting = waiting_.front();
    if (!status.ok()) {
      answers.emplace_back(std::move(waiting.done), status);
    } else if (const auto first = AllocateFor(waiting, Time())) {
      answers.emplace_back(std::move(waiting.done), *first);
    } else {
      break;
    }
    waiting_.pop_front();
  }
  if (waiting_.empty()) {
    lock.unlock();
  } else {
    Extend(std::move(lock));
  }
  for (auto& [done, answer] : answers) done(std::move(answer));
}

void OracleServer::OnDeposed() {
  std::deque<Waiting> waiting;
  {
    std::lock_guard lock(mutex_);
    waiting.swap(waiting_);
  }
  for (Waiting& one : waiting) {
    one.done(Error(Reason::kNotLeader, "this node is no longer the directory's leader"));
  }
}

}  // namespace flotilla
