// Recovery: a node's entry point for `kvctl recover` (README.md). Its methods run on the strand of
// the scope.
#pragma once

#include <cstdint>

#include "node/recovery/recovery_agent.h"
#include "node/upgrade/upgrader.h"
#include "shard/admin/admin.h"
#include "shard/api/recover_request.h"
#include "shard/directory/editor.h"
#include "shard/local/local_client.h"

namespace flotilla {

// What a run needs beside the agent's world. The pointers outlive the run.
struct RecoveryServices {
  const LocalClient* client = nullptr;
  DirectoryEditor* editor = nullptr;
  Admin* admin = nullptr;
  Upgrader* upgrader = nullptr;
};

class Recovery {
 public:
  Recovery(const RecoveryAgent::World& world, const RecoveryServices& services)
      : world_(world), services_(services), agent_(world) {}

  RecoveryAgent& agent() { return agent_; }

  // `run` is a random number other than zero. Node::Recover() describes the rest.
  Task<> Run(RecoverRequest request, std::uint64_t run, MonoTime deadline, RecoverDone done);

 private:
  const RecoveryAgent::World world_;
  const RecoveryServices services_;
  RecoveryAgent agent_;
};

}  // namespace flotilla
