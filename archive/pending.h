// Pending: a result that is requested now and awaited later, so that a task can have several
// operations in flight. The callback may run on any thread.
#pragma once

#include <memory>
#include <optional>
#include <utility>

#include "base/function.h"
#include "base/mutex.h"
#include "base/task.h"

namespace flotilla::archive {

template <class T>
class Pending {
 public:
  // Call the result exactly once.
  UniqueFunction<void(T)> Callback() const {
    return [state = state_](T value) {
      std::optional<Completion<T>> waiter;
      {
        const MutexLock lock(state->mutex);
        if (!state->waiter) {
          state->value.emplace(std::move(value));
          return;
        }
        waiter.swap(state->waiter);
      }
      (*waiter)(std::move(value));
    };
  }

  // Await it at most once.
  auto Get() const {
    return AwaitCallback<T>([state = state_](Completion<T> done) {
      const MutexLock lock(state->mutex);
      if (state->value) {
        done(*std::move(state->value));
      } else {
        state->waiter.emplace(std::move(done));
      }
    });
  }

 private:
  struct State {
    Mutex mutex;
    std::optional<T> value ABSL_GUARDED_BY(mutex);
    std::optional<Completion<T>> waiter ABSL_GUARDED_BY(mutex);
  };
  std::shared_ptr<State> state_ = std::make_shared<State>();
};

template <class T>
Task<> RunInto(Task<T> task, UniqueFunction<void(T)> done) {
  T value = co_await std::move(task);
  done(std::move(value));
}

// Runs `task` concurrently in `scope`. Await the result before anything that it uses goes away.
template <class T>
Pending<T> StartTask(TaskScope& scope, Task<T> task) {
  Pending<T> pending;
  scope.Spawn(RunInto(std::move(task), pending.Callback()));
  return pending;
}

}  // namespace flotilla::archive
