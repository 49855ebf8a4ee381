// JoinService: responds to the calls that peers make by address, before they know this node's id or
// have one themselves: greetings, bootstrap, joining, introductions, version queries and recovery.
//
// It has no state of its own. Any thread may call OnCall(); the work runs on the control strand.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/executor.h"
#include "node/upgrade/upgrader.h"
#include "node/upgrade/version_tracker.h"
#include "raft/peer_calls.h"
#include "shard/admin/admin.h"
#include "shard/admin/peer_discovery.h"
#include "shard/api/node_lifecycle.h"
#include "shard/bootstrap/formation_codec.h"
#include "shard/datadir/local_identity.h"
#include "shard/peers/address_book.h"
#include "shard/peers/bootstrapper.h"
#include "shard/peers/peer_verifier.h"

namespace flotilla {

class JoinService {
 public:
  enum class Announced : std::uint8_t { kNothing, kVoter, kLearner };
  // See NodeOptions.
  struct Options {
    std::string address;
    std::uint32_t bootstrap_expect = 0;
    ClusterVersion newest_version;
    bool admits_unannounced = true;
  };
  // The pointers outlive the service.
  struct World {
    const Clock* clock = nullptr;
    Strand* control = nullptr;
    const LocalIdentity* identity = nullptr;
    const NodeLifecycle* lifecycle = nullptr;
    const AddressBook* addresses = nullptr;
    const Bootstrapper* bootstrapper = nullptr;
    const PeerVerifier* verifier = nullptr;
    const VersionTracker* versions = nullptr;
    Upgrader* upgrader = nullptr;
    PeerDiscovery* discovery = nullptr;
    Admin* admin = nullptr;
    // Brings the node's copy of the directory up to date. The callback may run on any thread.
    std::function<void(MonoTime, UniqueFunction<void(Status)>)> refresh_directory =
        [](MonoTime, UniqueFunction<void(Status)> done) { done(absl::OkStatus()); };
    // What that copy expects at this address. Any thread.
    std::function<Announced(const std::string&)> announced = [](const std::string&) {
      return Announced::kNothing;
    };
    // Handles PeerMethod::kRecovery.
    std::function<void(const Bytes&, UniqueFunction<void(StatusOr<Bytes>)>)> recovery = nullptr;
  };
  using Reply = UniqueFunction<void(StatusOr<Bytes>)>;

  JoinService(Options options, const World& world) : options_(std::move(options)), world_(world) {}

  void OnCall(std::uint32_t method, Bytes body, Reply reply);

 private:
  void Dispatch(raft::PeerMethod method, const Bytes& body, Reply reply);
  Hello OnHello(const Bytes& body);
  void OnFound(const Bytes& body, Reply reply);
  void OnJoin(const Bytes& body, Reply reply);
  // Asks the directory's leader to add the member. Any thread.
  void Admit(JoinCall call, MonoTime deadline, Reply reply);
  // Refuses a binary that is too old, and a new address that the guard has not verified.
  Status CheckJoin(const JoinCall& call) const;

  const Options options_;
  const World world_;
};

}  // namespace flotilla
