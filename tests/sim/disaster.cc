#include "tests/sim/disaster.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "tests/sim/checks/shards_check.h"
#include "tests/sim/checks/verify_watch.h"
#include "tests/sim/faults/administrator.h"
#include "tests/sim/faults/climate.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/loads/coordination_loads.h"
#include "tests/sim/loads/ledger.h"
#include "tests/sim/loads/txn_load.h"

namespace flotilla::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr int kDisasterClients = 3;
constexpr int kReplacements = 2;
constexpr Duration kDisasterSlice = milliseconds(10);
constexpr Duration kDisasterPatience = seconds(90);
constexpr Duration kRecoverTimeout = seconds(40);

std::vector<std::string> DisasterKeyspaces() {
  std::vector<std::string> names{""};
  for (const KeyspaceSpec& spec : Administrator::FirstKeyspaces()) names.push_back(spec.name);
  return names;
}

class Disaster {
 public:
  explicit Disaster(const SimulationOptions& options)
      : options_(options),
        random_(options.seed),
        climate_(DrawClimate(random_, options.nodes, /*sharded=*/true)),
        loop_(options.trace_file),
        network_(&loop_, random_.Fork()),
        cluster_(ClusterOptionsFor(climate_, options, &loop_, kReplacements, random_.Next()),
                 &loop_, &network_),
        timestamps_(&loop_, &cluster_, random_.Next()),
        snapshots_(&loop_, &cluster_, DisasterKeyspaces(), random_.Next()),
        workload_(
            WorkloadOptions(), &loop_, &network_,
            [this](const std::string& address) { return cluster_.Find(address); }, &timestamps_,
            &snapshots_),
        transactions_(&loop_, &cluster_, DisasterKeyspaces(), random_.Next()),
        ledger_(&loop_, &cluster_, random_.Next()),
        verify_(&loop_, &cluster_, options.seed),
        coordination_(&loop_, &cluster_, options.seed) {
    if (climate_.quiesce_after > Duration(0)) network_.SetKeepAlive(milliseconds(500));
  }

  // Nodes may still respond to the workloads.
  ~Disaster() { cluster_.CrashAll(); }

  SimulationResult Run() {
    for (const auto phase :
         {&Disaster::Form, &Disaster::Strike, &Disaster::Recover, &Disaster::CheckLedger,
          &Disaster::CarryOn, &Disaster::BringVictimsBack, &Disaster::CheckHistories,
          &Disaster::CheckLedger}) {
      if (result_.failure.empty()) (this->*phase)();
    }
    result_.trace_hash = loop_.trace_hash();
    result_.events = loop_.events();
    result_.operations = workload_.history().size();
    result_.answered = workload_.answered();
    result_.time = loop_.now().time_since_epoch();
    result_.rare.transactions = transactions_.committed();
    result_.rare.rebuilt_shards = static_cast<std::uint64_t>(report_.shards_size());
    result_.rare.cut_transactions = static_cast<std::uint64_t>(report_.transactions_size());
    result_.rare.reported_losses = ledger_.lost();
    coordination_.Count(result_.rare);
    return result_;
  }

 private:
  // The faults and the changes of shards in one part of the run.
  struct Period {
    Nemesis nemesis;
    Administrator administrator;
  };

  Workload::Options WorkloadOptions() {
    Workload::Options options;
    options.clients = kDisasterClients;
    options.nodes = options_.nodes + kReplacements;
    options.think_max = climate_.think_max;
    for (const KeyspaceSpec& spec : Administrator::FirstKeyspaces()) {
      options.keyspaces.push_back({.name = spec.name, .keys = 8});
    }
    options.seed = random_.Next();
    return options;
  }

  Period& NewPeriod() {
    Climate climate = climate_;
    if (!periods_.empty()) climate.weights[static_cast<std::size_t>(Fault::kChangeBinary)] = 0;
    return *periods_.emplace_back(new Period{
        Nemesis({.seed = random_.Next(), .clients = kDisasterClients, .climate = climate}, &loop_,
                &cluster_, &network_, &workload_),
        Administrator(
            {.seed = random_.Next(), .between_max = climate.between_shard_changes_max / 2}, &loop_,
            &cluster_)});
  }
  Administrator& administrator() { return periods_.back()->administrator; }

  void Fail(const std::string& failure) {
    if (result_.failure.empty()) result_.failure = failure;
  }

