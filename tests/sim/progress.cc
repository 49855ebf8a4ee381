#include "tests/sim/progress.h"

#include <array>
#include <initializer_list>
#include <utility>

#include "server/etcd/api/frontend.h"
#include "tests/sim/loads/busy_clients.h"
#include "tests/sim/world/sim_logger.h"

namespace flotilla::sim {
namespace {

using Busy = BusyClients::Kind;

constexpr Duration kProgressSlice = std::chrono::milliseconds(10);
constexpr Duration kDefaultElection = std::chrono::milliseconds(150);
// A native request's deadline is 2 s, so no request waits one out within this.
constexpr Duration kHealthyBound = 10 * kDefaultElection;
// After a minority has failed, or a fault has ended.
constexpr Duration kFailoverBound = 7 * kDefaultElection;
// The old leader hands over its window of timestamps, which would otherwise have to run out.
constexpr Duration kTransferBound = 2 * kDefaultElection;
// A failover on slow disks, in syncs.
constexpr int kSlowFailoverSyncs = 30;
// The first attempts of a crowd conflict. Then each node has a turn: a prepare and a release.
constexpr int kCrowdFormsSyncs = 20;
constexpr int kSyncsPerTurn = 6;
// In round trips. A write takes up to eight, and a node's first leased put has three steps.
constexpr int kDistantRoundTrips = 24;
constexpr int kDistantFailoverRoundTrips = 36;

class ProgressScenario {
 public:
  explicit ProgressScenario(const SimulationOptions& options)
      : options_(options),
        random_(options.seed),
        loop_(options.trace_file),
        network_(&loop_, random_.Fork()),
        cluster_(ClusterOptions(), &loop_, &network_),
        clients_(&loop_, &cluster_, &progress_, random_.Next()) {
    network_.SetKeepAlive(std::chrono::seconds(1));
  }

  // Nodes may still respond to the clients.
  ~ProgressScenario() { cluster_.CrashAll(); }

  SimulationResult Run() {
    static constexpr std::array kConditions{
        std::pair("contention", &ProgressScenario::Contention),
        std::pair("a killed node", &ProgressScenario::Kill),
        std::pair("a frozen node", &ProgressScenario::Freeze),
        std::pair("slow disks", &ProgressScenario::SlowDisks),
        std::pair("a stall of all disks", &ProgressScenario::StallAllDisks),
        std::pair("a stall of one disk", &ProgressScenario::StallOneDisk),
        std::pair("a lost quorum", &ProgressScenario::LoseQuorum),
        std::pair("distant nodes", &ProgressScenario::Distance),
        std::pair("transfers of the directory", &ProgressScenario::TransferDirectory)};
    const auto [name, condition] = kConditions.at(options_.seed % kConditions.size());
    if (Form()) (this->*condition)();
    SimulationResult result;
    if (!failure_.empty()) result.failure = "with " + std::string(name) + ", " + failure_;
    result.trace_hash = loop_.trace_hash();
    result.events = loop_.events();
    result.time = loop_.now().time_since_epoch();
    return result;
  }

 private:
  SimCluster::Options ClusterOptions() {
    SimCluster::Options options;
    options.founders = options_.nodes;
    options.seed = random_.Next();
    options.syncs_take_their_time = true;
    options.etcd_timeout = etcd::Frontend::Options().timeout;
    options.logger = options_.verbose ? MakeSimLogger(&loop_) : NullLogger();
    options.node.log.segment_bytes = 4 << 20;
    options.node.block_cache_bytes = 1 << 20;
    return options;
  }

  // Both return false if the run has failed.
  template <class Condition>
  bool RunUntil(Duration limit, Condition condition) {
    for (const MonoTime end = loop_.now() + limit;
         failure_.empty() && loop_.now() < end && !condition();) {
      loop_.RunFor(kProgressSlice);
      for (const std::string& failure :
           {cluster_.failure(), clients_.failure(), progress_.Check(loop_.now())}) {
        if (failure_.empty()) failure_ = failure;
      }
    }
    return failure_.empty();
  }
  bool RunFor(Duration time) {
    return RunUntil(time, [] { return false; });
  }

  bool Form() {
    for (int node = 0; node < cluster_.size(); ++node) cluster_.Start(node);
    RunFor(std::chrono::seconds(5));
    clients_.Prepare(options_.sharded);
    RunUntil(std::chrono::seconds(5), [this] { return clients_.ready(); });
    return RunFor(std::chrono::seconds(3));
  }

  void StartOnAllNodes(std::initializer_list<Busy> kinds) {
    for (int node = 0; node < cluster_.size(); ++node) {
      for (const Busy kind : kinds) clients_.Start(kind, node);
    }
  }

  // Starts the clients that go on through a fault, and runs until it is time for the fault.
  bool WarmUp() {
    StartOnAllNodes(
        {Busy::kPut, Busy::kLeasedPut, Busy::kList, Busy::kWatch, Busy::kLocking, Busy::kPair});
    progress_.Require(kHealthyBound, loop_.now());
    return RunFor(std::chrono::milliseconds(random_.Between(1'000, 2'000)));
  }

  // The leader of the directory or of one of the clients' shards.
  int AnyLeader() {
    std::vector<GroupId> groups{kDirectoryGroup};
    const std::shared_ptr<const DirectoryImage> image = cluster_.node(0)->DirectoryView();
    for (const auto& [group, shard] : image->shards()) {
      if (shard.keyspace == clients_.keyspace()) groups.push_back(group);
    }
    const GroupId group = groups[random_.Below(groups.size())];
    for (int node = 1; node < cluster_.size(); ++node) {
      if (cluster_.Leads(node, group)) return node;
    }
    return 0;
  }

