// A leader that answers ahead of the commit index: see raft/ahead.h and
// shard/api/replication_policy.h.
//
//   plain writes       answered once they are on this node's disk and applied
//   transactions       answered once they are committed: what they are told holds (HeldAnswers);
//                      so does what they read, and whatever else is as of a time
//   the bound          nothing more is proposed while too much is not committed (LagMeter)
//   timestamps         the oracle's, and on from there while it is silent (OracleLead)

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/format/txn_command.h"
#include "shard/replica/replica.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// How long an answer that is only to keep timestamps near the oracle's is waited for.
constexpr Duration kOracleWithin = std::chrono::seconds(1);
// The next such question has failed before the last one is forgotten.
static_assert(2 * kOracleWithin <= OracleLead::kSilence);

Status NothingConfirmed(GroupId group) {
  return Error(Reason::kConsistencyUnavailable,
               fmt::format("group {} replicates asynchronously and cannot confirm that a read is "
                           "up to date: leave the consistency unset to read the leader's state, or "
                           "use SESSION, BOUNDED, EVENTUAL or SNAPSHOT",
                           group.value()));
}

bool IsTxn(const Ticket& ticket) {
  return kv::IsTxnCommand(std::get<WriteCall>(ticket.request().call).command.view());
}

}  // namespace

void Replica::SetReplication(const ReplicationPolicy& policy) {
  {
    const std::lock_guard lock(mutex_);
    if (replication_ == policy) return;
    replication_ = policy;
  }
  group_->Schedule();
}

void Replica::GoByPolicy(const ReplicationPolicy& policy) {
  if (policy == in_force_) return;
  if (policy.mode != in_force_.mode) {
    world_.logger->info("group {}: now replicates {}", id_.value(),
                        policy.asynchronous() ? "asynchronously" : "synchronously");
    // What was closed for readers while it did the other thing stays so.
    settled_at_.store(0);
    read_floor_ = std::max(read_floor_, Timestamp(closed_at_once_.load()));
    oracle_lead_.Clear();
  }
  in_force_ = policy;
  group_->ReplicateAsynchronously(policy.asynchronous());
}

void Replica::GiveHeldAnswers() {
  // Reads may have waited for no more than the commitment of what is applied.
  if (!reads_applying_.empty()) OnApplied(group_->applied());
  if (held_.empty() && lag_.empty()) return;
  const raft::Index commit = group_->core().commit();
  lag_.Committed(commit);
  // What another leader commits there may be something else.
  if (group_->core().role() == raft::Role::kLeader) {
    AnswerCollector answers;
    held_.Release(commit, answers);
    if (!held_.empty()) group_->Hurry();
    return;
  }
  std::vector<Ticket> lost = held_.TakeAll();
  std::erase_if(lost, [](const Ticket& ticket) { return !ticket.batch->Lost(ticket.slot); });
  if (!lost.empty()) world_.host->OnMisrouted(id_, group_->core().leader(), std::move(lost));
}

bool Replica::MustHold(const Ticket& ticket, raft::Index index) const {
  return index > group_->committed() && IsTxn(ticket) && !Planted(Plant::kTxnAnsweredAhead);
}

void Replica::HurryFor(const std::vector<Ticket>& tickets) {
  if (in_force_.asynchronous() && std::ranges::any_of(tickets, IsTxn)) group_->Hurry();
}

void Replica::Hold(raft::Index index, const Ticket& ticket, GatewayAnswer answer) {
  held_.Hold(index, ticket, std::move(answer));
  group_->Schedule();
}

// Others bring a transaction to its end by what its record says.
void Replica::AnswerRecord(const Ticket& ticket, AnswerCollector& answers) {
  const auto& call = std::get<TxnRecordCall>(ticket.request().call);
  GatewayAnswer answer;
  answer.origin = Origin();
  auto known = store_->Record(call.anchor, call.txn);
  if (known.ok()) answer.result = TxnRecordResult{.record = *std::move(known)};
  answer.status = known.status();
  if (const raft::Index seen = store_->applied(); seen > group_->committed()) {
    Hold(seen, ticket, std::move(answer));
  } else {
    answers.Add(ticket, std::move(answer));
  }
}

