// Sizes: what is big or hot is split, small cold neighbours are merged.

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <tuple>

#include "kv/format/key_codec.h"
#include "shard/directory/slots.h"
#include "shard/placement/steps.h"

namespace flotilla {
namespace {

std::string BytesText(std::uint64_t bytes) {
  constexpr double kMiB = 1 << 20;
  const double mib = static_cast<double>(bytes) / kMiB;
  return mib < 1024 ? fmt::format("{:.1f} MiB", mib) : fmt::format("{:.1f} GiB", mib / 1024);
}

std::string LoadText(double per_s) { return fmt::format("{:.0f} requests/s", per_s); }

std::string WriteLoadText(const WriteLoad& load, std::string_view conjunction) {
  return fmt::format("{:.1f} MiB/s of writes {} {:.0f}% of a core to apply them",
                     load.bytes_per_s / (1 << 20), conjunction, 100 * load.apply_share);
}

// Why the shard is too busy. Empty if it is not.
std::string OverloadOf(const ShardView& view, const BalancerOptions& options) {
  if (view.load() > options.split_requests_per_s) {
    return fmt::format("{}; the split threshold is {}", LoadText(view.load()),
                       LoadText(options.split_requests_per_s));
  }
  if (!kv::HasRevisions(view.descriptor.keyspace) ||
      !view.write_load.Exceeds(options.split_write_load))
    return {};
  return fmt::format("{}; the split threshold is {}", WriteLoadText(view.write_load, "and"),
                     WriteLoadText(options.split_write_load, "or"));
}

// Where a split near `wish` can be; none when the shard would not fall in two.
std::optional<std::string> SplitKey(const ShardState& shard, const std::string& wish) {
  const ShardDescriptor& descriptor = shard.view->descriptor;
  if (shard.keyspace->partitioning == Partitioning::kHash) {
    return SlotBoundaryNear(wish, {descriptor.start, descriptor.end});
  }
  if (wish <= descriptor.start || wish >= descriptor.end) return std::nullopt;
  return wish;
}

// What is hot is split between its requests.
bool SplitHot(Draft& draft, ShardState& shard, std::string reason) {
  std::optional<std::string> key = SplitKey(shard, shard.view->load_median);
  if (!key) {
    const bool hash = shard.keyspace->partitioning == Partitioning::kHash;
    draft.Obstruct(
        fmt::format("{}, but no {} to split it at is known", reason, hash ? "slot" : "key"),
        shard.group());
    return false;
  }
  draft.Split(shard, std::move(*key), {Purpose::kLoad, std::move(reason)});
  return true;
}

// The last split of the shard, if it came to nothing lately: there may be but one large key.
const JobRecord* FutileSplit(const ClusterView& view, GroupId group) {
  const JobRecord* last = nullptr;
  for (const JobRecord& job : view.jobs) {
    if (job.kind == JobKind::kSplit && job.group == group) last = &job;
  }
  const bool futile =
      last != nullptr && (last->state == JobState::kFailed || last->state == JobState::kCancelled);
  return futile && EndedLately(view, *last) ? last : nullptr;
}

// What is big is split in its middle, which its leader finds once the job runs.
void SplitBig(Draft& draft, ShardState& shard, std::string reason) {
  if (const JobRecord* futile = FutileSplit(draft.view(), shard.group())) {
    draft.Obstruct(fmt::format("{}, but the last split {}; it is retried after {}", reason,
                               futile->state == JobState::kFailed ? "failed: " + futile->error
                                                                  : "was cancelled",
                               DurationText(kLately)),
                   shard.group());
    return;
  }
  draft.Split(shard, /*key=*/"", {Purpose::kLoad, std::move(reason)});
}

std::map<NodeId, std::uint32_t> ReplicasOfRunningSplits(Draft& draft) {
  std::map<NodeId, std::uint32_t> replicas;
  for (const JobRecord& job : draft.view().jobs) {
    if (job.kind != JobKind::kSplit || job.state != JobState::kRunning) continue;
    const auto shard = std::ranges::find(draft.shards(), job.group, &ShardState::group);
    if (shard == draft.shards().end()) continue;
    for (const NodeId node : shard->view->descriptor.Members()) ++replicas[node];
  }
  return replicas;
}

struct MergeLimits {
  std::uint64_t bytes;
  double requests_per_s;
};
MergeLimits LimitsOf(const BalancerOptions& options) {
  // Far enough from the limits of splits that nothing is merged to be split again.
  return {std::min(options.merge_bytes, options.split_bytes / 4),
          std::min(options.merge_requests_per_s, options.split_requests_per_s / 4)};
}

bool Mergeable(const Draft& draft, const ShardState& shard) {
  return shard.group() != kDirectoryGroup && !shard.view->descriptor.pinned && draft.Free(shard) &&
         draft.Quiet(shard, draft.options().merge_after) &&
         !shard.view->write_load.Exceeds(draft.options().split_write_load, 1.0 / 8);
}

// Shards that a keyspace will have once running merges are done.
std::map<kv::KeyspaceId, std::uint32_t> ShardsOf(Draft& draft) {
  std::map<kv::KeyspaceId, std::uint32_t> shards;
  std::map<GroupId, kv::KeyspaceId> keyspaces;
  for (const ShardState& shard : draft.shards()) {
    ++shards[shard.view->descriptor.keyspace];
    keyspaces[shard.group()] = shard.view->descriptor.keyspace;
  }
  for (const JobRecord& job : draft.view().jobs) {
    const bool runs = job.state == JobState::kRunning || job.state == JobState::kCancelling;
    if (runs && job.kind == JobKind::kMerge && keyspaces.contains(job.group)) {
      --shards[keyspaces[job.group]];
    }
  }
  return shards;
}

struct Pair {
  ShardState* left;
  ShardState* right;

