// From writes that wait to entries of the log: see shard/replica/replica.h.
//
//   writes_ ──▶ way free? ──▶ take timestamps for all that wait ──▶ entries
//
// Timestamps are asked for after the writes have come, and one question at a time is open, so that
// entries and their timestamps have one order. What comes meanwhile gathers for the next, unless it
// is the commit of a transaction that had begun before (shard/replica/spare_timestamps.h).

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/planted.h"
#include "base/timestamp.h"
#include "kv/format/command.h"
#include "kv/format/txn_command.h"
#include "shard/oracle/timestamp_oracle.h"
#include "shard/replica/replica.h"
#include "shard/request/answers.h"

namespace flotilla {
namespace {

// Bounds of one log entry; a single larger command still fits by itself.
constexpr std::size_t kEntryBytesMax = 1 << 20;
constexpr std::size_t kEntryCommandsMax = 2048;
// What a deletion of ranges counts for: an entry is applied in one go, and each of these may write
// as many rows as a command is allowed to.
constexpr std::size_t kRangesBytes = kEntryBytesMax / 8;
// Own entries on their way before small batches wait for company: what arrives while the disk works
// goes into the next entry, and a lone request finds the way free.
constexpr std::uint64_t kEntriesInFlight = 2;
// The same of commits that others may wait for.
constexpr std::uint64_t kBegunInFlight = 4;
// Timestamps beyond those that are needed, for transactions that are about to commit.
constexpr std::uint64_t kSpareTimestamps = 256;
// How long writes wait for the oracle.
constexpr Duration kTimestampsWithin = std::chrono::seconds(2);
// How far past its key's expiry the leader lets replicated time fall behind.
constexpr std::uint64_t kExpirySlackMs = 5;
// From so long before a key's expiry on the leader is awake.
constexpr std::uint64_t kExpiryNearMs = 2000;
// Between looks whether the oracle's time has come to an expiry, by whose clock it has not.
constexpr std::uint64_t kExpiryPauseMsMax = 1000;
// Between entries that make the same keys expire.
constexpr Duration kExpireAgainPause = std::chrono::milliseconds(100);
// Between looks for requests that nobody waits for any more.
constexpr Duration kForgetPause = std::chrono::milliseconds(100);

const Bytes& CommandOf(const Ticket& write) {
  return std::get<WriteCall>(write.request().call).command;
}

// A TTL counts from the write's timestamp. If that is `behind` the time, the TTL grows by as much.
void AddCommand(kv::CommandBatchWriter& writer, std::string_view encoded, Duration behind) {
  kv::CommandView command;
  bool extended = false;
  if (behind > Duration(0) && kv::DecodeCommand(encoded, command).ok()) {
    const auto behind_ms =
        static_cast<std::uint64_t>(std::chrono::ceil<std::chrono::milliseconds>(behind).count());
    for (kv::WriteOp& op : command.ops) {
      if (op.ttl_ms == 0) continue;
      op.ttl_ms = std::max(op.ttl_ms, op.ttl_ms + behind_ms);
      extended = true;
    }
  }
  if (extended && kv::ValidateCommand(command).ok()) {
    writer.Add(kv::EncodeCommand(command));
  } else {
    writer.Add(encoded);
  }
}

}  // namespace

// The proposal of one entry: command i of its batch answers ticket i.
class Replica::EntryProposal final : public kv::WriteProposal {
 public:
  EntryProposal(Replica* replica, std::vector<Ticket> tickets)
      : replica_(replica), tickets_(std::move(tickets)) {}

