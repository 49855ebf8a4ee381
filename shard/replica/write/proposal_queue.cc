#include "shard/replica/write/proposal_queue.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "kv/format/command.h"
#include "kv/format/txn_command.h"

namespace flotilla {
namespace {

// The bounds of one log entry. A single larger command gets an entry of its own.
constexpr std::size_t kEntryBytesMax = 1 << 20;
constexpr std::size_t kEntryCommandsMax = 2048;
// The size that a range deletion counts as. An entry is applied in one piece, and each range
// deletion may write as many rows as a command is allowed to.
constexpr std::size_t kRangesBytes = kEntryBytesMax / 8;
// The same for a comparison of a range, which reads far fewer rows at most.
constexpr std::size_t kComparedRangesBytes = kEntryBytesMax / 128;
// With this many entries in flight, small batches wait: what arrives while the disk is busy goes
// into the next entry.
constexpr std::uint64_t kEntriesInFlight = 2;
// On a slow disk that would make a write miss the next sync, and larger batches gain nothing.
constexpr std::uint64_t kSlowEntriesInFlight = 32;

// How much of an entry the command uses up. An ingestion must be alone in its entry.
std::size_t EntryBytesOf(std::string_view command) {
  if (kv::IsIngestCommand(command)) return kEntryBytesMax + 1;
  if (kv::DeletesRanges(command)) return std::max(command.size(), kRangesBytes);
  return std::max(command.size(), kv::ComparesRanges(command) ? kComparedRangesBytes : 0);
}

bool IsTxnStep(const Ticket& write) { return kv::IsTxnCommand(write.command()); }

std::uint64_t TimestampsOfAll(const std::vector<Ticket>& writes) {
  std::uint64_t timestamps = 0;
  for (const Ticket& write : writes) timestamps += kv::TimestampsOf(write.command());
  return timestamps;
}

Timestamp FloorOfAll(const std::vector<Ticket>& steps) {
  Timestamp floor;
  for (const Ticket& step : steps) {
    floor = std::max(floor, kv::UntimedFloor(step.command()).value_or(Timestamp()));
  }
  return floor;
}

// A TTL counts from the write's timestamp. If that is `behind` the time, the TTL grows by as much.
// Returns nothing if the command stays as it is.
std::optional<std::string> ExtendTtls(std::string_view encoded, Duration behind) {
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
  if (!extended || !kv::ValidateCommand(command).ok()) return std::nullopt;
  return kv::EncodeCommand(command);
}

Bytes EncodeWriteEntry(Timestamp first, const std::vector<Ticket>& writes, Duration behind) {
  kv::CommandBatchWriter* const prepared = writes.size() == 1 ? writes[0].entry.get() : nullptr;
  if (prepared != nullptr && prepared->count() == 1 && !ExtendTtls(writes[0].command(), behind)) {
    return prepared->FinishAt(first);
  }
  std::size_t command_bytes = 0;
  for (const Ticket& write : writes) command_bytes += write.command().size();
  kv::CommandBatchWriter writer(first);
  writer.Reserve(writes.size(), command_bytes);
  for (const Ticket& write : writes) {
    const std::optional<std::string> extended = ExtendTtls(write.command(), behind);
    writer.Add(extended ? std::string_view(*extended) : write.command());
  }
  return std::move(writer).Finish();
}

class EntryProposal final : public kv::WriteProposal {
 public:
  EntryProposal(WriteResponder& responder, WriteResponder::Entry entry)
      : responder_(responder), entry_(std::move(entry)) {}

  void Complete(std::vector<kv::WriteResult> results) override {
    responder_.Complete(entry_, results);
  }
  void Fail(const Status& status) override { responder_.Fail(entry_, status); }
  WriteResponder::Entry& entry() { return entry_; }