  std::uint64_t bytes() const { return left->view->bytes + right->view->bytes; }
  double load() const { return left->view->load() + right->view->load(); }
};

std::vector<Pair> SmallPairs(Draft& draft) {
  const MergeLimits limits = LimitsOf(draft.options());
  std::vector<Pair> pairs;
  std::vector<ShardState>& shards = draft.shards();
  for (std::size_t i = 0; i + 1 < shards.size(); ++i) {
    const Pair pair{&shards[i], &shards[i + 1]};
    const ShardDescriptor& left = pair.left->view->descriptor;
    const ShardDescriptor& right = pair.right->view->descriptor;
    // A merged shard could replicate like one of them only.
    if (left.keyspace == right.keyspace && left.end == right.start &&
        left.replication == right.replication && Mergeable(draft, *pair.left) &&
        Mergeable(draft, *pair.right) && pair.bytes() <= limits.bytes &&
        pair.load() <= limits.requests_per_s) {
      pairs.push_back(pair);
    }
  }
  std::sort(pairs.begin(), pairs.end(), [](const Pair& a, const Pair& b) {
    return std::tuple(a.bytes(), a.left) < std::tuple(b.bytes(), b.left);
  });
  return pairs;
}

}  // namespace

void SplitShards(Draft& draft) {
  const BalancerOptions& options = draft.options();
  std::map<NodeId, std::uint32_t> added = ReplicasOfRunningSplits(draft);  // and of planned ones
  for (ShardState& shard : draft.shards()) {
    const ShardView& view = *shard.view;
    if (shard.group() == kDirectoryGroup || !draft.Free(shard) ||
        !draft.Quiet(shard, options.settle_after)) {
      continue;
    }
    const bool big = view.bytes > options.split_bytes;
    std::string overload = OverloadOf(view, options);
    const bool hot = !overload.empty();
    if (!big && !hot) continue;
    const std::vector<NodeId> members = view.descriptor.Members();
    const auto full = std::ranges::find_if(
        members, [&](NodeId node) { return !draft.node(node).HasRoomFor(added[node] + 1); });
    if (full != members.end()) {
      draft.Obstruct(fmt::format("it should be split, but the open-file and memory limits of {} "
                                 "allow no more replicas",
                                 NodeText(*full)),
                     shard.group());
      continue;
    }
    for (const NodeId node : members) ++added[node];
    if (hot && SplitHot(draft, shard, std::move(overload))) continue;
    if (big) {
      SplitBig(draft, shard,
               fmt::format("{}; the split threshold is {}", BytesText(view.bytes),
                           BytesText(options.split_bytes)));
    }
  }
}

void MergeShards(Draft& draft) {
  std::map<kv::KeyspaceId, std::uint32_t> shards = ShardsOf(draft);
  for (const Pair& pair : SmallPairs(draft)) {
    std::uint32_t& left_over = shards[pair.left->view->descriptor.keyspace];
    if (pair.left->touched || pair.right->touched ||
        left_over <= std::max(1u, pair.left->keyspace->shards_min)) {
      continue;
    }
    --left_over;
    draft.Merge(*pair.left, *pair.right,
                {Purpose::kLoad, fmt::format("{} and {} together", BytesText(pair.bytes()),
                                             LoadText(pair.load()))});
  }
}

}  // namespace flotilla
