// Reads that are not, or need not be, the leader's, and what a leader does for them: see
// shard/replica/replica.h and shard/closed/.

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "base/raise.h"
#include "base/timestamp.h"
#include "shard/replica/moment.h"
#include "shard/replica/replica.h"
#include "shard/request/answers.h"
#include "shard/request/long_reads.h"

namespace flotilla {
namespace {

// Entries that reads wait for are applied within so long, or the leader has them read.
constexpr Duration kApplyPatience = std::chrono::milliseconds(50);

// Whether the leader and the asker, being in one term, are a majority.
bool AreMajority(const raft::Configuration& members, NodeId self, NodeId asker) {
  const bool few = members.voters.size() <= 3 || Planted(Plant::kOracleAskerSuffices);
  return few && !members.joint() && members.IsVoter(self) && members.IsVoter(asker) &&
         asker != self;
}

}  // namespace

bool Replica::PutOff(const Ticket& ticket) {
  if (!ReadsMuch(ticket.request())) return false;
  std::shared_ptr<void> hold = group_->Hold();
  if (hold == nullptr) return false;
  world_.executor->PostLong(PatienceOf(ticket.request(), world_.clock->Now()),
                            [this, hold = std::move(hold), ticket] { ReadPutOff(ticket); });
  return true;
}

// By how things are now, not when it was put off.
void Replica::ReadPutOff(const Ticket& ticket) {
  if (!Stopped() && (leads() || settled())) {
    const Unread unread = ReadAnywhere({ticket}, LongReads::kAtOnce);
    if (unread.behind.empty() && unread.for_leader.empty()) return;
  }
  if (leads()) return Submit({ticket});
  world_.host->OnMisrouted(id_, leader(), {ticket});
}

Replica::Unread Replica::ReadAnywhere(const std::vector<Ticket>& tickets, LongReads long_reads) {
  const MonoTime now = world_.clock->Now();
  group_->OnRead();
  // In this order: what is closed holds with the entries that are applied, which are visible then.
  const ClosedTimes::Closed closed = closed_.At(store_->applied());
  ReplicaState state{.applied = store_->visible_timestamp(), .closed = closed.timestamp};
  if (closed.asked) state.age = now - *closed.asked;

  Unread unread;
  std::vector<Ticket> eventual;
  std::vector<Ticket> as_of;
  std::vector<Ticket> moving;  // all as of one moment
  Timestamp moment;
  for (const Ticket& ticket : tickets) {
    const GatewayRequest& request = ticket.request();
    if (Eventual(request)) {
      eventual.push_back(ticket);
      continue;
    }
    const Timestamp exactly = AsOf(request);
    const std::optional<Timestamp> found = MomentFor({.as_of = exactly,
                                                      .seen = request.session.value_or(Timestamp()),
                                                      .staleness_max = request.staleness_max},
                                                     state);
    if (!found) {
      (exactly ? unread.for_leader : unread.behind).push_back(ticket);
    } else if (exactly) {
      as_of.push_back(ticket);
    } else {
      moment = std::max(moment, *found);
      moving.push_back(ticket);
    }
  }

  AnswerCollector answers;
  AnswerOrigin origin = Origin();
  const auto read = [&](std::vector<Ticket>& some, Timestamp at) {
    if (long_reads == LongReads::kLater) {
      std::erase_if(some, [this](const Ticket& ticket) { return PutOff(ticket); });
    }
    if (some.empty()) return;
    const ReadRules rules{.at = at, .too_old_is_blocked = true};
    for (Blocked& blocked : ReadAnswers(*store_, some, origin, answers, rules)) {
      unread.for_leader.push_back(std::move(blocked.ticket));
    }
  };
  read(as_of, Timestamp());
  origin.staleness = state.age;
  read(eventual, Timestamp());
  if (state.age && state.closed > moment) {
    *origin.staleness +=
        std::chrono::milliseconds(MillisecondsOf(state.closed) - MillisecondsOf(moment));
  }
  read(moving, moment);
  return unread;
}

void Replica::ReadAsFollower() {
  read_after_ = raft::Index();  // of what this node proposed once
  StartReads();
  if (reads_applying_.empty()) return;
  // A replica that lags far behind would keep them waiting.
  if (world_.clock->Now() - applying_since_ > kApplyPatience) GiveReadsBack(raft::Index());
}

// ---- closing of times --------------------------------------------------------------------------

bool Replica::ConfirmedBy(const OracleAsker& asker) const {
  const raft::Core& core = group_->core();
  return asker.term == core.term() && AreMajority(core.configuration(), self_, asker.node);
}

std::optional<raft::Index> Replica::CloseAtOnce(Timestamp at, const OracleAsker& asker) {
  // Whoever asks the oracle for timestamps after this look gets larger ones than have been given;
  // whoever has brought one looks at what was closed.
  const std::uint64_t index = settled_at_.load();
  Raise(closed_at_once_, at.value());
  const raft::Term term(settled_term_.load());
  if (index == 0 || settled_at_.load() != index) return std::nullopt;
  if (Planted(Plant::kCloseUnconfirmed)) return raft::Index(index);
  if (term != asker.term || term != group_->term()) return std::nullopt;
  std::lock_guard lock(mutex_);
  if (!AreMajority(configuration_, self_, asker.node)) return std::nullopt;
  return raft::Index(index);
}

void Replica::Close(Timestamp at, const OracleAsker& asker,
                    UniqueFunction<void(StatusOr<raft::Index>)> done) {
  {
    std::unique_lock lock(mutex_);
    if (stopped_) {
      lock.unlock();
      done(StoppingError());
      return;
    }
    closings_submitted_.push_back({.at = at, .asker = asker, .done = std::move(done)});
  }
  group_->Schedule();
}

// As for reads as of a time (AdmitReadsAsOf).
void Replica::CloseTimes() {
  const bool await = !Planted(Plant::kCloseUnawaited);
  if (closings_.empty() || (taking_ != 0 && await)) return;
  const raft::Index last = group_->core().last_index();
  for (Closing& closing : std::exchange(closings_, {})) {
    if (await) read_floor_ = std::max(read_floor_, closing.at);
    if (Planted(Plant::kCloseUnconfirmed)) {
      closing.done(last);
      continue;
    }
    confirms_.push_back(
        {.asker = closing.asker,
         .done = [last, done = std::move(closing.done)](const StatusOr<raft::Term>& term) mutable {
           done(term.ok() ? StatusOr<raft::Index>(last) : term.status());
         }});
  }
}

void Replica::NoteSettled() {
  // Who replicates asynchronously may go on without the oracle, and goes by the floor.
  const bool settled = (taking_ == 0 && spares_.empty() && !in_force_.asynchronous()) ||
                       Planted(Plant::kCloseUnawaited);
  settled_at_.store(settled ? group_->core().last_index().value() : 0);
}

}  // namespace flotilla