 private:
  WriteResponder& responder_;
  WriteResponder::Entry entry_;
};

}  // namespace

ProposalQueue::ProposalQueue(GroupId id, raft::Group& group, TimestampSequencer& sequencer,
                             ConcurrencyManager& concurrency, EarlyReadTracker& early_reads,
                             AsyncReplication& async, WriteResponder& responder)
    : id_(id),
      group_(group),
      sequencer_(sequencer),
      concurrency_(concurrency),
      early_reads_(early_reads),
      async_(async),
      responder_(responder) {}

ProposalQueue::Prefix ProposalQueue::PrefixWithin(std::uint64_t timestamps_max,
                                                  std::uint64_t added_by) const {
  // They are at the back, except for commits that may use an earlier timestamp anyway.
  const std::uint64_t later =
      Planted(Plant::kSpareForLater) ? 0 : added_ - std::min(added_, added_by);
  Prefix prefix;
  for (const Ticket& write : writes_) {
    const std::uint64_t timestamps = prefix.timestamps + kv::TimestampsOf(write.command());
    if (timestamps > timestamps_max || prefix.writes + later >= writes_.size()) break;
    prefix = {.writes = prefix.writes + 1, .timestamps = timestamps};
  }
  return prefix;
}

std::uint64_t ProposalQueue::CountLeadingPlain(std::uint64_t count) const {
  const auto end = writes_.begin() + static_cast<std::ptrdiff_t>(count);
  return static_cast<std::uint64_t>(std::find_if(writes_.begin(), end, IsTxnStep) -
                                    writes_.begin());
}

std::uint64_t ProposalQueue::EntriesInFlight() const {
  const raft::Index done = std::max(group_.core().commit(), group_.applied());
  return sequencer_.last_proposed() > done ? sequencer_.last_proposed() - done : 0;
}

bool ProposalQueue::AdmitEntry(bool long_ago) {
  const std::uint64_t in_flight_max =
      (long_ago ? kSlowEntriesInFlight : kEntriesInFlight) + group_.core().ExtraInFlight();
  if (EntriesInFlight() >= in_flight_max && writes_.size() < kEntryCommandsMax) return false;
  if (!async_.LagBoundReached()) return true;
  group_.Hurry();
  if (const Status refusal = async_.LagRefusal(); !refusal.ok()) FailAll(refusal);
  return false;
}

std::uint64_t ProposalQueue::MoveUpCommits(std::size_t begin, Timestamp at, std::uint64_t limit) {
  if (concurrency_.locks().empty() || async_.enabled() || begin >= writes_.size()) return 0;
  const auto first = writes_.begin() + static_cast<std::ptrdiff_t>(begin);
  std::vector<Ticket> others;
  const auto next = std::remove_if(first, writes_.end(), [&](Ticket& write) {
    if (kv::MayCommitAt(write.command(), at) || Planted(Plant::kSpareForLater)) return false;
    others.push_back(std::move(write));
    return true;
  });
  std::move(others.begin(), others.end(), next);
  return std::min(static_cast<std::uint64_t>(next - first), limit);
}

std::vector<Ticket> ProposalQueue::TakeBatch(std::deque<Ticket>& queue, std::uint64_t& count) {
  std::vector<Ticket> batch;
  std::size_t bytes = 0;
  for (; !queue.empty() && count > 0 && batch.size() < kEntryCommandsMax; --count) {
    Ticket& write = queue.front();
    if (concurrency_.AdmitWrite(write)) {
      const std::size_t size = EntryBytesOf(write.command());
      if (!batch.empty() && bytes + size > kEntryBytesMax) break;
      if (write.batch->Begin(write.slot)) {
        bytes += size;
        batch.push_back(std::move(write));
      }
    }
    queue.pop_front();
  }
  return batch;
}

void ProposalQueue::ProposeUntimed() {
  if (untimed_.empty()) return;
  if (!sequencer_.allows_untimed() || group_.disk_full()) {
    for (Ticket& step : std::exchange(untimed_, {})) Add(std::move(step));
  }
  for (std::uint64_t count = untimed_.size(); count > 0 && AdmitEntry(/*long_ago=*/true);) {
    std::vector<Ticket> batch = TakeBatch(untimed_, count);
    if (batch.empty() || !ProposeEntry(Timestamp(), std::move(batch), {})) return;
  }
}

void ProposalQueue::Propose(Timestamp first, std::uint64_t count, Duration behind) {
  do {
    std::vector<Ticket> batch = TakeBatch(writes_, count);
    if (batch.empty()) return;
    const std::uint64_t timestamps = TimestampsOfAll(batch);
    if (!ProposeEntry(first, std::move(batch), behind)) return;
    first = first + timestamps;
  } while (count > 0 && !writes_.empty() && AdmitEntry());
}

bool ProposalQueue::ProposeEntry(Timestamp first, std::vector<Ticket> writes, Duration behind) {
  // An asynchronous leader's timestamp may have overflowed to zero.
  const bool untimed = !first && sequencer_.allows_untimed();
  if (const Status status = untimed ? Status() : sequencer_.BeginEntry(first, writes.size());
      !status.ok()) {
    AnswerCollector answers;
    for (const Ticket& write : writes) Fail(write, status, answers);
    return false;
  }
  const Bytes payload = EncodeWriteEntry(first, writes, behind);
  // Transactions wait for the quorum even in an asynchronous group.
  if (async_.enabled() && std::ranges::any_of(writes, IsTxnStep)) group_.Hurry();
  auto owned = std::make_unique<EntryProposal>(
      responder_, WriteResponder::Entry{.first = first, .writes = std::move(writes)});
  // The group does not apply the entry before this run ends, so the reference stays valid.
  WriteResponder::Entry& entry = owned->entry();
  std::unique_ptr<raft::Proposal> proposal = std::move(owned);
  const raft::ProposeResult result = group_.Propose(payload, proposal);
  if (result.first) {
    entry.index = *result.first;
    async_.OnProposed(entry.index, payload.size());
    early_reads_.in_flight().Add(entry.index, payload);
    if (untimed) {
      sequencer_.OnUntimedProposed(entry.index, FloorOfAll(entry.writes));
    } else {
      sequencer_.OnEntryProposed(entry.index, first, TimestampsOfAll(entry.writes));
    }
    if (sequencer_.timestamps_are_unique()) {
      early_reads_.OnProposed(entry.index, first, entry.writes);
    } else {
      early_reads_.Clear();
    }
    return true;
  }
  if (result.refusal == raft::ProposeRefusal::kTooMuchInFlight) {
    const Status status =
        Error(Reason::kOverloaded,
              fmt::format("group {} has too many unreplicated bytes: slow down and try again",
                          id_.value()));
    AnswerCollector answers;
    for (const Ticket& write : entry.writes) Fail(write, status, answers);
    return true;
  }
  // Leadership is being transferred. The writes wait here for the outcome.
  for (auto write = entry.writes.rbegin(); write != entry.writes.rend(); ++write) {
    if (write->batch->Return(write->slot))
      (untimed ? untimed_ : writes_).push_front(std::move(*write));
  }
  return false;
}

void ProposalQueue::Fail(const Ticket& write, const Status& status, AnswerCollector& answers) {
  concurrency_.OnWriteEnded(write);
  answers.Fail(write, status);
}

void ProposalQueue::FailAll(const Status& status) {
  AnswerCollector answers;
  for (const Ticket& write : writes_) Fail(write, status, answers);
  writes_.clear();
  sequencer_.CancelRequestForWrites();
}

void ProposalQueue::FailTxns(const Status& status) {
  AnswerCollector answers;
  std::erase_if(writes_, [&](const Ticket& write) {
    if (!IsTxnStep(write)) return false;
    Fail(write, status, answers);
    return true;
  });
}

void ProposalQueue::DropAnswered() {
  const auto drop = [this](const Ticket& write) {
    if (!write.batch->Answered(write.slot)) return false;
    concurrency_.OnWriteEnded(write);
    return true;
  };
  std::erase_if(untimed_, drop);
  // While a request is open, later writes must not move up.
  if (!sequencer_.request_open()) std::erase_if(writes_, drop);
}

void ProposalQueue::MoveAllTo(std::vector<Ticket>& tickets) {
  for (std::deque<Ticket>* const queue : {&untimed_, &writes_}) {
    for (Ticket& write : *queue) tickets.push_back(std::move(write));
    queue->clear();
  }
}

}  // namespace flotilla
