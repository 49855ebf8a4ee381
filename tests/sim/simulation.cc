#include "tests/sim/simulation.h"

#include <fmt/format.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/stdout_sinks.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "tests/sim/checks/backup_watch.h"
#include "tests/sim/checks/loss_watch.h"
#include "tests/sim/checks/marker_watch.h"
#include "tests/sim/checks/ownership_watch.h"
#include "tests/sim/checks/raft_watch.h"
#include "tests/sim/checks/read_watch.h"
#include "tests/sim/checks/replicas_check.h"
#include "tests/sim/checks/shards_check.h"
#include "tests/sim/checks/timestamp_watch.h"
#include "tests/sim/checks/verify_watch.h"
#include "tests/sim/disaster.h"
#include "tests/sim/faults/administrator.h"
#include "tests/sim/faults/climate.h"
#include "tests/sim/faults/drills.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/operator.h"
#include "tests/sim/loads/coordination_loads.h"
#include "tests/sim/loads/list_load.h"
#include "tests/sim/loads/long_reader.h"
#include "tests/sim/loads/txn_load.h"
#include "tests/sim/loads/workload.h"
#include "tests/sim/progress.h"
#include "tests/sim/world/sim_cluster.h"

namespace flotilla::sim {
namespace {

// After healing the cluster must answer, and agree, within this long.
constexpr Duration kProgressWithin = std::chrono::seconds(15);
// So long after healing all changes of members must have ended that were under way, or one more of
// the jobs that they are made of: a node's replicas are replaced one after the other.
constexpr Duration kMembersWithin = std::chrono::seconds(60);
constexpr Duration kMembersAtLast = 5 * kMembersWithin;
// And all jobs.
constexpr Duration kJobsWithin = std::chrono::seconds(30);
// The balancer is at work until then.
constexpr Duration kOrderWithin = std::chrono::seconds(60);
constexpr int kClients = 4;
constexpr int kKeysOfSharded = 8;
// Machines for nodes that join later.
constexpr int kSpares = 2;
constexpr Duration kSlice = std::chrono::milliseconds(100);
constexpr Duration kKeepAlivePeriod = std::chrono::milliseconds(500);

class Simulation {
 public:
  explicit Simulation(const SimulationOptions& options)
      : options_(options),
        random_(options.seed),
        climate_(DrawClimate(random_, options.nodes, options.sharded)),
        loop_(options.trace_file),
        network_(&loop_, random_.Fork()),
        ownership_(&loop_),
        cluster_(ClusterOptions(), &loop_, &network_),
        timestamps_(&loop_, &cluster_, random_.Next()),
        workload_(
            WorkloadOptions(), &loop_, &network_,
            [this](const std::string& address) { return cluster_.Find(address); }, &timestamps_,
            &snapshots_),
        operator_({.seed = random_.Next(),
                   .changes = options.faults && (climate_.membership_changes || manages_etcd()),
                   .between_changes_max = climate_.between_changes_max,
                   .learners_stay = climate_.sharded,
                   .hasty = climate_.hasty_changes,
                   .cut_off = [this](int node) { nemesis_.CutOff(node); }},
                  &loop_, &cluster_),
        nemesis_({.seed = random_.Next(), .clients = kClients, .climate = climate_}, &loop_,
                 &cluster_, &network_, &workload_),
        administrator_({.seed = random_.Next(), .between_max = climate_.between_shard_changes_max},
                       &loop_, &cluster_),
        markers_(&loop_, &cluster_, random_.Next()),
        snapshots_(&loop_, &cluster_, Keyspaces(), random_.Next()),
        transactions_(&loop_, &cluster_, Keyspaces(), random_.Next()),
        lists_(&loop_, &cluster_, Keyspaces(), random_.Next()),
        long_reader_(&loop_, &cluster_, Keyspaces()),
        losses_(&loop_, &cluster_, options.seed + 1),
        reads_({.keyspaces = Keyspaces(),
                .drift_ppm_max = climate_.drift_ppm_max,
                .seed = random_.Next()},
               &loop_, &cluster_),
        backups_(&loop_, &cluster_, Keyspaces(), options.seed + 2),
        verify_(&loop_, &cluster_, options.seed + 7),
        coordination_(&loop_, &cluster_, options.seed) {
    if (verifies()) {
      // Each page costs two round trips, and a long retention leaves megabytes of versions.
      cluster_.SetVerifyOptions({.interval = std::chrono::seconds(20),
                                 .page_bytes = climate_.retention_ms > 1'000 ? 4096u : 256u});
    }
    if (climate_.quiesce_after > Duration(0)) network_.SetKeepAlive(kKeepAlivePeriod);
    if (climate_.leases && options.seed % 4 != 0) VaryLeaseSettings();
    // Only with sane clocks can TimestampWatch tell whether keys expire early.
    if (options.seed % 5 == 2) cluster_.KeepClocksSane();
    network_.SetObserver([this](const raft::PeerMessage& message, std::uint64_t life) {
      watch_.Note(message, life);
    });
  }

  // While those live whom the nodes may still answer.
  ~Simulation() { cluster_.CrashAll(); }

  SimulationResult Run() {
    for (int node = 0; node < options_.nodes; ++node) cluster_.Start(node);
    if (!Await("a cluster to form", [this] { return AllReady(); })) return Result();
    if (!SetRetention(std::chrono::milliseconds(climate_.retention_ms))) return Result();
    if (climate_.sharded && !MakeShards()) return Result();
    if (loose() && !MakeLoose()) return Result();
    workload_.Start();
    timestamps_.Start();
    snapshots_.Start();
    transactions_.Start();
    lists_.Start();
    reads_.Start();
    if (backs_up()) backups_.Start();
    // A restore leaves out keys that have expired since the backup.
    if (verifies()) verify_.Start(/*ttls=*/!backs_up());
    StartCoordination();
    operator_.Start();
    if (options_.faults) nemesis_.Start();
    if (climate_.sharded) administrator_.Start();
    const MonoTime end = loop_.now() + options_.time;
    while (loop_.now() < end && failure_.empty()) {
      loop_.RunFor(kSlice);
      NoteFailure();
    }
    if (failure_.empty()) Heal();
    if (failure_.empty()) CheckHistory();
    if (failure_.empty()) failure_ = ownership_.Check();
    return Result();
  }

 private:
  SimCluster::Options ClusterOptions() {
    SimCluster::Options options =
        ClusterOptionsFor(climate_, options_, &loop_, kSpares, random_.Next());
    if (loose()) options.on_end = [this](int node) { losses_.NoteEnd(node); };
    if (options_.sharded) {
      options.before_gateway = [this](Gateway* gateway) { return ownership_.Before(gateway); };
      options.on_start = [this](int node) {
        cluster_.node(node)->WatchDirectory([this, node] {
          const std::shared_ptr<const DirectoryImage> image = cluster_.node(node)->DirectoryView();
          ownership_.Note(*image);
          watch_.Note(*image);
        });
      };
    }
    options.etcd_members = manages_etcd();
    options.backup = {.chunk_bytes = 8 << 10,
                      .merge_memory_bytes = options_.seed % 8 == 1 ? 1u : 64u << 10};
    return options;
  }

  // Each process gets an election timeout of its own, and a few run without leases.
  void VaryLeaseSettings() {
    cluster_.SetConfigure([random = Random(options_.seed)](int, NodeOptions& node) mutable {
      node.election_timeout = std::chrono::milliseconds(random.Chance(0.4) ? 600 : 150);
      node.leases = random.Chance(0.9);
    });
  }

  Workload::Options WorkloadOptions() {
    Workload::Options options;
    options.clients = kClients;
    options.nodes = options_.nodes + kSpares;
    options.think_max = climate_.think_max;
    options.value_bytes_max = climate_.value_bytes_max;
    if (climate_.leases) options.reads_open_max = 8;
    if (climate_.sharded) {
      for (const KeyspaceSpec& spec : Administrator::FirstKeyspaces()) {
        options.keyspaces.push_back({.name = spec.name, .keys = kKeysOfSharded});
      }
    }
    options.seed = random_.Next();
    return options;
  }

  std::vector<std::string> Keyspaces() const {
    std::vector<std::string> names{""};
    if (climate_.sharded) {
      for (const KeyspaceSpec& spec : Administrator::FirstKeyspaces()) names.push_back(spec.name);
    }
    return names;
  }

  // With a keyspace that replicates asynchronously beside the others; not where snapshots hardly
  // keep up with those as it is.
  bool loose() const {
    constexpr std::uint64_t kAmple = 1 << 20;
    return options_.seed % 3 == 0 && climate_.snapshot_bytes_per_second_max >= kAmple;
  }

  // That keyspace is synchronous at times.
  bool switches() const { return options_.seed % 9 == 0; }
  bool backs_up() const { return options_.seed % 4 == 1; }
  bool verifies() const { return options_.seed % 7 < 4; }
  bool has_tenants() const { return options_.seed % 11 < 2; }
  bool manages_etcd() const { return options_.seed % 10 == 7 || options_.seed % 5 == 4; }

  // A last backup and restore run beside the workloads, and leave no job behind.
  bool EndBackups() {
    if (!backs_up()) return true;
    const std::uint64_t compared = backups_.compared();
    Await(
        "a restore after healing", [&] { return backups_.compared() > compared; }, kMembersWithin);
    backups_.End();
    return Await("backups to end", [this] { return backups_.idle(); }, kMembersWithin);
  }

  bool MakeLoose() {
    const bool refuse = options_.seed % 2 == 0;
    std::optional<DirectoryAnswer> made;
    cluster_.node(0)->ChangeDirectory(CreateKeyspaceCall{.spec = LossWatch::Spec(refuse)},
                                      loop_.now() + kProgressWithin,
                                      [&](DirectoryAnswer answer) { made = std::move(answer); });
    if (!Await("an asynchronous keyspace", [&] { return made && made->status.ok(); })) return false;
    loose_keyspace_ = made->keyspace;
    losses_.Start(made->keyspace, {.switches = switches(), .merges = climate_.sharded});
    return true;
  }

  bool SetRetention(Duration retention) {
    int node = 0;
    while (!cluster_.in_use(node) || !cluster_.running(node)) ++node;
    const auto set = std::make_shared<bool>(false);
    cluster_.node(node)->ChangeDirectory(
        AlterKeyspaceCall{.name = "default", .retention = retention}, loop_.now() + kProgressWithin,
        [set](const DirectoryAnswer& answer) { *set = answer.status.ok(); });
    return Await("the retention to be set", [&] { return *set; });
  }

  // Watches hold back no vacuum. They rely on the time for which a real node keeps every version,
  // and a run may have cut that to milliseconds.
  bool KeepVersionsForWatches() {
    const Duration kept = VacuumOptions().unheard_max;
    const Duration retention = std::chrono::milliseconds(climate_.retention_ms);
    return std::max(retention, climate_.vacuum.unheard_max) >= kept || SetRetention(kept);
  }

  void StartCoordination() {
    const std::vector<kv::KeyspaceId> keyspaces =
        climate_.sharded ? administrator_.keyspaces() : std::vector{kv::kDefaultKeyspace};
    const auto retention_min = [this](kv::KeyspaceId keyspace) -> Duration {
      if (keyspace == loose_keyspace_) return LossWatch::Spec(/*refuse=*/false).retention;
      if (keyspace != kv::kDefaultKeyspace) return administrator_.retention_min();
      return std::chrono::milliseconds(climate_.retention_ms);
    };
    coordination_.feeds.Start({.keyspaces = keyspaces,
                               .async_keyspace = loose_keyspace_,
                               .retention_min = retention_min});
    const std::int64_t drift_ppm_max = cluster_.clocks_sane() ? 0 : climate_.drift_ppm_max;
    coordination_.leases.Start({.keyspaces = keyspaces,
                                .async_keyspace = switches() ? kv::KeyspaceId() : loose_keyspace_,
                                .drift_ppm_max = drift_ppm_max,
                                .crowded = options_.seed % 5 == 2});
    coordination_.locks.Start(keyspaces, drift_ppm_max);
    if (climate_.sharded) coordination_.etcd.Start(/*hashes=*/manages_etcd());
    if (climate_.sharded && has_tenants()) coordination_.tenants.Start();
  }

  // What is there before anything goes wrong.
  bool MakeShards() {
    administrator_.MakeKeyspaces();
    if (!Await("keyspaces to be made", [this] { return administrator_.ready(); })) return false;
    for (const kv::KeyspaceId keyspace : administrator_.keyspaces()) markers_.Mark(keyspace);
    if (!Await("markers to be written", [this] { return markers_.marked(); })) return false;
    markers_.Start();
    return true;
  }

  bool AllReady() const {
    for (int node = 0; node < cluster_.size(); ++node) {
      if (!cluster_.in_use(node)) continue;
      if (!cluster_.running(node) || !cluster_.node(node)->Ready()) return false;
    }
    return true;
  }

  void NoteFailure() {
    if (failure_.empty()) failure_ = cluster_.failure();
    if (failure_.empty()) failure_ = watch_.failure();
    if (failure_.empty()) failure_ = timestamps_.failure();
    if (failure_.empty()) failure_ = markers_.failure();
    if (failure_.empty()) failure_ = snapshots_.failure();
    if (failure_.empty()) failure_ = transactions_.failure();
    if (failure_.empty()) failure_ = long_reader_.failure();
    if (failure_.empty()) failure_ = losses_.failure();
    if (failure_.empty()) failure_ = reads_.failure();
    if (failure_.empty()) failure_ = backups_.failure();
    if (failure_.empty()) failure_ = verify_.failure();
    if (failure_.empty()) failure_ = coordination_.failure();
    if (failure_.empty()) failure_ = operator_.failure();
  }

  // Nodes hear of a transaction before anything goes that it reads, and it may hold that up.
  bool ReadersAreKept() const {
    return climate_.vacuum.unheard_max >= std::chrono::seconds(4) &&
           climate_.vacuum.hold_max >= std::chrono::seconds(60);
  }

  template <class Condition>
  bool Await(const std::string& what, Condition condition, Duration within = kProgressWithin) {
    const MonoTime end = cluster_.StartsEndAt() + within;
    while (failure_.empty() && !condition()) {
      if (loop_.now() >= end) {
        failure_ = fmt::format(
            "no progress: waited {} s for {}{}", static_cast<double>(within.count()) / 1e9, what,
            administrator_.Describe() + disorder_ + operator_.Describe() + backups_.Describe() +
                verify_.Describe() + coordination_.Describe());
      }
      loop_.RunFor(kSlice);
      NoteFailure();
    }
    return failure_.empty();
  }

  bool AwaitMembers() {
    // A removal waits for the voters that need a snapshot. The operator checks that its group
    // commits meanwhile.
    const Duration snapshots = SnapshotTimeMax(climate_, cluster_);
    const MonoTime at_last = loop_.now() + kMembersAtLast + snapshots;
    while (failure_.empty() && !operator_.Settled()) {
      const std::uint64_t done = administrator_.JobsDone();
      Await(
          "changes of members to end after healing",
          [&] { return operator_.Settled() || administrator_.JobsDone() > done; },
          std::min<Duration>(kMembersWithin + snapshots, at_last - loop_.now()));
    }
    return failure_.empty();
  }

  // Safety was tested under faults; now things must get better.
  void Heal() {
    nemesis_.Heal();
    operator_.End();
    administrator_.End();
    backups_.Heal();
    if (!AwaitMembers() ||
        !Await("all nodes to be ready after healing", [this] { return AllReady(); }) ||
        (backs_up() && !Finalize()) || !EndBackups() ||
        !Await(
            "jobs to end after healing", [this] { return administrator_.Settled(); },
            kJobsWithin)) {
      return;
    }
    if (!Finalize()) return;
    coordination_.End();
    const std::uint64_t taken = timestamps_.answers();
    if (!Await("timestamps after healing", [&] { return timestamps_.answers() > taken + 20; })) {
      return;
    }
    timestamps_.End();
    const std::uint64_t before = workload_.answered();
    if (!Await("operations to succeed after healing",
               [&] { return workload_.answered() > before + 20; })) {
      return;
    }
    // Where nothing is kept, hardly anything can be read again.
    const std::uint64_t compared = snapshots_.compared();
    if (climate_.retention_ms > 0 && !Await("snapshots to be read again after healing",
                                            [&] { return snapshots_.compared() > compared + 2; })) {
      return;
    }
    const std::uint64_t read = reads_.answered();
    if (!Await("reads of each level after healing", [&] { return reads_.answered() > read + 5; })) {
      return;
    }
    reads_.End();
    const std::uint64_t committed = transactions_.committed();
    if (!Await("transactions to commit after healing",
               [&] { return transactions_.committed() > committed + 10; })) {
      return;
    }
    if (ReadersAreKept()) {
      long_reader_.Start();
      if (!Await(
              "a long transaction to read on", [this] { return long_reader_.done(); },
              kOrderWithin)) {
        return;
      }
    }
    transactions_.End();
    lists_.End();
    if (!Await("transactions to end", [this] { return transactions_.idle() && lists_.idle(); })) {
      return;
    }
    snapshots_.End();
    workload_.End();
    workload_.ReadAll();
    losses_.End();
    if (!Await("open operations to end",
               [this] { return workload_.under_way() == 0 && losses_.idle(); })) {
      return;
    }
    if (!coordination_.idle() && !KeepVersionsForWatches()) return;
    if (!Await("watches, leases and locks to finish", [this] { return coordination_.idle(); })) {
      return;
    }
    if (!Await("locks to go", [this] { return CountLocks(loop_, cluster_) == 0; })) return;
    markers_.End();
    if (!Await("shards to be in order", [this] { return ShardsInOrder(); }, kOrderWithin)) {
      return;
    }
    verify_.End();
    const Duration caught_up_within = kOrderWithin + SnapshotTimeMax(climate_, cluster_);
    if (!Await("every group to be verified", [this] { return verify_.idle(); }, caught_up_within))
      return;
    const auto agree = [this] {
      return ReplicasAgree(*administrator_.View(), loop_, cluster_, failure_);
    };
    if (!Await("replicas to agree", agree, kOrderWithin)) return;
    if (loose()) {
      losses_.ReadAll();
      if (!Await("all to be read that may be lost", [this] { return losses_.done(); })) return;
    }
    CountVacuums();
    if (options_.faults) RunDrills();
  }

  std::vector<int> Running() const {
    std::vector<int> running;
    for (int node = 0; node < cluster_.size(); ++node) {
      if (cluster_.running(node)) running.push_back(node);
    }
    return running;
  }

  // Completes the upgrade, if the faults have not let it get that far.
  bool Finalize() {
    auto in_flight = std::make_shared<std::uint64_t>(0);
    return Await("the upgrade to be finalized", [&] {
      const std::vector<int> running = Running();
      const auto behind = std::ranges::find_if(running, [this](int node) {
        return cluster_.node(node)->DirectoryView()->cluster_version() < kNewestClusterVersion;
      });
      if (behind == running.end()) return !running.empty();
      // The response is lost with the process that was asked.
      if (std::exchange(*in_flight, cluster_.life(*behind)) != cluster_.life(*behind)) {
        cluster_.node(*behind)->Upgrade(
            /*finalize=*/true, cluster_.process(*behind)->Now() + std::chrono::seconds(5),
            [in_flight](const StatusOr<UpgradeStatus>&) { *in_flight = 0; });
      }
      return false;
    });
  }

  void RunDrills() {
    const std::vector<int> running = Running();
    // With two nodes there is no relay, and no majority without the link.
    if (running.size() < 3) return;
    Drills drills(&loop_, &network_, &cluster_);
    const auto any = [&] { return running[random_.Below(running.size())]; };
    if (climate_.link_drill) {
      const auto leader = std::ranges::find_if(
          running, [this](int node) { return cluster_.Leads(node, kDirectoryGroup); });
      int from = leader != running.end() && random_.Chance(0.6) ? *leader : any();
      int to = any();
      while (to == from) to = any();
      if (random_.Chance(0.5)) std::swap(from, to);
      failure_ = drills.BreakLink(from, to, /*both_ways=*/random_.Chance(0.5));
      ++counts_->drills;
    }
    if (climate_.copy_drill && failure_.empty()) {
      const auto kind = static_cast<CopyKind>(random_.Below(3));
      // A fresh copy in the place of the original is an ordinary restart.
      const bool in_place = kind != CopyKind::kFresh && random_.Chance(0.5);
      failure_ = drills.StartCopy(any(), kind, in_place);
      ++counts_->drills;
    }
    NoteFailure();
  }

  // Of those processes that live to the end.
  void CountVacuums() {
    for (int node = 0; node < cluster_.size(); ++node) {
      if (!cluster_.running(node)) continue;
      cluster_.node(node)->Info([counts = counts_](const NodeInfo& info) {
        for (const GroupInfo& group : info.groups) {
          counts->vacuums += group.vacuum.runs;
          counts->collected += group.counts.versions_collected;
        }
      });
    }
    loop_.RunFor(kSlice);
  }

  bool ShardsInOrder() {
    disorder_ = FindDisorder(*administrator_.View(), loop_, cluster_);
    return disorder_.empty();
  }

  void CheckHistory() {
    failure_ = lists_.Check();
    if (failure_.empty()) failure_ = transactions_.Check();
    if (!failure_.empty()) return;
    for (const auto& [key, operations] : workload_.history().ByKey()) {
      switch (CheckRegister(operations)) {
        case Verdict::kLinearizable:
          break;
        case Verdict::kNotLinearizable:
          failure_ = fmt::format("the history of {} is not linearizable\n    {}", key,
                                 FirstContradiction(operations));
          return;
        case Verdict::kTooHard:
          failure_ = fmt::format("the history of {} is too hard to check", key);
          return;
      }
    }
  }

  SimulationResult Result() {
    for (int node = 0; node < cluster_.size(); ++node) {
      loop_.Trace(cluster_.disk(node).trace_hash());
    }
    SimulationResult result;
    result.failure = failure_;
    result.trace_hash = loop_.trace_hash();
    result.events = loop_.events();
    result.operations = workload_.history().size();
    result.answered = workload_.answered();
    result.time = loop_.now().time_since_epoch();
    result.rare.leaders = watch_.leaders();
    result.rare.timestamps = timestamps_.answers();
    result.rare.rejections = watch_.rejections();
    result.rare.snapshots = watch_.snapshots();
    operator_.Count(result.rare);
    result.rare.stopped_themselves = static_cast<std::uint64_t>(cluster_.stopped_themselves());
    result.rare.refused_for_room = workload_.refused_for_room();
    result.rare.jobs = administrator_.JobsDone();
    result.rare.passes = markers_.passes();
    result.rare.snapshot_reads = snapshots_.compared();
    result.rare.transactions = transactions_.committed();
    result.rare.totals = transactions_.totals();
    result.rare.lists = lists_.committed();
    result.rare.loose_writes = losses_.acknowledged();
    result.rare.lost_writes = losses_.lost();
    result.rare.loose_leaders = losses_.leaders_lost();
    result.rare.vacuums = counts_->vacuums;
    result.rare.restores = backups_.compared();
    result.rare.backup_totals = backups_.totals();
    result.rare.complete_checks = verify_.complete();
    result.rare.partial_checks = verify_.partial();
    result.rare.drills = counts_->drills;
    result.rare.collected = counts_->collected;
    result.rare.long_reads = long_reader_.looks();
    result.rare.follower_reads = reads_.by_followers();
    coordination_.Count(result.rare);
    return result;
  }

  const SimulationOptions options_;
  Random random_;
  const Climate climate_;
  RaftWatch watch_;
  EventLoop loop_;
  SimNetwork network_;
  OwnershipWatch ownership_;
  SimCluster cluster_;
  TimestampWatch timestamps_;
  Workload workload_;
  Operator operator_;
  Nemesis nemesis_;
  Administrator administrator_;
  MarkerWatch markers_;
  SnapshotWatch snapshots_;
  TxnLoad transactions_;
  ListLoad lists_;
  LongReader long_reader_;
  LossWatch losses_;
  ReadWatch reads_;
  BackupWatch backups_;
  VerifyWatch verify_;
  CoordinationLoads coordination_;
  kv::KeyspaceId loose_keyspace_;
  const std::shared_ptr<RareEvents> counts_ = std::make_shared<RareEvents>();
  std::string disorder_;
  std::string failure_;
};

}  // namespace

SimulationResult RunSimulation(const SimulationOptions& options) {
  if (options.progress) return RunProgress(options);
  return options.disaster ? RunDisaster(options) : Simulation(options).Run();
}

}  // namespace flotilla::sim
