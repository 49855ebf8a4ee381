#include "tests/scale/large_cluster.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/logger.h"
#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "shard/api/one_answer.h"

namespace flotilla::sim {
namespace {

using std::chrono::seconds;

constexpr int kFounders = 3;
constexpr Duration kStep = std::chrono::milliseconds(50);
constexpr Duration kTimeout = seconds(120);
constexpr Duration kQuiesceAfter = seconds(3);  // The default of kvd.
constexpr std::uint32_t kShardsPerKeyspace = 2'500;

SimCluster::Options ClusterOptions(const LargeCluster::Options& options) {
  SimCluster::Options cluster;
  cluster.founders = kFounders;
  cluster.spares = options.nodes - kFounders;
  cluster.seed = options.seed;
  cluster.logger = NullLogger();
  cluster.node.quiesce_after = kQuiesceAfter;
  // Repairs begin when the phase of the loss ends.
  cluster.node.balancer.dead_after = options.phase_length;
  // The simulated disks are in memory.
  cluster.node.log.segment_bytes = 1 << 20;
  cluster.node.log.spare_segments_max = 1;
  cluster.node.block_cache_bytes = 8 << 20;
  return cluster;
}

Status NotInTime(const std::string& what) {
  return Error(Reason::kDeadlineExceeded, "timed out waiting for " + what);
}

}  // namespace

LargeCluster::LargeCluster(const Options& options)
    : options_(options),
      network_(&loop_, Random(options.seed)),
      cluster_(ClusterOptions(options), &loop_, &network_) {}

Status LargeCluster::Create() {
  for (int machine = 0; machine < options_.nodes; ++machine) {
    if (!cluster_.Start(machine)) return Error(Reason::kInternal, cluster_.failure());
    if (machine + 1 < kFounders) continue;
    RETURN_IF_ERROR(Await("a node to join", [&] { return cluster_.node(machine)->Ready(); }));
  }
  RETURN_IF_ERROR(
      Await("all nodes", [&] { return std::ssize(Image()->nodes()) == options_.nodes; }));
  // A node gets no new shards until gossip has spread the news that it is alive.
  loop_.RunFor(seconds(20));
  const std::shared_ptr<const DirectoryImage> image = Image();
  for (const auto& [node, record] : image->nodes()) {
    machines_[node] = cluster_.MachineAt(record.address);
  }
  // The keyspace `default` has the first shard.
  for (std::uint32_t made = 1; made < options_.shards; made += kShardsPerKeyspace) {
    RETURN_IF_ERROR(CreateKeyspace(fmt::format("from{}", made),
                                   std::min(kShardsPerKeyspace, options_.shards - made)));
  }
  RETURN_IF_ERROR(Await("leaders", [&] { return AllShardsLed(); }));
  loop_.RunFor(options_.settle);
  return absl::OkStatus();
}

Status LargeCluster::CreateKeyspace(const std::string& name, std::uint32_t shards) {
  KeyspaceSpec spec{.name = name, .retention = std::chrono::minutes(10)};
  for (std::uint32_t i = 1; i < shards; ++i) spec.split_keys.push_back(fmt::format("key{:06}", i));
  const auto response = Call(CreateKeyspaceCall{std::move(spec)});
  RETURN_IF_ERROR(Await("a keyspace", [&] { return response->has_value(); }));
  return (*response)->status;
}

StatusOr<PhaseResult> LargeCluster::Idle() {
  return Measure("nothing", [] { return true; });
}

StatusOr<PhaseResult> LargeCluster::Write() {
  const auto written = std::make_shared<bool>(false);
  const kv::WriteOp put{.key = "key", .value = "value"};
  const std::string command =
      kv::EncodeCommand({.keyspace = kv::kDefaultKeyspace, .session = {}, .ops = {put}});
  return Measure("a put", [&] {
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = loop_.now() + kTimeout;
    requests[0].call = WriteCall{.command = Bytes(command)};
    const auto note = [written](const GatewayAnswer& answer) { *written |= answer.status.ok(); };
    cluster_.node(options_.nodes - 1)
        ->gateway()
        .Submit(std::move(requests), std::make_shared<OneAnswer>(note));
    return *written;
  });
}

StatusOr<PhaseResult> LargeCluster::Split() {
  const ShardDescriptor shard = Image()->shards().rbegin()->second;
  return MeasureJob("the split",
                    SplitCall{.group = shard.group, .key = kv::EncodeKey(shard.keyspace, "z")});
}

StatusOr<PhaseResult> LargeCluster::Move() {
  const ShardDescriptor shard = Image()->shards().rbegin()->second;
  const auto to =
      std::ranges::find_if(machines_, [&](const auto& one) { return !shard.Has(one.first); });
  return MeasureJob("the move",
                    MoveCall{.group = shard.group, .from = *shard.voters.begin(), .to = to->first});
}

StatusOr<PhaseResult> LargeCluster::Lose() {
  auto victim = machines_.rbegin();
  if (victim->second == DirectoryLeader()) ++victim;
  lost_ = victim->first;
  cluster_.Kill(victim->second);
  bool led = false;
  return Measure("new leaders", [&] { return led = led || AllShardsLed(); });
}

StatusOr<PhaseResult> LargeCluster::Repair() {
  const int before = ReplicasOnLostNode();
  return Measure("a replacement", [&] { return before == 0 || ReplicasOnLostNode() < before; });
}

StatusOr<PhaseResult> LargeCluster::MeasureJob(const std::string& goal, DirectoryCall call) {
  const auto response = Call(std::move(call));
  StatusOr<PhaseResult> result = Measure(goal, [&] {
    if (!response->has_value()) return false;
    if (!(*response)->status.ok()) return true;
    const std::shared_ptr<const DirectoryImage> image = Image();
    const JobRecord* const job = image->Find((*response)->job);
    return job != nullptr && job->state == JobState::kDone;
  });
  if (response->has_value()) RETURN_IF_ERROR((*response)->status);
  return result;
}

StatusOr<PhaseResult> LargeCluster::Measure(const std::string& goal, const Condition& step) {
  const int leader = DirectoryLeader();
  const std::uint64_t edition = Image()->counters().edition;
  Meter meter(&loop_, &network_);
  PhaseResult result;
  bool reached = false;
  for (; !reached || result.length < options_.phase_length; result.length += kStep) {
    if (result.length >= options_.phase_length + kTimeout) return NotInTime(goal);
    if (step() && !std::exchange(reached, true)) result.goal_reached_after = result.length;
    meter.RunFor(kStep);
  }
  if (!cluster_.failure().empty()) return Error(Reason::kInternal, cluster_.failure());
  result.edits = Image()->counters().edition - edition;
  Usage& mean = result.other_node;
  int others = 0;
  for (const auto& [node, machine] : machines_) {
    const Usage usage = meter.Of(SimCluster::IdOf(machine), node);
    if (machine == leader) result.directory_leader = usage;
    if (machine == leader || !cluster_.running(machine)) continue;
    ++others;
    mean.cpu += usage.cpu;
    mean.longest_event = std::max(mean.longest_event, usage.longest_event);
    mean.messages += usage.messages;
    mean.bytes += usage.bytes;
  }
  others = std::max(others, 1);
  mean.cpu /= others;
  mean.messages /= static_cast<std::uint64_t>(others);
  mean.bytes /= static_cast<std::uint64_t>(others);
  return result;
}

std::shared_ptr<std::optional<DirectoryAnswer>> LargeCluster::Call(DirectoryCall call) {
  auto response = std::make_shared<std::optional<DirectoryAnswer>>();
  cluster_.node(DirectoryLeader())
      ->ChangeDirectory(std::move(call), loop_.now() + kTimeout,
                        [response](DirectoryAnswer answer) { *response = std::move(answer); });
  return response;
}

Status LargeCluster::Await(const std::string& what, const Condition& condition) {
  for (Duration waited{0}; waited < kTimeout; waited += kStep) {
    if (condition()) return absl::OkStatus();
    loop_.RunFor(kStep);
  }
  return NotInTime(what);
}

// Falls back to the first founder, which is never killed, during an election.
int LargeCluster::DirectoryLeader() const {
  for (int machine = 0; machine < options_.nodes; ++machine) {
    if (cluster_.Leads(machine, kDirectoryGroup)) return machine;
  }
  return 0;
}

std::shared_ptr<const DirectoryImage> LargeCluster::Image() const {
  return cluster_.node(DirectoryLeader())->DirectoryView();
}

bool LargeCluster::AllShardsLed() const {
  const std::shared_ptr<const DirectoryImage> image = Image();
  return std::ranges::all_of(image->shards(), [&](const auto& shard) {
    return std::ranges::any_of(shard.second.voters, [&](NodeId voter) {
      return cluster_.Leads(machines_.at(voter), shard.first);
    });
  });
}

int LargeCluster::ReplicasOnLostNode() const {
  const std::shared_ptr<const DirectoryImage> image = Image();
  return static_cast<int>(std::ranges::count_if(
      image->shards(), [&](const auto& shard) { return shard.second.Has(lost_); }));
}

}  // namespace flotilla::sim
