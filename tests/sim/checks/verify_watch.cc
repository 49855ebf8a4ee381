#include "tests/sim/checks/verify_watch.h"

#include <absl/strings/escaping.h>
#include <fmt/format.h>

#include <utility>

#include "kv/format/command.h"
#include "shard/api/one_answer.h"

namespace flotilla::sim {
namespace {

constexpr ProcessId kVerifyProcess = 910;
constexpr int kConcurrentChecks = 2;
constexpr Duration kVerifyPoll = std::chrono::milliseconds(20);

}  // namespace

VerifyWatch::VerifyWatch(EventLoop* loop, SimCluster* cluster, std::uint64_t seed)
    : cluster_(cluster),
      random_(seed),
      process_(loop, kVerifyProcess),
      strand_(process_.NewStrand("verify watch")),
      scope_(strand_.get()) {}

void VerifyWatch::Start(bool ttls) {
  running_ = kConcurrentChecks;
  strand_->Post([this, ttls] {
    for (int i = 0; i < kConcurrentChecks; ++i) scope_.Spawn(RunChecks());
    scope_.Spawn(RunWrites(ttls));
  });
}

std::optional<int> VerifyWatch::AnyNode() {
  const int node = static_cast<int>(random_.Below(cluster_->size()));
  if (cluster_->running(node) && cluster_->node(node)->Ready()) return node;
  return std::nullopt;
}

Task<> VerifyWatch::RunWrites(bool ttls) {
  while (!ended_) {
    co_await SleepFor(std::chrono::milliseconds(random_.Between(1, 200)));
    const std::optional<int> node = AnyNode();
    if (!node) continue;
    const std::string key = fmt::format("verify/{}", random_.Below(12));
    const std::string value(random_.Below(100), 'v');
    kv::WriteOp op{.kind = kv::WriteKind::kDelete, .key = key};
    if (random_.Chance(0.8)) op = {.key = key, .value = value};
    if (ttls && op.kind == kv::WriteKind::kPut && random_.Chance(0.7)) {
      op.ttl_ms = random_.Between(1, 1'500);
    }
    std::vector<GatewayRequest> requests(1);
    requests[0].deadline = cluster_->process(*node)->Now() + std::chrono::seconds(1);
    requests[0].call = WriteCall{.command = Bytes(kv::EncodeCommand({.ops = {op}}))};
    cluster_->node(*node)->gateway().Submit(
        std::move(requests), std::make_shared<OneAnswer>([](const GatewayAnswer&) {}));
  }
}

Task<> VerifyWatch::RunChecks() {
  for (;;) {
    const Duration pause =
        ended_ ? kVerifyPoll : std::chrono::milliseconds(random_.Between(1, 2'000));
    co_await SleepFor(pause);
    const std::optional<int> node = AnyNode();
    if (!node) continue;
    for (const Problem& problem : cluster_->node(*node)->Health().problems) {
      if (problem.kind == ProblemKind::kReplicaDiffers && failure_.empty()) {
        failure_ = "a check found that " + problem.message;
      }
    }
    std::vector<GroupId> groups{kDirectoryGroup};
    const std::shared_ptr<const DirectoryImage> image = cluster_->node(*node)->DirectoryView();
    for (const auto& [group, shard] : image->shards()) groups.push_back(group);
    std::erase_if(groups, [this](GroupId group) { return finished_.contains(group); });
    if (groups.empty()) break;
    co_await Check(*node, groups[random_.Below(groups.size())]);
  }
  --running_;
}

Task<> VerifyWatch::Check(int node, GroupId group) {
  const auto end = std::make_shared<std::optional<StatusOr<VerifyReport>>>();
  const Verification::Interrupt interrupt = cluster_->node(node)->verification().Verify(
      {.group = group, .bytes_per_second = kVerifyRateMin},
      {.on_progress = nullptr,
       .on_end = [end](const StatusOr<VerifyReport>& report) { *end = report; }});
  if (!ended_ && random_.Chance(0.1)) {
    strand_->After(std::chrono::milliseconds(random_.Below(100)), interrupt);
  }
  for (const std::uint64_t life = cluster_->life(node); !end->has_value();) {
    if (!cluster_->running(node) || cluster_->life(node) != life) co_return;
    co_await SleepFor(kVerifyPoll);
  }
  const StatusOr<VerifyReport>& report = **end;
  if (report.ok()) {
    Judge(*report);
  } else {
    last_gap_ = report.status().ToString();
  }
}

void VerifyWatch::Judge(const VerifyReport& report) {
  std::size_t equal = 0;
  for (const ReplicaReport& replica : report.replicas) {
    const std::string where = fmt::format("group {} on node {} at index {}", report.group.value(),
                                          replica.node.value(), report.index.value());
    if (IsFinding(replica.verdict)) {
      failure_ = fmt::format("a check found {} different or corrupt: {}", where, replica.detail);
      for (const ReplicaDifference& one : replica.differences) {
        failure_ += fmt::format("\n    part {} from {} to {}", static_cast<int>(one.part),
                                absl::CHexEscape(one.first), absl::CHexEscape(one.last));
      }
    } else if (replica.verdict == ReplicaVerdict::kEqual) {
      ++equal;
    } else {
      last_gap_ = fmt::format("{}: {}", where, replica.detail);
    }
  }
  if (equal == report.replicas.size()) {
    ++complete_;
    if (ended_) finished_.insert(report.group);
  } else if (equal > 0) {
    ++partial_;
  }
}

}  // namespace flotilla::sim