// It answers from its own state, without asking whether it still leads. But what a transaction has
// read must be there when it commits: that waits for the quorum, as do all reads as of a time.
void Replica::ServeOwnReads() {
  if (!in_force_.asynchronous()) return;
  std::vector<Ticket> own;
  AnswerCollector answers;
  std::erase_if(reads_, [&](Ticket& ticket) {
    const GatewayRequest& request = ticket.request();
    if (std::holds_alternative<TxnRecordCall>(request.call)) return false;
    if (request.read_by == ReadBy::kConfirmed) {
      answers.Fail(ticket, NothingConfirmed(id_));
      return true;
    }
    if (AsOf(request) || LockOf(request) != nullptr) return false;
    if (ticket.batch->Begin(ticket.slot)) own.push_back(std::move(ticket));
    return true;
  });
  if (!reads_.empty()) group_->Hurry();
  if (!own.empty()) ServeReads(std::move(own));
}

bool Replica::LagIsTooLarge() {
  if (!in_force_.asynchronous() || Planted(Plant::kLagUnbounded)) return false;
  if (!lag_.Reached(in_force_.lag_max, world_.clock->Now())) return false;
  group_->Hurry();
  if (in_force_.lag_max.refuse) {
    FailWrites(
        Error(Reason::kLagBoundReached,
              fmt::format("the followers of group {} are {} entries and {} KiB behind, which "
                          "reaches the keyspace's lag bound: see `kvctl group show {}`",
                          id_.value(), lag_.entries(), lag_.bytes() >> 10, id_.value())));
  }
  return true;
}

// From when on it could do without the oracle, should that fall silent before the first write.
void Replica::MeetOracle() {
  if (in_force_.asynchronous() && world_.timestamps != nullptr && !oracle_lead_.Heard()) {
    AskOracleAhead();
  }
}

// True: the first `count` writes have their timestamps, without a question.
bool Replica::GoOnWithoutOracle(std::uint64_t count) {
  if (!in_force_.asynchronous() || world_.timestamps == nullptr) return false;
  const MonoTime now = world_.clock->Now();
  if (!oracle_lead_.Leads(now)) return false;
  if (oracle_lead_.Ageing(now)) AskOracleAhead();
  const auto first_txn =
      std::find_if(writes_.begin(), writes_.begin() + static_cast<std::ptrdiff_t>(count), IsTxn);
  const auto plain = static_cast<std::uint64_t>(first_txn - writes_.begin());
  if (plain == 0) return false;
  taking_at_ = group_->core().last_index();
  ProposeStamped(oracle_lead_.Next(plain, last_timestamp_, read_floor_), plain,
                 oracle_lead_.Behind(now));
  return true;
}

void Replica::AskOracleAhead() {
  if (std::exchange(asking_ahead_, true)) return;
  world_.timestamps->Take(
      1, world_.clock->Now() + kOracleWithin,
      [weak = weak_from_this(), term = group_->core().term(), asked = world_.clock->Now(),
       after = group_->core().last_index()](const StatusOr<Timestamp>& given) {
        const std::shared_ptr<Replica> replica = weak.lock();
        if (!replica) return;
        replica->group_->Post([replica, term, asked, after, given] {
          replica->asking_ahead_ = false;
          if (term != replica->group_->core().term() || after < replica->last_control_) return;
          const MonoTime now = replica->world_.clock->Now();
          if (given.ok()) {
            replica->oracle_lead_.Heard(*given, now);
            replica->oracle_lead_.Answered(asked);
          } else {
            replica->oracle_lead_.Silent(now);
          }
        });
      });
}

// Plain writes do not wait for an oracle that is silent; transactions cannot do without.
void Replica::TendOracleLead() {
  MeetOracle();
  const bool waits = taking_ != 0 && taking_for_writes_ && in_force_.asynchronous();
  if (!waits || !oracle_lead_.Heard()) return;
  const MonoTime now = world_.clock->Now();
  if (now - taking_since_ < OracleLead::kFresh) return;
  taking_ = 0;
  oracle_lead_.Silent(now);
  AnswerCollector answers;
  std::erase_if(writes_, [&](const Ticket& ticket) {
    if (!IsTxn(ticket)) return false;
    OnWritten(ticket);
    answers.Fail(ticket, Error(Reason::kNoQuorum,
                               "transactions need timestamps from the directory group, which is "
                               "not responding: see `kvctl status`"));
    return true;
  });
}

}  // namespace flotilla