  void Complete(std::vector<kv::WriteResult> results) override {
    if (results.size() != tickets_.size()) {
      // A copy of this node has led the same term, and its entry was committed at this index.
      Fail(Error(Reason::kOutcomeUnknown,
                 "another log entry replaced the write: retry it with the same client id and "
                 "sequence number"));
      return;
    }
    std::vector<Ticket> reads;
    AnswerCollector answers;
    for (std::size_t i = 0; i < results.size(); ++i) {
      const kv::WriteResult& result = results[i];
      if (result.outcome == kv::WriteOutcome::kApplied) {
        for (Ticket& next : replica_->OnWriteApplied(tickets_[i])) reads.push_back(std::move(next));
      } else {
        replica_->OnWritten(tickets_[i]);
        if (result.outcome != kv::WriteOutcome::kRepeated) {
          replica_->OnRefused(tickets_[i], first_ + i);
        }
      }
      if (result.outcome == kv::WriteOutcome::kLocked) {
        replica_->WaitFor(*result.obstacle, tickets_[i]);
        continue;
      }
      GatewayAnswer answer = WriteAnswer(result, replica_->store(), replica_->id_, replica_->self_);
      if (replica_->MustHold(tickets_[i], index_)) {
        replica_->Hold(index_, tickets_[i], std::move(answer));
      } else {
        answers.Add(tickets_[i], std::move(answer));
      }
    }
    // They have waited for this, and others wait for them.
    if (!reads.empty()) replica_->ReadLocal(reads);
  }

  void Fail(const Status& status) override {
    for (const Ticket& ticket : tickets_) replica_->OnWritten(ticket);
    const bool absorbed = replica_->absorbed_.load();
    if (ReasonOf(status) == Reason::kNotLeader && !absorbed) {
      // It surely did not happen: another leader may have it.
      std::vector<Ticket> tickets;
      for (Ticket& ticket : tickets_) {
        if (ticket.batch->Return(ticket.slot)) tickets.push_back(std::move(ticket));
      }
      replica_->world_.host->OnMisrouted(replica_->id_, replica_->leader(), std::move(tickets));
      return;
    }
    const Status ended = absorbed ? replica_->Ended() : status;
    AnswerCollector answers;
    for (const Ticket& ticket : tickets_) answers.Fail(ticket, ended);
  }

  std::vector<Ticket> Take() { return std::move(tickets_); }
  const std::vector<Ticket>& tickets() const { return tickets_; }
  // Where it went, before anybody applies it.
  void SetPlace(raft::Index index, Timestamp first) {
    index_ = index;
    first_ = first;
  }

