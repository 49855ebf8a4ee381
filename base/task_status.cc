#include "base/task_status.h"

#include <algorithm>
#include <coroutine>

namespace flotilla {
namespace {

// Awaiting it returns the scope of the task, without suspending that.
struct CurrentScope : std::suspend_always {
  TaskScope* scope = nullptr;

  template <class Promise>
  bool await_suspend(std::coroutine_handle<Promise> task) {
    scope = task.promise().scope;
    return false;
  }
  TaskScope* await_resume() const { return scope; }
};

struct ConcurrentTasks {
  std::vector<Task<Status>> tasks;
  std::vector<Status> results = std::vector<Status>(tasks.size());
  std::size_t next = 0;
  std::size_t workers = 0;
  UniqueFunction<void(bool)> done = nullptr;
};

Task<> WorkOn(ConcurrentTasks* all) {
  while (all->next < all->tasks.size()) {
    const std::size_t mine = all->next++;
    all->results[mine] = co_await std::move(all->tasks[mine]);
  }
  if (--all->workers == 0) all->done(true);
}

}  // namespace

Task<Status> RunConcurrently(std::vector<Task<Status>> tasks, std::size_t width) {
  if (tasks.empty()) co_return absl::OkStatus();
  TaskScope* const scope = co_await CurrentScope();
  ConcurrentTasks all{.tasks = std::move(tasks)};
  all.workers = std::clamp<std::size_t>(width, 1, all.tasks.size());
  co_await AwaitCallback<bool>([&](Completion<bool> done) {
    all.done = std::move(done);
    for (std::size_t i = 0; i < all.workers; ++i) scope->Spawn(WorkOn(&all));
  });
  for (const Status& result : all.results) CO_RETURN_IF_ERROR(result);
  co_return absl::OkStatus();
}

}  // namespace flotilla
