// What the console's handlers share: query arguments, and waiting for the node.
#pragma once

#include <cstdint>
#include <future>
#include <memory>
#include <string>
#include <utility>

#include "base/units.h"
#include "server/net/http_server.h"

namespace flotilla::console {

// Empty if it is absent.
inline std::string TextArgument(const HttpServer::Request& request, const char* name) {
  const auto found = request.arguments.find(name);
  return found == request.arguments.end() ? "" : found->second;
}

// 0 if it is absent.
inline StatusOr<std::uint64_t> NumberArgument(const HttpServer::Request& request,
                                              const char* name) {
  const std::string text = TextArgument(request, name);
  StatusOr<std::uint64_t> number = ParseUnsigned(text.empty() ? "0" : text);
  if (!number.ok()) return Annotate(number.status(), name);
  return number;
}

// Calls `start` with a callback, and blocks until that has run or was dropped.
template <class T, class Start>
StatusOr<T> WaitFor(const Start& start) {
  std::promise<StatusOr<T>> promise;
  std::future<StatusOr<T>> result = promise.get_future();
  start([promise = std::move(promise)](StatusOr<T> value) mutable {
    promise.set_value(std::move(value));
  });
  try {
    return result.get();
  } catch (const std::future_error&) {
    return Error(Reason::kNodeStopping, "the node is stopping: use another node");
  }
}

}  // namespace flotilla::console
