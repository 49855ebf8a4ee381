// SessionWriter: numbers writes, so that the gateway may repeat them through changes of the leader
// and each still takes effect at most once. It belongs to one strand.
#pragma once

#include <cstdint>
#include <memory>
#include <set>

#include "base/random.h"
#include "base/task.h"
#include "kv/format/command.h"
#include "shard/local/local_client.h"

namespace flotilla {

class SessionWriter {
 public:
  // `seed` chooses the ids of the sessions, so no other writer of the cluster may have the same.
  explicit SessionWriter(std::uint64_t seed) : random_(seed) {}

  // `command` must be valid. `since` is a recent timestamp from before the call: a group that has
  // forgotten a session refuses writes that name an older one. The writer outlives the task.
  // WriteCall explains `guards` and `spanning_keys_max`.
  Task<GatewayAnswer> Write(const LocalClient* client, kv::CommandView command,
                            std::shared_ptr<const WriteGuards> guards, Timestamp since,
                            MonoTime deadline, std::size_t spanning_keys_max = kv::kBatchOpsMax);

 private:
  struct Session {
    ClientId client;
    std::uint64_t next = 1;
    std::set<std::uint64_t> in_flight = {};
  };

  Random random_;
  std::shared_ptr<Session> session_;
};

}  // namespace flotilla
