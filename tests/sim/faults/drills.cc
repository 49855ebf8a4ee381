#include "tests/sim/faults/drills.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "kv/format/command.h"
#include "kv/format/key_codec.h"
#include "tests/sim/faults/node_copy.h"

namespace flotilla::sim {
namespace {

constexpr Duration kServesAgainWithin = std::chrono::seconds(5);
constexpr Duration kDrillStepWithin = std::chrono::seconds(15);
// Like a client, a drill gives up an attempt that gets no response.
constexpr Duration kDrillAttemptTimeout = std::chrono::seconds(1);

// Nothing for a hash shard with so few slots that no key is found.
std::optional<std::string> KeyWithin(const ShardDescriptor& shard) {
  constexpr int kCandidates = 10'000;
  for (int i = 0; i < kCandidates; ++i) {
    const bool first = shard.start == kv::KeyspaceStart(shard.keyspace);
    std::string key = kv::IsHashed(shard.keyspace) ? fmt::format("drill-{}", i)
                      : first                      ? std::string(1, '\1')
                                                   : kv::UserKeyAt(shard.start);
    if (shard.Contains(kv::EncodeKey(shard.keyspace, key))) return key;
  }
  return std::nullopt;
}

// A node that has just started may still have a dropped keyspace in its copy of the directory.
bool WasDropped(SimCluster& cluster, const DirectoryImage& image, kv::KeyspaceId keyspace) {
  for (int machine = 0; machine < cluster.size(); ++machine) {
    if (!cluster.running(machine)) continue;
    const std::shared_ptr<const DirectoryImage> other = cluster.node(machine)->DirectoryView();
    if (other->version() > image.version() && other->Find(keyspace) == nullptr) return true;
  }
  return false;
}

struct DrillWrite final : AnswerSink {
  void OnAnswers(std::vector<GatewayAnswer> answers) override {
    in_flight = false;
    status = answers.front().status;
  }

