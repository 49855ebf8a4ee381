// Context: what the task of one call works with. Front end's strand.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <tuple>
#include <utility>

#include "server/auth/passwords.h"
#include "server/etcd/api/backend.h"
#include "server/etcd/api/call.h"
#include "server/etcd/api/errors.h"
#include "server/etcd/api/requests.h"

namespace flotilla::etcd {

// What all calls of a front end share.
struct SharedState {
  Backend backend;
  Strand* strand = nullptr;
  // Both are null without access control.
  auth::AccessControl* access = nullptr;
  auth::Passwords* passwords = nullptr;
  // Of the responses that are being gathered.
  std::size_t response_bytes = 0;
  // The number of keys in the rest of recent paged ranges, by timestamp, start and end. Each page
  // reports it, and counting again for each would take quadratic time.
  std::map<std::tuple<Timestamp, std::string, std::string>, std::int64_t> remaining_counts = {};
  // Kubernetes reads a prefix as a key to learn the present revision, and then waits until its
  // watch of the prefix has reached that. These tell such watches, by the prefix without its slash.
  using ReadListeners = std::multimap<std::string, std::function<void(Timestamp)>, std::less<>>;
  ReadListeners read_listeners = {};
};

inline std::string_view WithoutSlash(std::string_view prefix) {
  return prefix.substr(0, prefix.size() - (prefix.ends_with('/') ? 1 : 0));
}

struct Context {
  SharedState* shared = nullptr;
  std::shared_ptr<Call> call = nullptr;
  std::shared_ptr<auth::Caller> caller = nullptr;
  auth::Permit permit = {};
  // Its id is zero if it does not exist, for a method that does not need it.
  Keyspace keyspace = {};
  // This call's part of SharedState::response_bytes.
  std::size_t response_bytes = 0;

  Backend& backend() const { return shared->backend; }
  template <class Response>
  void FillHeader(Timestamp at, Response& response) const {
    backend().FillHeader(keyspace.id ? keyspace.revisions.Of(at) : 1, *response.mutable_header());
  }
  Status Check(auth::Permission permission, const Span& span) const {
    if (!permit.enforced()) return absl::OkStatus();
    return permit.CheckRange(permission, backend().keyspace_name(), span.start, span.end);
  }
  void ReleaseResponses() { shared->response_bytes -= std::exchange(response_bytes, 0); }
  // For a call that lasts: takes the caller's present rights.
  Status RenewPermit() {
    permit = auth::PermitOf(caller);
    return permit.CheckCurrent();
  }
  // Learns of all earlier compactions.
  Task<Status> RefreshKeyspace() {
    CO_ASSIGN_OR_RETURN(const Keyspace now, co_await backend().OpenKeyspace());
    // One that was restored or undropped is compacted at its start.
    if (now.id != keyspace.id && !now.restored)
      co_return Error(Reason::kKeyspaceNotFound, "the keyspace was dropped");
    keyspace = now;
    co_return absl::OkStatus();
  }
};

}  // namespace flotilla::etcd