 private:
  Replica* const replica_;
  raft::Index index_;
  Timestamp first_;
  std::vector<Ticket> tickets_;
};

void Replica::FailWrites(const Status& status) {
  AnswerCollector answers;
  for (const Ticket& ticket : writes_) {
    OnWritten(ticket);
    answers.Fail(ticket, status);
  }
  writes_.clear();
  if (taking_for_writes_) taking_ = 0;  // what comes for these is too old for others
}

// Followers that are down, or a full disk, may keep them waiting for ever, and each holds room that
// the node has for requests.
void Replica::ForgetAnswered() {
  const MonoTime now = world_.clock->Now();
  if (now < forget_next_) return;
  forget_next_ = now + kForgetPause;
  const auto answered = [](const Ticket& one) { return one.batch->Answered(one.slot); };
  std::erase_if(reads_, answered);
  std::erase_if(reads_as_of_, answered);
  std::erase_if(locking_, answered);
  held_.DropAnswered();
  lock_waits_.DropAnswered();
  for (auto& [context, round] : rounds_) std::erase_if(round.reads, answered);
  for (auto& [index, tickets] : reads_applying_) std::erase_if(tickets, answered);
  std::erase_if(reads_applying_, [](const auto& one) { return one.second.empty(); });
  // Timestamps that are on their way are for the first of the writes, and not for later ones.
  if (taking_ != 0) return;
  std::erase_if(writes_, [&](const Ticket& ticket) {
    if (!answered(ticket)) return false;
    OnWritten(ticket);
    return true;
  });
}

std::uint64_t Replica::EntriesInFlight() const {
  const raft::Index done = std::max(group_->core().commit(), group_->applied());
  return last_proposed_ > done ? last_proposed_ - done : 0;
}

bool Replica::WayIsFree() const {
  return EntriesInFlight() < kEntriesInFlight || writes_.size() >= kEntryCommandsMax;
}

void Replica::ProposeWrites() {
  if (DiskFull()) {
    FailWrites(
        Error(Reason::kDiskFull, fmt::format("the disk of node {}, the leader of group {}, is "
                                             "full: free disk space there; reads are still served",
                                             self_.value(), id_.value())));
    return;
  }
  ProposeBegun();
  ProposeBrought();
  while (!writes_.empty() && taking_ == 0 && WayIsFree() && !LagIsTooLarge()) {
    const std::size_t before = writes_.size();
    TakeTimestamps(std::min<std::uint64_t>(before, kTimestampsTakenMax - kSpareTimestamps));
    if (writes_.size() == before) return;  // they are under way, or the group refuses for now
  }
}

std::uint64_t Replica::GatherBegun(std::size_t begin, Timestamp at, std::uint64_t count) {
  if (locks_.empty() || in_force_.asynchronous() || begin >= writes_.size()) return 0;
  const auto first = writes_.begin() + static_cast<std::ptrdiff_t>(begin);
  std::vector<Ticket> others;
  const auto next = std::remove_if(first, writes_.end(), [&](Ticket& ticket) {
    const Bytes& command = CommandOf(ticket);
    if (kv::MayCommitAt(command.view(), at) || Planted(Plant::kSpareForLater)) return false;
    others.push_back(std::move(ticket));
    return true;
  });
  std::move(others.begin(), others.end(), next);
  return std::min(static_cast<std::uint64_t>(next - first), count);
}

void Replica::ProposeBegun() {
  spares_.Pass(std::max(last_timestamp_, read_floor_));
  // Another kind of entry may have brought later writes into the group.
  if (locks_.empty() || group_->core().last_index() != last_proposed_) spares_.Drop();
  if (spares_.empty() || taking_ != 0 || EntriesInFlight() >= kBegunInFlight) return;
  const std::uint64_t count = GatherBegun(0, spares_.next(), spares_.left());
  if (count == 0) return;
  ProposeStamped(spares_.next(), count);
  spares_.Pass(last_timestamp_);
}

// A lone commit of a transaction that has brought a timestamp goes at that, if nothing later has
// come into the group, or been read in it.
void Replica::ProposeBrought() {
  if (writes_.size() != 1 || !last_was_lone_ || taking_ != 0 || EntriesInFlight() > 0) return;
  if (in_force_.asynchronous() || world_.timestamps == nullptr) return;
  if (group_->core().last_index() != last_proposed_) return;
  const Bytes& command = CommandOf(writes_.front());
  const Timestamp brought = kv::BroughtTimestamp(command.view());
  if (!brought) return;
  settled_at_.store(0);  // before the look at what was closed
  const Timestamp read = std::max(read_floor_, Timestamp(closed_at_once_.load()));
  if (brought <= last_timestamp_) return;
  if (brought > read || Planted(Plant::kBroughtUnderReads)) ProposeStamped(brought, 1);
}

void Replica::TakeTimestamps(std::uint64_t count) {
  settled_at_.store(0);  // before the question
  if (!writes_.empty() && GoOnWithoutOracle(count)) return;
  if (in_force_.asynchronous()) group_->Wake();  // for ticks, should there be no answer
  taking_ = next_take_++;
  taking_since_ = world_.clock->Now();
  taking_for_writes_ = !writes_.empty();
  taking_at_ = group_->core().last_index();
  if (world_.timestamps == nullptr) {
    OnGranted({.number = taking_, .count = count, .first = local_timestamps_.Allocate(count)});
    return;
  }
  const std::uint64_t spare = locks_.empty() ? 0 : kSpareTimestamps;
  world_.timestamps->Take(
      count + spare, world_.clock->Now() + kTimestampsWithin,
      [weak = weak_from_this(), number = taking_, count, spare](StatusOr<Timestamp> first) {
        const std::shared_ptr<Replica> replica = weak.lock();
        if (!replica) return;
        {
          std::lock_guard lock(replica->mutex_);
          if (replica->granted_ && replica->granted_->number > number) return;
          replica->granted_ =
              Grant{.number = number, .count = count, .spare = spare, .first = std::move(first)};
        }
        replica->group_->Schedule();
      });
}

void Replica::OnGranted(const Grant& grant) {
  if (grant.number != taking_) return;  // of an earlier leadership
  taking_ = 0;
  // Another kind of entry has come between, which may have brought later writes into the group.
  if (group_->core().last_index() != taking_at_) return;
  if (!grant.first.ok()) {
    FailWrites(grant.first.status());
    return;
  }
  if (in_force_.asynchronous()) {
    oracle_lead_.Heard(*grant.first + (grant.count - 1), world_.clock->Now());
    oracle_lead_.Answered(taking_since_);
    // It had gone on without the oracle, which is about to have caught up.
    if (*grant.first <= last_timestamp_) return;
  }
  if (*grant.first <= last_timestamp_) {
    const Status status = Error(
        Reason::kInternal,
        fmt::format("the timestamp oracle gave timestamp {} to group {}, which is already at {}",
                    grant.first->value(), id_.value(), last_timestamp_.value()));
    world_.logger->error("{}", MessageOf(status));
    FailWrites(status);
    return;
  }
  if (*grant.first <= read_floor_) return;  // that was none of the oracle's; the next will do
  // Time goes on where space is low: old versions and expired keys go by it.
  if (taking_for_writes_ ? DiskFull() : group_->disk_full()) return;
  // Writes that have come since the question was asked for an expiry's sake need later ones.
  if (taking_for_writes_) {
    const std::uint64_t begun = GatherBegun(grant.count, *grant.first, grant.spare);
    spares_.Keep(*grant.first, grant.count + grant.spare);
    ProposeStamped(*grant.first, grant.count + begun);
    spares_.Pass(last_timestamp_);
  } else {
    MoveTime(*grant.first);
  }
}

// All of the first `count` writes, or their transactions, had come before the timestamps were asked
// for.
void Replica::ProposeStamped(Timestamp first, std::uint64_t count, Duration behind) {
  do {
    std::vector<Ticket> batch;
    std::size_t bytes = 0;
    while (!writes_.empty() && count > 0 && batch.size() < kEntryCommandsMax) {
      Ticket& ticket = writes_.front();
      if (!MayPropose(ticket)) {
        writes_.pop_front();
        --count;
        continue;
      }
      const Bytes& command = CommandOf(ticket);
      const std::size_t size =
          std::max(command.size(), kv::DeletesRanges(command.view()) ? kRangesBytes : 0);
      if (!batch.empty() && bytes + size > kEntryBytesMax) break;
      if (ticket.batch->Begin(ticket.slot)) {
        bytes += size;
        batch.push_back(std::move(ticket));
      }
      writes_.pop_front();
      --count;
    }
    if (batch.empty()) return;
    const std::size_t size = batch.size();
    if (!ProposeEntry(first, std::move(batch), behind)) return;
    first = first + size;
  } while (count > 0 && !writes_.empty() && WayIsFree() && !LagIsTooLarge());
}

bool Replica::ProposeEntry(Timestamp first, std::vector<Ticket> tickets, Duration behind) {
  if (first <= last_timestamp_) {
    // Counting on from a huge timestamp, which only a confused peer can have sent, has overflowed.
    const Status status =
        Error(Reason::kInternal, fmt::format("group {} has no timestamp above {} for a write",
                                             id_.value(), last_timestamp_.value()));
    AnswerCollector answers;
    for (const Ticket& ticket : tickets) {
      OnWritten(ticket);
      answers.Fail(ticket, status);
    }
    return false;
  }
  const Timestamp last = first + (tickets.empty() ? 0 : tickets.size() - 1);
  std::size_t command_bytes = 0;
  for (const Ticket& ticket : tickets) command_bytes += CommandOf(ticket).size();
  kv::CommandBatchWriter writer(first);
  writer.Reserve(tickets.size(), command_bytes);
  for (const Ticket& ticket : tickets) AddCommand(writer, CommandOf(ticket).view(), behind);
  last_was_lone_ = tickets.size() == 1;
  HurryFor(tickets);
  auto entry = std::make_unique<EntryProposal>(this, std::move(tickets));
  EntryProposal* const raw = entry.get();
  std::unique_ptr<raft::Proposal> proposal = std::move(entry);
  Bytes batch = std::move(writer).Finish();
  const std::size_t bytes = batch.size();
  const raft::ProposeResult result = group_->Propose(std::move(batch), proposal);
  if (result.first) {
    raw->SetPlace(*result.first, first);
    if (in_force_.asynchronous()) lag_.Proposed(*result.first, bytes, world_.clock->Now());
    last_proposed_ = *result.first;
    last_timestamp_ = last;
    LetNextBegin(first, *result.first, raw->tickets());
    return true;
  }
  std::vector<Ticket> refused = raw->Take();
  if (result.refusal == raft::ProposeRefusal::kTooMuchInFlight) {
    AnswerCollector answers;
    for (const Ticket& ticket : refused) {
      OnWritten(ticket);
      answers.Fail(ticket, Error(Reason::kOverloaded,
                                 fmt::format("group {} has too many unreplicated bytes: slow down "
                                             "and try again",
                                             id_.value())));
    }
    return true;
  }
  // Leadership is moving: they wait here until it has settled.
  std::reverse(refused.begin(), refused.end());
  for (Ticket& ticket : refused) {
    if (ticket.batch->Return(ticket.slot)) writes_.push_front(std::move(ticket));
  }
  return false;
}

void Replica::MoveTimeTo(std::uint64_t ms) {
  time_wanted_ms_.store(ms);
  group_->Post([replica = shared_from_this()] { replica->group_->Wake(); });
}

std::uint64_t Replica::TimeWantedMs() const {
  const std::uint64_t expiry = store_->next_expiry_ms();
  const std::uint64_t wanted = time_wanted_ms_.load();
  // A group that is frozen stands still.
  if (wanted <= MillisecondsOf(store_->last_timestamp()) || store_->members_fixed()) return expiry;
  return expiry == 0 ? wanted : std::min(expiry, wanted);
}

bool Replica::ExpiryIsNear() const {
  const std::uint64_t next_ms = TimeWantedMs();
  if (next_ms == 0) return false;
  const std::uint64_t now_ms = MillisecondsOf(world_.clock->WallNow());
  return now_ms + kExpiryNearMs >= next_ms;
}

// Keys expire in replicated time: an empty entry moves it past an expiry that has come.
void Replica::ProposeExpiry() {
  const std::uint64_t next_ms = TimeWantedMs();
  if (next_ms == 0 || taking_ != 0) return;
  const std::uint64_t now_ms = MillisecondsOf(world_.clock->WallNow());
  if (now_ms < next_ms + kExpirySlackMs || group_->disk_full()) return;
  if (last_proposed_ > group_->applied()) return;  // that entry moves the time as well
  const MonoTime now = world_.clock->Now();
  if (now < expiry_not_before_) return;
  // The last one has left some: there were many, or a transaction has them locked.
  if (next_ms <= expiry_proposed_ms_ && now < expiry_proposed_at_ + kExpireAgainPause) return;
  if (!in_force_.asynchronous() || world_.timestamps == nullptr) {
    TakeTimestamps(1);
  } else if (oracle_lead_.Fresh(now)) {
    MoveTime(oracle_lead_.Next(1, last_timestamp_, read_floor_));
  } else {
    AskOracleAhead();  // writes, which can do without the oracle, do not wait for this
  }
}

void Replica::MoveTime(Timestamp to) {
  const std::uint64_t next_ms = TimeWantedMs();
  const std::uint64_t to_ms = MillisecondsOf(to);
  if (next_ms == 0) return;
  // Somebody wants the time of now, whatever his clock says that it is.
  const bool wanted = time_wanted_ms_.exchange(0) == next_ms;
  if (to_ms < next_ms && !wanted) {
    const std::uint64_t pause_ms = std::min(next_ms - to_ms, kExpiryPauseMsMax);
    expiry_not_before_ = world_.clock->Now() + std::chrono::milliseconds(pause_ms);
    return;
  }
  expiry_proposed_ms_ = to_ms;
  expiry_proposed_at_ = world_.clock->Now();
  ProposeEntry(to, {});
}

}  // namespace flotilla
