#include "shard/replica/read/tail_reads.h"

#include "base/planted.h"

namespace flotilla {

void TailReads::Run() {
  if (parked_.empty()) return;
  AnswerCollector answers;
  std::vector<Ticket> redirected;
  std::vector<Read> due;
  for (Read& read : std::exchange(parked_, {})) {
    if (read.ticket.batch->Answered(read.ticket.slot)) continue;
    if (!stopped_.ok()) {
      answers.Fail(read.ticket, stopped_);
    } else if (!leadership_.core_leads() && !ServesAsFollower(read)) {
      redirected.push_back(std::move(read.ticket));
    } else {
      if (std::exchange(read.term, group_.core().term()) != group_.core().term()) {
        read.after = std::get<ChangesCall>(read.ticket.request().call).request.after;
        read.seen.reset();
      }
      group_.OnRead();
      const bool waits =
          (leadership_.core_leads() && !leadership_.serving()) || read.seen == store_.applied();
      (waits ? parked_ : due).push_back(std::move(read));
    }
  }
  leadership_.Redirect(std::move(redirected));
  if (due.empty()) return;
  executor_.Post([this, hold = group_.Hold(), due = std::move(due)]() mutable {
    Evaluate(std::move(due), /*memory_only=*/true);
  });
}

// A deposed asynchronous leader has applied entries that may be lost.
bool TailReads::ServesAsFollower(const Read& read) const {
  return read.ticket.request().read_by == ReadBy::kNearest && group_.core().leader() &&
         async_.IsCommitted(store_.mark().index);
}

void TailReads::Stop(const Status& status) {
  stopped_ = status;
  Run();
}

void TailReads::Evaluate(std::vector<Read> reads, bool memory_only) {
  AnswerCollector answers;
  std::vector<Read> on_disk;
  std::vector<Read> unchanged;
  for (Read& read : reads) {
    kv::ChangesRequest request = std::get<ChangesCall>(read.ticket.request().call).request;
    request.after = read.after;
    read.seen = store_.applied();
    StatusOr<kv::ChangesPage> page = [&] {
      const kv::MemoryOnlyReads scope(memory_only);
      return store_.Changes(request, nullptr);
    }();
    if (page.status() == kv::NotInMemory()) {
      on_disk.push_back(std::move(read));
    } else if (!page.ok() || !page->changes.empty() || page->blocked_until ||
               page->end != request.end) {
      Respond(std::move(read), std::move(page), answers);
    } else {
      read.after = page->through;
      // A page may end early although it is empty.
      if (read.after < store_.visible_timestamp()) read.seen.reset();
      unchanged.push_back(std::move(read));
    }
  }
  if (!on_disk.empty()) {
    executor_.PostDiskRead([this, hold = group_.Hold(), on_disk = std::move(on_disk)]() mutable {
      Evaluate(std::move(on_disk), /*memory_only=*/false);
    });
  }
  if (unchanged.empty()) return;
  group_.Post([this, unchanged = std::move(unchanged)]() mutable {
    for (Read& read : unchanged) parked_.push_back(std::move(read));
    Run();
  });
}

void TailReads::Respond(Read read, StatusOr<kv::ChangesPage> page, AnswerCollector& answers) {
  if (!page.ok()) return answers.Fail(read.ticket, page.status());
  GatewayAnswer answer;
  answer.origin = leadership_.Origin(page->through);
  answer.result = *std::move(page);
  // Unlike the applied index, the mark moves before an entry becomes visible.
  const raft::Index index = store_.mark().index;
  const bool committed = async_.IsCommitted(index) || Planted(Plant::kFeedUncommitted);
  if (committed && group_.term() == read.term) return answers.Add(read.ticket, std::move(answer));
  group_.Post([this, index, read = std::move(read), answer = std::move(answer)]() mutable {
    if (stopped_.ok() && leadership_.core_leads() && group_.core().term() == read.term) {
      AnswerCollector held;
      return async_.AnswerOnceCommitted(index, read.ticket, std::move(answer), held);
    }
    read.seen.reset();
    parked_.push_back(std::move(read));
    Run();
  });
}

}  // namespace flotilla
