// Helpers for tasks that return a Status.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

#include "base/status.h"
#include "base/task.h"

namespace flotilla {

template <class T, class Start>
auto AwaitResult(Start start) {
  return AwaitCallback<StatusOr<T>>(std::move(start));
}

// Runs all tasks in the caller's scope, at most `width` at a time, and returns the error of the
// first one in the list that failed.
Task<Status> RunConcurrently(std::vector<Task<Status>> tasks, std::size_t width);

}  // namespace flotilla

// RETURN_IF_ERROR and ASSIGN_OR_RETURN for tasks.
#define CO_RETURN_IF_ERROR(expression)                  \
  do {                                                  \
    ::flotilla::Status status_of_task = (expression);   \
    if (!status_of_task.ok()) co_return status_of_task; \
  } while (false)

#define CO_ASSIGN_OR_RETURN(declaration, expression) \
  FLOTILLA_CO_ASSIGN_OR_RETURN(FLOTILLA_CONCAT(status_or_, __LINE__), declaration, expression)
// NOLINTBEGIN(bugprone-macro-parentheses): the arguments are a name and a declaration.
#define FLOTILLA_CO_ASSIGN_OR_RETURN(temporary, declaration, expression) \
  auto temporary = (expression);                                         \
  if (!temporary.ok()) co_return temporary.status();                     \
  declaration = *std::move(temporary)
// NOLINTEND(bugprone-macro-parentheses)