  void SetAllSyncTimes(Duration time) {
    for (int node = 0; node < cluster_.size(); ++node) cluster_.SetSyncTime(node, time);
  }

  // The clients of `victim` have no more claim, and the others must be served within `bound`.
  void ExpectFailover(int victim, Duration bound) {
    progress_.Excuse(victim);
    progress_.Require(bound, loop_.now());
    RunFor(bound + std::chrono::seconds(2));
  }

  void Contention() {
    StartOnAllNodes({Busy::kBatch, Busy::kBatch, Busy::kLocking, Busy::kEtcdTxn});
    progress_.Require(kHealthyBound, loop_.now());
    RunFor(std::chrono::seconds(6));
  }

  void Kill() {
    if (!WarmUp()) return;
    const int victim = AnyLeader();
    cluster_.Kill(victim);
    ExpectFailover(victim, kFailoverBound);
  }

  void Freeze() {
    if (!WarmUp()) return;
    const int victim = AnyLeader();
    loop_.Pause(SimCluster::IdOf(victim));
    ExpectFailover(victim, kFailoverBound);
  }

  void SlowDisks() {
    StartOnAllNodes({Busy::kPut, Busy::kList});
    const Duration sync = std::chrono::milliseconds(random_.Between(150, 400));
    SetAllSyncTimes(sync);
    progress_.Require(kSlowFailoverSyncs * sync, loop_.now());
    if (!RunFor(std::chrono::seconds(3))) return;
    const int victim = AnyLeader();
    cluster_.Kill(victim);
    ExpectFailover(victim, kSlowFailoverSyncs * sync);
    // A crowd arrives at two keys. Its wait must depend on the number of nodes, not of clients.
    for (int i = 0; i < 10; ++i) StartOnAllNodes({Busy::kPair});
    ExpectFailover(victim, (kCrowdFormsSyncs + kSyncsPerTurn * (cluster_.size() - 1)) * sync);
  }

  void StallAllDisks() {
    StartOnAllNodes({Busy::kHoldLease});
    if (!WarmUp()) return;
    progress_.Suspend();
    SetAllSyncTimes(std::chrono::minutes(1));
    if (!RunFor(std::chrono::milliseconds(random_.Between(1'500, 5'000)))) return;
    SetAllSyncTimes(SimCluster::kSyncTime);
    progress_.Require(kFailoverBound, loop_.now());
    RunFor(2 * BusyClients::kLeaseTtl);
  }

  void StallOneDisk() {
    StartOnAllNodes({Busy::kPut, Busy::kList});
    if (!RunFor(std::chrono::seconds(1))) return;
    const int victim = AnyLeader();
    cluster_.SetSyncTime(victim, std::chrono::minutes(1));
    // The directory may need the disk only after the other groups have moved.
    ExpectFailover(victim, 2 * NodeOptions().slow_disk_after + kFailoverBound);
  }

  void LoseQuorum() {
    for (const Busy kind : {Busy::kPut, Busy::kList}) clients_.Start(kind, 0);
    for (int holder = 0; holder < 10; ++holder) clients_.Start(Busy::kHoldLease, 0);
    if (!RunFor(std::chrono::seconds(2))) return;
    for (int node = 1; node < cluster_.size(); ++node) cluster_.Kill(node);
    if (!RunFor(std::chrono::milliseconds(random_.Between(2'000, 8'000)))) return;
    for (int node = 1; node < cluster_.size(); ++node) cluster_.Start(node);
    progress_.Require(2 * kFailoverBound, loop_.now());
    RunFor(3 * BusyClients::kLeaseTtl);
  }

  void Distance() {
    const Duration round_trip = std::chrono::milliseconds(random_.Between(100, 300));
    network_.SetWeather({.latency_min = round_trip * 9 / 20, .latency_max = round_trip * 11 / 20});
    // The nodes measure the new delay, and replace the leaders that it has deposed.
    if (!RunFor(std::chrono::seconds(8))) return;
    StartOnAllNodes({Busy::kPut, Busy::kLeasedPut, Busy::kList, Busy::kWatch});
    progress_.Require(kDistantRoundTrips * round_trip, loop_.now());
    if (!RunFor(std::chrono::seconds(8))) return;
    const int victim = AnyLeader();
    cluster_.Kill(victim);
    ExpectFailover(victim, kDistantFailoverRoundTrips * round_trip);
  }

  void TransferDirectory() {
    if (!WarmUp()) return;
    progress_.Require(kTransferBound, loop_.now());
    for (int node = 0; node < cluster_.size(); ++node) {
      if (!cluster_.Leads(node, kDirectoryGroup)) continue;
      cluster_.node(node)->TransferLeadership(kDirectoryGroup, NodeId(),
                                              loop_.now() + std::chrono::hours(1),
                                              [](const auto& /*result*/) {});
      if (!RunFor(std::chrono::seconds(1))) return;
    }
  }

  const SimulationOptions options_;
  Random random_;
  EventLoop loop_;
  SimNetwork network_;
  SimCluster cluster_;
  ProgressWatch progress_;
  BusyClients clients_;
  std::string failure_;
};

}  // namespace

SimulationResult RunProgress(const SimulationOptions& options) {
  return ProgressScenario(options).Run();
}

}  // namespace flotilla::sim
