// flotilla_scale: simulates a large cluster, and prints what each phase costs (docs/scale.md).

#include <fmt/format.h>

#include <cstdio>
#include <cstdlib>
#include <string_view>
#include <utility>

#include "tests/cli11.h"
#include "tests/scale/large_cluster.h"

namespace flotilla::sim {
namespace {

double Seconds(Duration time) { return std::chrono::duration<double>(time).count(); }

std::string Cells(const Usage& usage, Duration length) {
  const double seconds = Seconds(length);
  return fmt::format("{:.2f} | {:.1f} | {:.0f} | {:.1f}", 100 * Seconds(usage.cpu) / seconds,
                     1000 * Seconds(usage.longest_event),
                     static_cast<double>(usage.messages) / seconds,
                     static_cast<double>(usage.bytes) / 1024 / seconds);
}

Status Run(LargeCluster& cluster) {
  RETURN_IF_ERROR(cluster.Create());
  fmt::print(
      "{} nodes and {} shards: created in {:.0f} s of CPU time\n\n"
      "| phase | goal after, s | edits | plans | directory leader: CPU % | longest event, ms | "
      "messages/s "
      "| KiB/s | other node: CPU % | longest event, ms | messages/s | KiB/s | all nodes: MiB |\n"
      "| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |\n",
      cluster.Image()->nodes().size(), cluster.Image()->shards().size(), Seconds(ThreadCpuTime()));
  using Phase = std::pair<std::string_view, StatusOr<PhaseResult> (LargeCluster::*)()>;
  for (const auto& [name, phase] :
       {Phase("idle", &LargeCluster::Idle), Phase("write", &LargeCluster::Write),
        Phase("split", &LargeCluster::Split), Phase("move", &LargeCluster::Move),
        Phase("loss", &LargeCluster::Lose), Phase("repair", &LargeCluster::Repair)}) {
    std::fflush(stdout);
    ASSIGN_OR_RETURN(const PhaseResult result, (cluster.*phase)());
    fmt::print("| {} | {:.2f} | {} | {} | {} | {} | {} |\n", name,
               Seconds(result.goal_reached_after), result.edits, result.directory_leader.plans,
               Cells(result.directory_leader, result.length),
               Cells(result.other_node, result.length), ResidentBytes() >> 20);
  }
  fmt::print("\n{} replicas of the lost node remain to be replaced; {:.0f} s of CPU time in all\n",
             cluster.ReplicasOnLostNode(), Seconds(ThreadCpuTime()));
  return absl::OkStatus();
}

int Main(int argc, char** argv) {
  LargeCluster::Options options;
  int phase_s = 10;
  int settle_s = 15;
  CLI::App app("Simulates a large cluster of whole nodes, and measures what each phase costs.");
  app.option_defaults()->always_capture_default();
  app.add_option("--nodes", options.nodes, "Number of nodes.")->check(CLI::Range(5, 1000));
  app.add_option("--shards", options.shards, "Number of shards, with three replicas each.")
      ->check(CLI::Range(2, 100'000));
  app.add_option("--seconds", phase_s, "Virtual length of each phase.")->check(CLI::Range(1, 3600));
  app.add_option("--settle", settle_s, "Virtual seconds between creation and the first phase.")
      ->check(CLI::Range(0, 3600));
  app.add_option("--seed", options.seed, "Seed of the simulation.");
  CLI11_PARSE(app, argc, argv);
  options.phase_length = std::chrono::seconds(phase_s);
  options.settle = std::chrono::seconds(settle_s);
  LargeCluster cluster(options);
  const Status status = Run(cluster);
  if (!status.ok()) fmt::print(stderr, "error: {}\n", MessageOf(status));
  std::fflush(stdout);
  // Closing thousands of databases would only take time.
  std::_Exit(status.ok() ? 0 : 1);
}

}  // namespace
}  // namespace flotilla::sim

int main(int argc, char** argv) { return flotilla::sim::Main(argc, argv); }