  int machine = 0;
  GroupId group;
  std::string command;
  bool in_flight = false;
  Status status = Error(Reason::kDeadlineExceeded, "no response");
};

}  // namespace

template <class Condition>
bool Drills::Await(Condition condition, Duration within) {
  const MonoTime end = loop_->now() + within;
  while (!condition()) {
    if (loop_->now() >= end) return false;
    loop_->RunFor(std::chrono::milliseconds(20));
  }
  return true;
}

std::string Drills::WriteEverywhere(MonoTime deadline) {
  std::vector<std::shared_ptr<DrillWrite>> writes;
  for (int machine = 0; machine < cluster_->size(); ++machine) {
    if (!cluster_->running(machine)) continue;
    const std::shared_ptr<const DirectoryImage> image = cluster_->node(machine)->DirectoryView();
    for (const auto& [group, shard] : image->shards()) {
      const std::optional<std::string> key = KeyWithin(shard);
      if (!key || WasDropped(*cluster_, *image, shard.keyspace)) continue;
      auto& write = writes.emplace_back(std::make_shared<DrillWrite>());
      write->machine = machine;
      write->group = group;
      write->command =
          kv::EncodeCommand({.keyspace = shard.keyspace, .ops = {{.key = *key, .value = "drill"}}});
    }
  }
  const auto retry = [&] {
    std::erase_if(writes, [](const auto& write) { return write->status.ok(); });
    for (const std::shared_ptr<DrillWrite>& write : writes) {
      if (std::exchange(write->in_flight, true)) continue;
      std::vector<GatewayRequest> requests(1);
      requests[0].deadline = cluster_->process(write->machine)->Now() + kDrillAttemptTimeout;
      requests[0].call = WriteCall{.command = Bytes(std::string(write->command))};
      cluster_->node(write->machine)->gateway().Submit(std::move(requests), write);
    }
    return writes.empty();
  };
  if (Await(retry, deadline - loop_->now())) return "";
  return fmt::format("shard {} commits no write through {}: {}", writes.front()->group.value(),
                     SimCluster::AddressOf(writes.front()->machine),
                     MessageOf(writes.front()->status));
}

bool Drills::Reports(int machine, ProblemKind kind) const {
  return cluster_->running(machine) &&
         cluster_->node(machine)->Health().counts[static_cast<std::size_t>(kind)] > 0;
}

std::string Drills::BreakLink(int from, int to, bool both_ways) {
  const auto failed = [&](const std::string& what) {
    network_->HealAll();
    return fmt::format("with the link from {} to {} cut{}, {}", SimCluster::AddressOf(from),
                       SimCluster::AddressOf(to), both_ways ? " both ways" : "", what);
  };
  network_->Cut(SimCluster::IdOf(from), SimCluster::IdOf(to));
  if (both_ways) network_->Cut(SimCluster::IdOf(to), SimCluster::IdOf(from));
  std::string failure = WriteEverywhere(loop_->now() + kServesAgainWithin);
  if (!failure.empty()) return failed(failure);
  const auto reported = [&] {
    return Reports(from, ProblemKind::kLinkBroken) && Reports(to, ProblemKind::kLinkBroken);
  };
  if (!Await(reported, kDrillStepWithin)) return failed("its ends do not report it");
  failure = WriteEverywhere(loop_->now() + kServesAgainWithin);
  if (!failure.empty()) return failed(failure);
  network_->HealAll();
  const auto repaired = [&] {
    return !Reports(from, ProblemKind::kLinkBroken) && !Reports(to, ProblemKind::kLinkBroken);
  };
  return Await(repaired, kDrillStepWithin) ? "" : "a repaired link is still reported as broken";
}

std::string Drills::AdvanceLogs() {
  // Every member has a replica of the directory, but perhaps of no shard.
  int machine = 0;
  while (!cluster_->running(machine)) ++machine;
  Node& node = *cluster_->node(machine);
  const Duration retention = node.DirectoryView()->Find(kv::kDefaultKeyspace)->retention;
  auto changed = std::make_shared<bool>(false);
  node.ChangeDirectory(
      AlterKeyspaceCall{.name = "default", .retention = retention + std::chrono::seconds(1)},
      cluster_->process(machine)->Now() + kDrillStepWithin,
      [changed](const DirectoryAnswer& answer) { *changed = answer.status.ok(); });
  if (!Await([&] { return *changed; }, kDrillStepWithin)) return "the directory cannot be changed";
  loop_->RunFor(std::chrono::seconds(1));
  return "";
}

std::string Drills::StartCopy(int machine, CopyKind kind, bool in_place) {
  const std::string name = SimCluster::AddressOf(machine);
  const auto restart = [&] {
    return cluster_->Start(machine) &&
           Await([&] { return cluster_->node(machine)->Ready(); }, kDrillStepWithin);
  };
  if (kind == CopyKind::kBeforeRestart) cluster_->Kill(machine);
  NodeCopy copy(loop_, network_, *cluster_, machine);
  if (kind == CopyKind::kBeforeRestart && !restart()) return name + " does not come back";
  if (kind == CopyKind::kBeforeWrites) {
    if (std::string failure = AdvanceLogs(); !failure.empty()) return failure;
  }
  if (in_place) {
    cluster_->Kill(machine);
    copy.options().advertise_address = name;
  }
  if (const Status started = copy.Start(); !started.ok()) {
    return fmt::format("a copy of {} does not open: {}", name, MessageOf(started));
  }
  Await([&] { return !copy.fatal().ok(); }, kDrillStepWithin);
  if (copy.took_part()) return fmt::format("a copy of {} took part in consensus", name);
  if (ReasonOf(copy.fatal()) != Reason::kIdentityConflict) {
    return fmt::format("a copy of {} was not refused: {}", name, copy.fatal().ToString());
  }
  copy.Kill();
  if (ReasonOf(copy.Start()) != Reason::kIdentityConflict) {
    return fmt::format("a copy of {} has forgotten that it was refused", name);
  }
  if (in_place && !restart()) return name + " is not accepted again after its copy";
  return WriteEverywhere(loop_->now() + kDrillStepWithin);
}

}  // namespace flotilla::sim
