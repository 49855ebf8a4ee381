// KeyspaceNames: the numbers of the keyspaces that requests name.
//
// Requests that come together mostly name the same one, so only the first costs a look into the
// directory. Of one message; not synchronized.
#pragma once

#include <string>
#include <utility>

#include "base/clock.h"
#include "base/status.h"
#include "shard/api/gateway.h"

namespace flotilla {

class KeyspaceNames {
 public:
  explicit KeyspaceNames(const Gateway* gateway) : gateway_(gateway) {}

  // KEYSPACE_NOT_FOUND, unless this node's copy of the directory has it.
  StatusOr<kv::KeyspaceId> Find(const std::string& name);
  // The same, and it counts one request against the keyspace's quota: LIMIT_EXCEEDED.
  StatusOr<kv::KeyspaceId> Admit(const std::string& name);

 private:
  const Gateway* const gateway_;
  std::string name_;  // the last one
  kv::KeyspaceId id_{0};
  // It is known to need no counting.
  kv::KeyspaceId unmetered_{0};
};

inline const Status& StatusOf(const Status& status) { return status; }
template <class T>
const Status& StatusOf(const StatusOr<T>& result) {
  return result.status();
}

// Runs `decode`, and once more with a newer copy of the directory if it found no such keyspace;
// then `done` with what it has returned, a Status or a StatusOr, here or on any thread.
template <class Decode, class Done>
void DecodeOrRefresh(Gateway& gateway, MonoTime deadline, Decode decode, Done done) {
  using Result = decltype(decode());
  Result result = decode();
  if (ReasonOf(StatusOf(result)) != Reason::kKeyspaceNotFound) {
    done(std::move(result));
    return;
  }
  gateway.RefreshKeyspaces(
      deadline, [decode = std::move(decode), done = std::move(done)](Status refreshed) mutable {
        done(refreshed.ok() ? decode() : Result(std::move(refreshed)));
      });
}

}  // namespace flotilla
