// Mailbox: collects a group's input from any thread and hands it over in batches on the raft
// strand.
//
// It owns the raft strand, and decides when the group may be destroyed. Any thread may call it.
//
// Invariants:
// - At most one run is scheduled or in progress. Input that arrives during a batch forms the next
//   batch and wakes no thread.
// - The handler is called, and input is destroyed, without the mutex.
// - Once the mailbox has stopped, it drops all input.
// - The mailbox keeps a Hold() of its own until its last batch has been handled.
#pragma once

#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

#include "base/executor.h"
#include "base/function.h"
#include "base/mutex.h"
#include "base/status.h"
#include "raft/core/message.h"

namespace flotilla::raft {

class Mailbox {
 public:
  struct Batch {
    std::vector<Message> messages;
    std::vector<std::pair<std::uint64_t, Status>> completions;  // of log writes, by their number
    std::vector<Closure> closures;
    Index applied;  // the highest that was reported; zero if none was
    int ticks = 0;
    bool returned = false;  // see Core::Returned()
  };

  class Handler {
   public:
    virtual ~Handler() = default;
    // Called on the raft strand. The batch may be empty.
    virtual void HandleBatch(Batch batch) = 0;
  };

  // Both outlive the mailbox.
  Mailbox(Executor* executor, Handler* handler);

  // If the strand is idle, these may run the handler inline. The caller must hold no lock that the
  // handler takes.
  void AddMessages(std::vector<Message> messages);
  void AddCompletion(std::uint64_t number, Status status);
  void Schedule();
  // The same inside a BriefTurn, where the caller has nothing more to apply. Otherwise it posts.
  void AddApplied(Index index);

  // These never run the handler inline.
  void AddTick();
  void AddReturned();
  void Post(Closure closure);

  bool OnStrand() const { return strand_->IsCurrent(); }

  // Adds `last` as a closure that stops the mailbox. Does nothing if it has stopped.
  void Stop(Closure last);
  // Stops and returns the waiting input, which may own the group. The strand must no longer run.
  Batch Abandon();

  // The group is not destroyed while the result exists. Null once all holds have been released.
  std::shared_ptr<void> Hold() const { return hold_.lock(); }
  // Posts `done` to the executor once all holds have been released. Returns Hold(). Call it once.
  std::shared_ptr<void> NotifyWhenReleased(Closure done);

 private:
  struct ReleaseNotifier;
  enum class Wakeup : std::uint8_t { kPost, kInlineIfIdle };

  // Calls `add` on the next batch under the mutex, and makes sure that a run follows.
  template <class Add>
  void Push(Wakeup wakeup, Add add) ABSL_LOCKS_EXCLUDED(mutex_);
  void Run() ABSL_LOCKS_EXCLUDED(mutex_);

  Executor* const executor_;
  Handler* const handler_;
  const std::unique_ptr<Strand> strand_;

  Mutex mutex_;
  Batch next_ ABSL_GUARDED_BY(mutex_);
  bool scheduled_ ABSL_GUARDED_BY(mutex_) = false;  // a run is posted or in progress
  bool notified_ ABSL_GUARDED_BY(mutex_) = false;   // Push() was called since the last batch
  bool stopped_ ABSL_GUARDED_BY(mutex_) = false;
  std::shared_ptr<ReleaseNotifier> own_hold_ ABSL_GUARDED_BY(mutex_);
  const std::weak_ptr<ReleaseNotifier> hold_;
};

}  // namespace flotilla::raft
