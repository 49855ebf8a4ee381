// RecoveryAgent: a survivor's side of a recovery. It handles PeerMethod::kRecovery, and makes no
// decision of its own.
//
// A request that changes anything is refused unless its run has paused this node, so a later run
// takes over from an earlier one. All methods run on the strand of the scope.
#pragma once

#include <spdlog/logger.h>

#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "base/task.h"
#include "node/upgrade/version_tracker.h"
#include "shard/datadir/local_identity.h"
#include "shard/datadir/recovery_state.h"
#include "shard/oracle/store_clock.h"
#include "shard/peers/address_book.h"
#include "shard/peers/peer_transport.h"
#include "shard/replica/hosting/replica_registry.h"

namespace flotilla {

namespace internal {
class RecoveryRequest;
class RecoveryResponse;
}  // namespace internal

struct ReplicaSample;

class RecoveryAgent {
 public:
  // The pointers outlive the agent.
  struct World {
    const StoreClock* clock = nullptr;
    TaskScope* scope = nullptr;
    Strand* disk = nullptr;
    const DataDirectory* data = nullptr;
    raft::Log* log = nullptr;
    PeerTransport* transport = nullptr;
    const LocalIdentity* identity = nullptr;
    RecoveryState* state = nullptr;
    const AddressBook* addresses = nullptr;
    const Directory* directory = nullptr;
    const ReplicaRegistry* replicas = nullptr;
    VersionTracker* versions = nullptr;
    std::shared_ptr<spdlog::logger> logger;
    // Whether the node has replicas that are not open yet.
    std::function<bool()> opening;
    // The directory is recovered, and the parts that were paused may have work to do.
    std::function<void()> on_resume;
  };
  using Reply = UniqueFunction<void(StatusOr<Bytes>)>;

  explicit RecoveryAgent(World world) : world_(std::move(world)) {}

  void OnRequest(const Bytes& body, Reply reply);

 private:
  using Request = internal::RecoveryRequest;
  using Response = internal::RecoveryResponse;

  // The pointers are to locals of Respond().
  Task<> Respond(Bytes body, Reply reply);
  Task<Status> Handle(const Request* request, Response* response);
  Task<Status> Survey(const Request* request, Response* response);
  Task<Status> StoreFile(const Request* request);
  Task<Status> YieldOrLead(const Request* request);
  Task<Status> OnDisk(UniqueFunction<Status()> work);
  // NOT_READY if a replica does not respond in time.
  Task<StatusOr<std::vector<ReplicaSample>>> SampleReplicas();

  const World world_;
};

}  // namespace flotilla
