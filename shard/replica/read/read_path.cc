#include "shard/replica/read/read_path.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "base/planted.h"
#include "kv/format/key_codec.h"
#include "shard/request/answers.h"
#include "shard/request/disk_reads.h"
#include "shard/request/long_reads.h"
#include "shard/request/request_kinds.h"

namespace flotilla {
namespace {

// With this many rounds in flight, further reads wait and form a larger batch.
constexpr std::size_t kReadRoundsInFlight = 4;
// Behind a round with this many reads, the next grows until that one ends or is this old. A busy
// leader thus needs fewer rounds, and one with distant followers still overlaps them.
constexpr std::size_t kLargeRoundReads = 16;
constexpr Duration kLargeRoundLead = std::chrono::milliseconds(2);
// The number of reads in one task of the pool.
constexpr std::size_t kReadPortion = 128;
// How long reads wait for a follower to catch up before they go to the leader.
constexpr Duration kApplyPatience = std::chrono::milliseconds(50);

Status NothingConfirmed(GroupId group) {
  return Error(Reason::kConsistencyUnavailable,
               fmt::format("group {} replicates asynchronously and cannot confirm that a read is "
                           "up to date: leave the consistency unset to read the leader's state, or "
                           "use SESSION, BOUNDED, EVENTUAL or SNAPSHOT",
                           group.value()));
}

// Marks reads as not begun, and moves those that have no response yet to `open`.
void ReturnReads(std::vector<Ticket>& reads, std::vector<Ticket>& open) {
  for (Ticket& read : reads) {
    if (read.batch->Return(read.slot)) open.push_back(std::move(read));
  }
}

void FailReads(std::vector<Ticket>& reads, const Status& status, AnswerCollector& answers) {
  for (const Ticket& read : reads) answers.Fail(read, status);
  reads.clear();
}

// `requests` are confirmations or closes.
template <class Request, class Result>
void CompleteAll(std::vector<Request>& requests, const Result& result) {
  for (Request& request : std::exchange(requests, {})) request.done(result);
}

}  // namespace

ReadPath::ReadPath(raft::Group& group, const Leadership& leadership,
                   ConcurrencyManager& concurrency, EarlyReadTracker& early_reads,
                   ReadEvaluator& evaluator, ClosedTimes& closed, Executor& executor,
                   const Clock& clock)
    : group_(group),
      leadership_(leadership),
      concurrency_(concurrency),
      early_reads_(early_reads),
      evaluator_(evaluator),
      closed_(closed),
      executor_(executor),
      clock_(clock) {}

void ReadPath::AddRead(Ticket read) {
  if (std::holds_alternative<SnapshotIndexCall>(read.request().call)) {
    group_.AnnounceCommitsTo(read.batch->sender().node);
  }
  std::vector<Ticket>& queue = AsOf(read.request()) ? snapshot_ : ready_.reads;
  queue.push_back(std::move(read));
}

void ReadPath::Add(std::vector<Confirm> confirms, std::vector<Close> closes) {
  for (Confirm& confirm : confirms) ready_.confirms.push_back(std::move(confirm));
  for (Close& close : closes) closes_.push_back(std::move(close));
}

void ReadPath::TakeLocks(raft::Index last_proposed) {
  AnswerCollector answers;
  for (Ticket& read : std::exchange(locking_, {})) {
    if (read.batch->Answered(read.slot)) continue;
    if (ExecutionPathOf(read.request()) == ExecutionPath::kLockingGet) {
      const raft::LogEnd arrival{.term = group_.core().term(), .index = group_.core().last_index()};
      if (!concurrency_.AcquireKeys(read, answers, arrival)) continue;
      if (early_reads_.TryAnswer(read, answers)) continue;
    } else if (!concurrency_.Acquire(read, {}, answers)) {
      continue;  // A scan has no keys yet, but its transaction may have ended.
    }
    ready_.after = std::max(ready_.after, last_proposed);
    ready_.reads.push_back(std::move(read));
  }
}

void ReadPath::ServeSnapshotsUpTo(Timestamp applied) {
  if (snapshot_.empty()) return;
  applied = std::max(applied, closed_.At(group_.applied()).timestamp);
  std::vector<Ticket> complete;
  std::erase_if(snapshot_, [&](Ticket& read) {
    if (AsOf(read.request()) > applied) return false;
    if (read.batch->Begin(read.slot)) complete.push_back(std::move(read));
    return true;
  });
  Serve(std::move(complete));
}

Timestamp ReadPath::AdmitSnapshotReads(raft::Index after, Timestamp proposed) {
  Timestamp largest;
  std::erase_if(snapshot_, [&](Ticket& read) {
    if (AsOf(read.request()) <= proposed) return false;
    largest = std::max(largest, AsOf(read.request()));
    ready_.reads.push_back(std::move(read));
    return true;
  });
  if (largest && !Planted(Plant::kAsOfNotAwaited)) ready_.after = after;
  return largest;
}

Timestamp ReadPath::AdmitCloses(raft::Index index) {
  Timestamp largest;
  for (Close& close : std::exchange(closes_, {})) {
    largest = std::max(largest, close.at);
    if (Planted(Plant::kCloseUnconfirmed)) {
      close.done(index);
      continue;
    }
    ready_.confirms.push_back(
        {.asker = close.asker,
         .done = [index, done = std::move(close.done)](const StatusOr<raft::Term>& term) mutable {
           done(term.ok() ? StatusOr<raft::Index>(index) : term.status());
         }});
  }
  return largest;
}

bool ReadPath::FollowsLargeRound() const {
  return rounds_.contains(large_round_.context) &&
         clock_.Now() < large_round_.begun + kLargeRoundLead;
}

void ReadPath::StartRound(bool asynchronous) {
  if (Planted(Plant::kOracleUnconfirmed)) CompleteAll(ready_.confirms, group_.core().term());
  ConfirmByAskers();
  if (asynchronous) ServeWithoutQuorum();
  if (ready_.reads.empty() && ready_.confirms.empty()) return;
  if (rounds_.size() >= kReadRoundsInFlight + group_.core().ExtraInFlight()) return;
  if (ready_.confirms.empty() && FollowsLargeRound()) return;
  const std::uint64_t context = next_round_++;
  Round& round = rounds_[context];
  if (ready_.reads.size() >= kLargeRoundReads) large_round_ = {context, clock_.Now()};
  round.reads.reserve(ready_.reads.size());
  for (Ticket& read : ready_.reads) {
    if (read.batch->Begin(read.slot)) round.reads.push_back(std::move(read));
  }
  ready_.reads.clear();
  round.confirms.swap(ready_.confirms);
  round.after = std::exchange(ready_.after, raft::Index());
  if (leadership_.leads() && !round.reads.empty()) {
    // The followers of an active group notice soon if this node fails.
    group_.Wake();
    group_.KeepAwake();
  }
  group_.ReadIndex(context);
}

bool ReadPath::CompletesQuorum(const OracleAsker& asker) const {
  const raft::Core& core = group_.core();
  return asker.term == core.term() &&
         (LeaderAndAskerAreMajority(core.configuration(), leadership_.self(), asker.node) ||
          Planted(Plant::kSenderIsQuorum));
}

void ReadPath::ConfirmBySenders(const TimestampSequencer& sequencer) {
  Round round{.reads = {}, .confirms = {}, .after = ready_.after};
  const auto take = [&](Ticket& read) {
    if (!CompletesQuorum(read.batch->sender())) return false;
    if (read.batch->Begin(read.slot)) round.reads.push_back(std::move(read));
    return true;
  };
  std::erase_if(ready_.reads, take);
  if (ready_.reads.empty()) ready_.after = raft::Index();
  // Later entries have larger timestamps, so these need no admission.
  std::erase_if(snapshot_, [&](Ticket& read) {
    const Timestamp at = AsOf(read.request());
    if (at > sequencer.last_timestamp() || !take(read)) return false;
    if (!Planted(Plant::kForwardedReadUnawaited))
      round.after = std::max(round.after, sequencer.LastEntryUpTo(at));
    return true;
  });
  if (round.reads.empty()) return;
  group_.Wake();
  group_.KeepAwake();
  ServeConfirmed(group_.core().commit(), std::move(round));
}

void ReadPath::ConfirmByAskers() {
  for (Confirm& confirm : std::exchange(ready_.confirms, {})) {
    if (CompletesQuorum(confirm.asker)) {
      confirm.done(group_.core().term());
    } else {
      ready_.confirms.push_back(std::move(confirm));
    }
  }
}

// An asynchronous leader responds from its own state without confirming that it still leads. But
// what a transaction has read must still exist when it commits, so its reads wait for the quorum,
// as do all snapshot reads.
void ReadPath::ServeWithoutQuorum() {
  std::vector<Ticket> local;
  AnswerCollector answers;
  std::erase_if(ready_.reads, [&](Ticket& read) {
    const GatewayRequest& request = read.request();
    const ExecutionPath path = ExecutionPathOf(request);
    if (path == ExecutionPath::kTxnRecord) return false;
    if (request.read_by == ReadBy::kConfirmed) {
      answers.Fail(read, NothingConfirmed(leadership_.id()));
      return true;
    }
    if (path != ExecutionPath::kRead || AsOf(request)) return false;
    if (read.batch->Begin(read.slot)) local.push_back(std::move(read));
    return true;
  });
  if (!ready_.reads.empty()) group_.Hurry();
  Serve(std::move(local));
}

void ReadPath::ServeNearest(absl::FunctionRef<std::optional<raft::Index>(Timestamp)> index_for) {
  std::map<raft::Index, std::vector<Ticket>> by_index;
  std::erase_if(snapshot_, [&](Ticket& read) {
    if (read.request().read_by != ReadBy::kNearest) return false;
    const std::optional<raft::Index> index = index_for(AsOf(read.request()));
    if (index && read.batch->Begin(read.slot)) by_index[*index].push_back(std::move(read));
    return index.has_value();
  });
  for (auto& [index, reads] : by_index) {
    ServeAt(Planted(Plant::kLocalReadUnawaited) ? raft::Index() : index, std::move(reads));
  }
}

std::vector<Ticket> ReadPath::TakeLeaderOnly() {
  if (!ready_.confirms.empty() || !closes_.empty()) {
    const Status status = leadership_.NotLeader();
    CompleteAll(ready_.confirms, status);
    CompleteAll(closes_, status);
  }
  std::vector<Ticket> taken;
  std::erase_if(ready_.reads, [&](Ticket& read) {
    if (MayFollowerRead(read.request())) return false;
    taken.push_back(std::move(read));
    return true;
  });
  for (Ticket& read : std::exchange(snapshot_, {})) taken.push_back(std::move(read));
  for (Ticket& read : std::exchange(locking_, {})) taken.push_back(std::move(read));
  return taken;
}

void ReadPath::RunAsFollower(bool asynchronous) {
  ready_.after = raft::Index();  // It refers to what this node proposed as the leader.
  StartRound(asynchronous);
  if (awaits_apply() && clock_.Now() - applying_since_ > kApplyPatience) {
    RedirectApplying(raft::Index());
  }
}

void ReadPath::OnConfirmed(const raft::ReadConfirmed& read) {
  auto found = rounds_.extract(read.context);
  if (found.empty()) return;
  Round& round = found.mapped();
  if (!ready_.reads.empty() || !ready_.confirms.empty()) group_.Schedule();
  CompleteAll(round.confirms, group_.core().term());
  ServeConfirmed(read.index, std::move(round));
}

void ReadPath::ServeConfirmed(raft::Index read_index, Round round) {
  std::vector<Ticket> later;
  if (round.after > read_index) {
    std::erase_if(round.reads, [&](Ticket& one) {
      if (!DependsOnProposals(one.request())) return false;
      later.push_back(std::move(one));
      return true;
    });
  }
  ServeAt(read_index, std::move(round.reads));
  ServeAt(round.after, std::move(later));
}

bool ReadPath::DependsOnProposals(const GatewayRequest& request) {
  if (ExecutionPathOf(request) != ExecutionPath::kLockingGet) {
    return AsOf(request) || LockOf(request) != nullptr;
  }
  const auto& get = std::get<BatchGetCall>(request.call);
  return std::ranges::any_of(get.keys, [&](const std::string& key) {
    return early_reads_.in_flight().MayWrite(kv::EncodeKey(get.keyspace, key));
  });
}

void ReadPath::ServeAt(raft::Index index, std::vector<Ticket> reads) {
  if (reads.empty()) return;
  if (index <= std::min(group_.applied(), group_.core().commit()) ||
      Planted(Plant::kReadBeforeApplied)) {
    Serve(std::move(reads));
    return;
  }
  if (applying_.empty()) applying_since_ = clock_.Now();
  group_.OnRead();
  applying_.emplace(index, std::move(reads));
}

void ReadPath::OnRefused(const raft::ReadRefused& read) {
  auto found = rounds_.extract(read.context);
  if (found.empty()) return;
  CompleteAll(found.mapped().confirms, leadership_.NotLeader());
  std::vector<Ticket> open;
  ReturnReads(found.mapped().reads, open);
  leadership_.Redirect(std::move(open));
}

void ReadPath::OnApplied(raft::Index index) {
  early_reads_.in_flight().Drop(index);
  // An asynchronous leader may have applied more than is committed.
  const raft::Index readable = std::min(index, group_.core().commit());
  while (!applying_.empty() && applying_.begin()->first <= readable) {
    Serve(std::move(applying_.begin()->second));
    applying_.erase(applying_.begin());
    if (!applying_.empty()) applying_since_ = clock_.Now();
  }
}

void ReadPath::Serve(std::vector<Ticket> reads) {
  // Further pages at the same timestamp need no confirmation.
  Timestamp served;
  for (const Ticket& read : reads) {
    if (read.request().read_by == ReadBy::kNearest) served = std::max(served, AsOf(read.request()));
  }
  if (served && served > closed_.At(group_.applied()).timestamp) {
    closed_.Note({.index = group_.applied(), .timestamp = served});
  }
  std::erase_if(reads, [this](Ticket& read) {
    if (!ReadsMuch(read.request())) return false;
    PostLongRead(executor_, read.request(), clock_.Now(),
                 [this, hold = group_.Hold(), read] { evaluator_.Evaluate({read}); });
    return true;
  });
  // Portions let several threads share a large batch.
  for (std::size_t next = 0; next < reads.size(); next += kReadPortion) {
    const auto begin = std::make_move_iterator(reads.begin()) + static_cast<std::ptrdiff_t>(next);
    const auto end =
        begin + static_cast<std::ptrdiff_t>(std::min(kReadPortion, reads.size() - next));
    executor_.Post([this, hold = group_.Hold(), portion = std::vector<Ticket>(begin, end)] {
      std::vector<Ticket> not_in_memory;
      evaluator_.Evaluate(portion, &not_in_memory);
      if (not_in_memory.empty()) return;
      PostDiskReads(executor_, std::move(not_in_memory),
                    [this, hold](const std::vector<Ticket>& part) { evaluator_.Evaluate(part); });
    });
  }
}

void ReadPath::RedirectApplying(raft::Index from) {
  const auto first = applying_.lower_bound(from);
  std::vector<Ticket> open;
  for (auto one = first; one != applying_.end(); ++one) ReturnReads(one->second, open);
  applying_.erase(first, applying_.end());
  leadership_.Redirect(std::move(open));
}

void ReadPath::DropAnswered() {
  const auto answered = [](const Ticket& read) { return read.batch->Answered(read.slot); };
  std::erase_if(ready_.reads, answered);
  std::erase_if(snapshot_, answered);
  std::erase_if(locking_, answered);
  for (auto& [context, round] : rounds_) std::erase_if(round.reads, answered);
  for (auto& [index, reads] : applying_) std::erase_if(reads, answered);
  std::erase_if(applying_, [](const auto& one) { return one.second.empty(); });
}

void ReadPath::FailQueued(const Status& status, AnswerCollector& answers) {
  FailReads(ready_.reads, status, answers);
  FailReads(snapshot_, status, answers);
}

void ReadPath::Stop(const Status& status, AnswerCollector& answers) {
  FailQueued(status, answers);
  FailReads(locking_, status, answers);
  for (auto& [context, round] : std::exchange(rounds_, {})) {
    FailReads(round.reads, status, answers);
    CompleteAll(round.confirms, status);
  }
  CompleteAll(ready_.confirms, status);
  CompleteAll(closes_, status);
  for (auto& [index, reads] : std::exchange(applying_, {})) FailReads(reads, status, answers);
}

}  // namespace flotilla