  // Returns false if the run has failed.
  template <class Condition>
  bool RunUntil(MonoTime end, Condition condition) {
    while (result_.failure.empty() && loop_.now() < end && !condition()) {
      loop_.RunFor(kDisasterSlice);
      for (const std::string& failure :
           {cluster_.failure(), timestamps_.failure(), snapshots_.failure(),
            transactions_.failure(), verify_.failure(), coordination_.failure()}) {
        Fail(failure);
      }
    }
    return result_.failure.empty();
  }
  bool RunFor(Duration time) {
    return RunUntil(loop_.now() + time, [] { return false; });
  }
  template <class Condition>
  bool Await(std::string_view what, Condition condition) {
    const MonoTime end = cluster_.StartsEndAt() + kDisasterPatience;
    if (RunUntil(end, condition) && loop_.now() >= end) {
      Fail(fmt::format("no progress: waited for {}: {}{}{}", what, obstacle_,
                       administrator().Describe(), DescribeReplicas(loop_, cluster_)));
    }
    return result_.failure.empty();
  }
  Duration UpTo(Duration most) {
    return Duration(random_.Below(static_cast<std::uint64_t>(most.count())));
  }

  std::vector<int> InUse() const {
    std::vector<int> nodes;
    for (int node = 0; node < cluster_.size(); ++node) {
      if (cluster_.in_use(node)) nodes.push_back(node);
    }
    return nodes;
  }
  int AnyInUse() {
    const std::vector<int> nodes = InUse();
    return nodes[random_.Below(nodes.size())];
  }
  bool AllReady() const {
    return std::ranges::all_of(InUse(), [this](int node) {
      return cluster_.running(node) && cluster_.node(node)->Ready();
    });
  }

  Duration RetentionMin() const {
    Duration least = Duration::max();
    for (const auto& period : periods_) {
      least = std::min(least, period->administrator.retention_min());
    }
    return least;
  }

  void Form() {
    Period& period = NewPeriod();
    for (int node = 0; node < options_.nodes; ++node) cluster_.Start(node);
    if (!Await("a cluster to form", [this] { return AllReady(); })) return;
    period.administrator.MakeKeyspaces();
    if (!Await("keyspaces", [&] { return period.administrator.ready(); })) return;
    if (!RunFor(seconds(1))) return;
    keyspaces_ = period.administrator.keyspaces();
    ledger_.Start(keyspaces_);
    coordination_.feeds.Start({.keyspaces = keyspaces_,
                               .retention_min = [this](kv::KeyspaceId) { return RetentionMin(); }});
    if (options_.faults) period.nemesis.Start();
    period.administrator.Start();
    RunFor(seconds(1) + UpTo(options_.time / 4));
  }

  void Strike() {
    std::vector<int> survivors = InUse();
    const std::uint64_t least = random_.Chance(0.8) ? (survivors.size() + 1) / 2 : 1;
    for (std::uint64_t left = random_.Between(least, survivors.size() - 1); left > 0; --left) {
      const auto victim =
          survivors.begin() + static_cast<std::ptrdiff_t>(random_.Below(survivors.size()));
      victims_.push_back(*victim);
      survivors.erase(victim);
    }
    // The survivors fall behind one after the other, and so differ.
    for (const int survivor : survivors) {
      if (random_.Chance(0.3)) continue;
      for (int node = 0; node < cluster_.size(); ++node) {
        network_.Cut(SimCluster::IdOf(node), SimCluster::IdOf(survivor));
      }
      RunFor(UpTo(random_.Chance(0.5) ? milliseconds(100) : seconds(3)));
    }
    for (const int victim : victims_) cluster_.Abandon(victim);
    ledger_.NoteDisaster();
    coordination_.feeds.NoteDisaster();
    network_.HealAll();
    RunFor(UpTo(seconds(5)));
  }

  // Returns whether the recovery is complete. A survivor may lose power meanwhile.
  bool TryRecovery(bool dry_run, bool crash) {
    const int node = AnyInUse();
    if (!cluster_.running(node)) return false;
    RecoverRequest request{.dry_run = dry_run};
    for (const int victim : victims_)
      request.dead_addresses.push_back(SimCluster::AddressOf(victim));
    const auto outcome = std::make_shared<std::optional<Status>>();
    cluster_.node(node)->Recover(
        std::move(request), cluster_.process(node)->Now() + kRecoverTimeout,
        [this, outcome, dry_run](const Status& status, const internal::RecoveryReport& report,
                                 bool) {
          *outcome = status;
          if (status.ok() && !dry_run) report_ = report;
        });
    const auto ended = [&, life = cluster_.life(node)] {
      return outcome->has_value() || !cluster_.running(node) || cluster_.life(node) != life;
    };
    if (crash && RunUntil(loop_.now() + UpTo(seconds(4)), ended) && !ended()) {
      const int unlucky = random_.Chance(0.6) ? node : AnyInUse();
      cluster_.Crash(unlucky);
      cluster_.Start(unlucky);
    }
    RunUntil(loop_.now() + kRecoverTimeout, ended);
    if (outcome->has_value()) obstacle_ = (*outcome)->ToString();
    return outcome->has_value() && (*outcome)->ok();
  }

