#include "raft/mailbox.h"

#include <algorithm>

#include "base/turn.h"

namespace flotilla::raft {
namespace {

// After this many batches a run yields its thread to other strands.
constexpr int kBatchesPerRunMax = 4;

}  // namespace

// All holds share one of these.
struct Mailbox::ReleaseNotifier {
  explicit ReleaseNotifier(Executor* where) : executor(where) {}
  ReleaseNotifier(const ReleaseNotifier&) = delete;
  ReleaseNotifier& operator=(const ReleaseNotifier&) = delete;
  ~ReleaseNotifier() {
    if (done) executor->Post(std::move(done));
  }

  Executor* const executor;
  Closure done;
};

Mailbox::Mailbox(Executor* executor, Handler* handler)
    : executor_(executor),
      handler_(handler),
      strand_(executor->NewStrand("raft")),
      own_hold_(std::make_shared<ReleaseNotifier>(executor)),
      hold_(own_hold_) {}

template <class Add>
void Mailbox::Push(Wakeup wakeup, Add add) {
  {
    const MutexLock lock(mutex_);
    if (stopped_) return;
    add(next_);
    notified_ = true;
    if (std::exchange(scheduled_, true)) return;
  }
  if (wakeup == Wakeup::kPost) {
    strand_->Post([this, hold = Hold()] { Run(); });
  } else {
    strand_->Dispatch([this, hold = Hold()] { Run(); });
  }
}

void Mailbox::AddMessages(std::vector<Message> messages) {
  Push(Wakeup::kInlineIfIdle, [&](Batch& batch) {
    if (batch.messages.empty()) {
      batch.messages = std::move(messages);
      return;
    }
    for (Message& message : messages) batch.messages.push_back(std::move(message));
  });
}

void Mailbox::AddCompletion(std::uint64_t number, Status status) {
  Push(Wakeup::kInlineIfIdle,
       [&](Batch& batch) { batch.completions.emplace_back(number, std::move(status)); });
}

void Mailbox::Schedule() {
  Push(Wakeup::kInlineIfIdle, [](Batch&) {});
}

void Mailbox::AddApplied(Index index) {
  Push(BriefTurn::Active() ? Wakeup::kInlineIfIdle : Wakeup::kPost,
       [&](Batch& batch) { batch.applied = std::max(batch.applied, index); });
}

void Mailbox::AddTick() {
  Push(Wakeup::kPost, [](Batch& batch) { ++batch.ticks; });
}

void Mailbox::AddReturned() {
  Push(Wakeup::kPost, [](Batch& batch) { batch.returned = true; });
}

void Mailbox::Post(Closure closure) {
  Push(Wakeup::kPost, [&](Batch& batch) { batch.closures.push_back(std::move(closure)); });
}

void Mailbox::Run() {
  const BriefTurn brief;
  for (int i = 0; i < kBatchesPerRunMax; ++i) {
    Batch batch;
    {
      const MutexLock lock(mutex_);
      std::swap(batch, next_);
      notified_ = false;
      if (stopped_) return;
    }
    handler_->HandleBatch(std::move(batch));
    // Declared before the lock, so that they are destroyed after it is released.
    std::shared_ptr<ReleaseNotifier> own_hold;
    Batch dropped;
    const MutexLock lock(mutex_);
    if (stopped_) {
      own_hold.swap(own_hold_);
      std::swap(dropped, next_);  // It will never be handled, and it may hold the group.
    } else if (notified_) {
      continue;
    }
    scheduled_ = false;
    return;
  }
  strand_->Post([this, hold = Hold()] { Run(); });
}

void Mailbox::Stop(Closure last) {
  Post([this, last = std::move(last)]() mutable {
    {
      const MutexLock lock(mutex_);
      stopped_ = true;
    }
    last();
  });
}

Mailbox::Batch Mailbox::Abandon() {
  const MutexLock lock(mutex_);
  stopped_ = true;
  return std::exchange(next_, {});
}

std::shared_ptr<void> Mailbox::NotifyWhenReleased(Closure done) {
  std::shared_ptr<ReleaseNotifier> hold = hold_.lock();
  if (hold) {
    hold->done = std::move(done);
  } else {
    executor_->Post(std::move(done));
  }
  return hold;
}

}  // namespace flotilla::raft
