#include "node/control/node_stats.h"

#include <cmath>

#include "flotilla/internal/member_calls.pb.h"
#include "shard/wire/codec_parts.h"

namespace flotilla {
namespace {

constexpr std::size_t kReportedShardsMax = 100'000;
constexpr int kLaggingNodesMax = 100;

bool IsRate(double rate) { return std::isfinite(rate) && rate >= 0; }

// `Shard` is ShardStats or ShardSurvey.
template <class Shard>
void WriteShardLoad(const Shard& shard, internal::ShardLoad& out) {
  out.set_group_id(shard.group.value());
  out.set_bytes(shard.bytes);
  out.set_keys(shard.keys);
  out.set_reads_per_second(shard.reads_per_s);
  out.set_writes_per_second(shard.writes_per_s);
}

template <class Shard>
bool ReadShardLoad(const internal::ShardLoad& in, Shard& shard) {
  shard.group = GroupId(in.group_id());
  shard.bytes = in.bytes();
  shard.keys = in.keys();
  shard.reads_per_s = in.reads_per_second();
  shard.writes_per_s = in.writes_per_second();
  return IsRate(shard.reads_per_s) && IsRate(shard.writes_per_s);
}

}  // namespace

std::string EncodeNodeStats(const NodeStats& stats) {
  internal::NodeStatsReport out;
  out.set_unchanged(stats.same);
  if (stats.same) return out.SerializeAsString();
  for (const ShardStats& shard : stats.leads) {
    internal::NodeStatsReport::Shard& one = *out.add_shards();
    WriteShardLoad(shard, *one.mutable_load());
    for (const NodeId node : shard.behind) one.add_lagging_nodes(node.value());
    one.set_load_median(shard.load_median);
    one.set_written_bytes_per_second(shard.write_load.bytes_per_s);
    one.set_apply_share(shard.write_load.apply_share);
  }
  for (const ShardStats& shard : stats.follows) WriteShardLoad(shard, *out.add_followed());
  return out.SerializeAsString();
}

StatusOr<NodeStats> DecodeNodeStats(std::string_view body) {
  const auto read = [](const internal::NodeStatsReport::Shard& one, ShardStats& shard) {
    if (one.lagging_nodes_size() > kLaggingNodesMax) return false;
    for (const std::uint64_t node : one.lagging_nodes()) shard.behind.emplace(node);
    shard.load_median = one.load_median();
    shard.write_load = {one.written_bytes_per_second(), one.apply_share()};
    if (!IsRate(one.written_bytes_per_second()) || !IsRate(one.apply_share())) return false;
    return ReadShardLoad(one.load(), shard);
  };
  internal::NodeStatsReport in;
  NodeStats stats;
  if (!ParseMessage(body, in) ||
      !ReadRepeated(in.followed(), in.unchanged() ? 0 : kReportedShardsMax, stats.follows,
                    ReadShardLoad<ShardStats>) ||
      !ReadRepeated(in.shards(), in.unchanged() ? 0 : kReportedShardsMax, stats.leads, read)) {
    return Error(Reason::kBadRequest, "a node sent a malformed report of its shards");
  }
  stats.same = in.unchanged();
  return stats;
}

std::string EncodeSurvey(const std::vector<ShardSurvey>& shards) {
  internal::SurveyResponse out;
  for (const ShardSurvey& shard : shards) {
    internal::SurveyResponse::Shard& one = *out.add_shards();
    WriteShardLoad(shard, *one.mutable_load());
    one.set_leader(shard.leader.value());
  }
  return out.SerializeAsString();
}

StatusOr<std::vector<ShardSurvey>> DecodeSurvey(std::string_view body) {
  const auto read = [](const internal::SurveyResponse::Shard& one, ShardSurvey& shard) {
    shard.leader = NodeId(one.leader());
    return ReadShardLoad(one.load(), shard);
  };
  internal::SurveyResponse in;
  std::vector<ShardSurvey> shards;
  if (!ParseMessage(body, in) || !ReadRepeated(in.shards(), kReportedShardsMax, shards, read)) {
    return Error(Reason::kBadRequest, "a node sent a malformed survey of all shards");
  }
  return shards;
}

}  // namespace flotilla