  void Recover() {
    bool recovered = false;
    for (std::uint64_t left = options_.faults ? random_.Below(5) : 0; left > 0 && !recovered;
         --left) {
      recovered = TryRecovery(/*dry_run=*/false, /*crash=*/random_.Chance(0.7));
      RunFor(UpTo(seconds(1)));
    }
    periods_.back()->nemesis.Heal();
    administrator().End();
    for (const bool dry_run : {true, false}) {
      if (recovered) break;
      Await("the recovery",
            [&] { return TryRecovery(dry_run, /*crash=*/false) || !RunFor(milliseconds(300)); });
    }
    ledger_.End();
    // Until no write of the ledger is in flight.
    RunFor(seconds(4));
  }

  void CheckLedger() {
    obstacle_.clear();
    ledger_.ReadAll();
    if (Await("the ledger to be read", [this] { return ledger_.read_all(); })) {
      Fail(ledger_.Check(report_));
    }
  }

  void CarryOn() {
    Period& period = NewPeriod();
    if (report_.finished_timestamp() <= ledger_.NewestSurvivingVersion().value()) {
      return Fail("timestamps have gone back behind a surviving version");
    }
    for (int spare = options_.nodes; spare < cluster_.size(); ++spare) cluster_.Start(spare);
    workload_.Start();
    timestamps_.Start();
    snapshots_.Start();
    transactions_.Start();
    coordination_.feeds.NoteRecovery(Timestamp(report_.finished_timestamp()));
    // A recovery may lose renewals and locks, so these begin only now.
    coordination_.leases.Start({.keyspaces = keyspaces_, .drift_ppm_max = climate_.drift_ppm_max});
    coordination_.locks.Start(keyspaces_, climate_.drift_ppm_max);
    if (options_.faults) period.nemesis.Start();
    period.administrator.Start();
    RunFor(options_.time / 6);
    period.nemesis.Heal();
    period.administrator.End();
    coordination_.End();
    const std::uint64_t answered = workload_.answered();
    const std::uint64_t committed = transactions_.committed();
    Await("operations to succeed", [&] {
      return AllReady() && workload_.answered() > answered + 20 &&
             transactions_.committed() > committed + 5;
    });
    timestamps_.End();
    snapshots_.End();
    transactions_.End();
    Await("transactions to end", [this] { return transactions_.idle(); });
    Await("watches, leases and locks to finish", [this] {
      obstacle_ = coordination_.Describe();
      return coordination_.idle();
    });
    verify_.End();
    verify_.Start(/*ttls=*/false);
    Await("the replicas to be compared", [this] {
      obstacle_ = verify_.Describe();
      return verify_.idle();
    });
  }

  // Together the victims are still a cluster until they reach a survivor, so no client asks them.
  void BringVictimsBack() {
    for (const int victim : victims_) {
      for (int client = 0; client < kDisasterClients; ++client) {
        network_.Cut(Workload::ProcessOf(client), SimCluster::IdOf(victim));
      }
      cluster_.Revive(victim);
    }
    Await("the dead nodes to stop", [this] {
      return std::ranges::none_of(victims_, [this](int node) { return cluster_.running(node); });
    });
  }

  void CheckHistories() {
    workload_.End();
    workload_.ReadAll();
    const bool settled = Await("the shards to be in order", [this] {
      obstacle_ = FindDisorder(*administrator().View(), loop_, cluster_);
      if (obstacle_.empty()) obstacle_ = FindUnderReplicated(*administrator().View());
      return obstacle_.empty() && administrator().Settled() && workload_.under_way() == 0;
    });
    if (!settled) return;
    Fail(transactions_.Check());
    for (const auto& [key, operations] : workload_.history().ByKey()) {
      if (CheckRegister(operations) == Verdict::kLinearizable) continue;
      return Fail(fmt::format("the history of {} is not linearizable\n    {}", key,
                              FirstContradiction(operations)));
    }
  }

  // The replacements bring the cluster to at least three nodes.
  static std::string FindUnderReplicated(const DirectoryImage& image) {
    for (const auto& [group, shard] : image.shards()) {
      if (shard.voters.size() < 3) return fmt::format("group {} lacks voters", group.value());
    }
    return "";
  }

  const SimulationOptions options_;
  Random random_;
  const Climate climate_;
  EventLoop loop_;
  SimNetwork network_;
  SimCluster cluster_;
  TimestampWatch timestamps_;
  SnapshotWatch snapshots_;
  Workload workload_;
  TxnLoad transactions_;
  Ledger ledger_;
  VerifyWatch verify_;
  CoordinationLoads coordination_;
  std::vector<kv::KeyspaceId> keyspaces_;
  // Those that have ended still have events in the loop.
  std::vector<std::unique_ptr<Period>> periods_;
  std::vector<int> victims_;
  internal::RecoveryReport report_;
  // Why the current wait goes on.
  std::string obstacle_;
  SimulationResult result_;
};

}  // namespace

SimulationResult RunDisaster(const SimulationOptions& options) { return Disaster(options).Run(); }

}  // namespace flotilla::sim
