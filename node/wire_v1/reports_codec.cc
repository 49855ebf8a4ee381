// Shard statistics, surveys, oldest readers and replication notices.

#include <fmt/format.h>

#include <algorithm>
#include <cmath>

#include "base/coding.h"
#include "node/wire_v1/codec_parts.h"
#include "node/wire_v1/codecs.h"

namespace flotilla::wire_v1 {
namespace {

constexpr std::uint64_t kGroupsMax = 100'000;
constexpr std::uint64_t kMembersMax = 100;
constexpr std::uint64_t kPatienceMsMax = 60'000;

// A thousandth of a request a second is exact enough.
std::uint64_t Milli(double rate) { return static_cast<std::uint64_t>(std::llround(rate * 1000)); }

bool ReadRate(Reader& reader, double& rate) {
  std::uint64_t milli = 0;
  if (!reader.Varint(milli)) return false;
  rate = static_cast<double>(milli) / 1000;
  return true;
}

// What ShardStats and ShardSurvey have in common.
template <class Shard>
void AppendLoad(std::string& out, const Shard& shard) {
  AppendVarint(out, shard.group.value());
  AppendVarint(out, shard.bytes);
  AppendVarint(out, shard.keys);
  AppendVarint(out, Milli(shard.reads_per_s));
  AppendVarint(out, Milli(shard.writes_per_s));
}

template <class Shard>
bool ReadLoad(Reader& reader, Shard& shard) {
  std::uint64_t group = 0;
  if (!reader.Varint(group)) return false;
  shard.group = GroupId(group);
  return reader.Varint(shard.bytes) && reader.Varint(shard.keys) &&
         ReadRate(reader, shard.reads_per_s) && ReadRate(reader, shard.writes_per_s);
}

bool ReadShard(Reader& reader, ShardStats& shard) {
  std::uint64_t behind = 0;
  if (!ReadLoad(reader, shard) || !reader.Varint(behind) || behind > kMembersMax) return false;
  for (std::uint64_t i = 0; i < behind; ++i) {
    std::uint64_t node = 0;
    if (!reader.Varint(node)) return false;
    shard.behind.insert(NodeId(node));
  }
  std::string_view median;
  if (!reader.Prefixed(median)) return false;
  shard.load_median = median;
  return true;
}

}  // namespace

std::string EncodeNodeStats(const NodeStats& stats) {
  std::string out;
  out.push_back(stats.same ? '\1' : '\0');
  if (stats.same) return out;
  AppendVarint(out, stats.leads.size());
  for (const ShardStats& shard : stats.leads) {
    AppendLoad(out, shard);
    AppendVarint(out, shard.behind.size());
    for (const NodeId node : shard.behind) AppendVarint(out, node.value());
    AppendPrefixed(out, shard.load_median);
  }
  return out;
}

StatusOr<NodeStats> DecodeNodeStats(std::string_view body) {
  Reader reader(body);
  NodeStats stats;
  std::uint64_t count = 0;
  std::uint8_t same = 0;
  bool good = reader.Byte(same) && same <= 1;
  stats.same = same == 1;
  good = good && (stats.same || (reader.Varint(count) && count <= kGroupsMax));
  for (std::uint64_t i = 0; good && i < count; ++i) {
    good = ReadShard(reader, stats.leads.emplace_back());
  }
  if (!good || !reader.empty()) {
    return Error(Reason::kBadRequest, "a node sent a malformed report of its shards");
  }
  return stats;
}

std::string EncodeSurvey(const std::vector<ShardSurvey>& shards) {
  std::string out;
  AppendVarint(out, shards.size());
  for (const ShardSurvey& shard : shards) {
    AppendLoad(out, shard);
    AppendVarint(out, shard.leader.value());
  }
  return out;
}

StatusOr<std::vector<ShardSurvey>> DecodeSurvey(std::string_view body) {
  Reader reader(body);
  std::vector<ShardSurvey> shards;
  std::uint64_t count = 0;
  bool good = reader.Varint(count) && count <= kGroupsMax;
  for (std::uint64_t i = 0; good && i < count; ++i) {
    ShardSurvey& shard = shards.emplace_back();
    std::uint64_t leader = 0;
    good = ReadLoad(reader, shard) && reader.Varint(leader);
    shard.leader = NodeId(leader);
  }
  if (!good || !reader.empty()) {
    return Error(Reason::kBadRequest, "a node sent a malformed survey of all shards");
  }
  return shards;
}

std::string EncodeReader(const std::optional<OldestReader>& reader) {
  std::string out;
  AppendVarint(out, reader ? reader->reads_at.value() : 0);
  AppendVarint(out, reader ? reader->txn.value() : 0);
  return out;
}

StatusOr<std::optional<OldestReader>> DecodeReader(std::string_view bytes, NodeId node) {
  Reader in(bytes);
  std::uint64_t reads_at = 0;
  std::uint64_t txn = 0;
  if (!in.Varint(reads_at) || !in.Varint(txn) || !in.empty() || (reads_at == 0) != (txn == 0)) {
    return Error(
        Reason::kBadRequest,
        fmt::format("node {} sent a malformed report of its oldest read timestamp", node.value()));
  }
  if (txn == 0) return std::optional<OldestReader>();
  return std::optional(
      OldestReader{.reads_at = Timestamp(reads_at), .txn = kv::TxnId(txn), .node = node});
}

std::string EncodeReplicationNews(const ReplicationNews& news) {
  std::string out;
  AppendVarint(out, news.about.keyspace.value());
  AppendVarint(out, news.about.group.value());
  AppendFixed64(out, news.version.value());
  const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(news.patience).count();
  AppendVarint(out, static_cast<std::uint64_t>(std::max<std::int64_t>(ms, 1)));
  return out;
}

StatusOr<ReplicationNews> DecodeReplicationNews(std::string_view bytes) {
  Reader reader(bytes);
  ReplicationNews news;
  std::uint64_t keyspace = 0;
  std::uint64_t version = 0;
  std::uint64_t patience_ms = 0;
  if (!reader.Varint(keyspace) || keyspace > UINT32_MAX || !reader.Varint(news.about.group) ||
      !reader.Fixed64(version) || !reader.Varint(patience_ms) || patience_ms > kPatienceMsMax ||
      !reader.empty()) {
    return Malformed();
  }
  news.about.keyspace = kv::KeyspaceId(static_cast<std::uint32_t>(keyspace));
  news.version = Timestamp(version);
  news.patience = std::chrono::milliseconds(patience_ms);
  return news;
}

std::string EncodeReplicationResponse(const Status& status) {
  std::string out;
  AppendStatus(out, status);
  return out;
}

bool DecodeReplicationResponse(std::string_view bytes, Status& status) {
  Reader reader(bytes);
  return ReadStatus(reader, status);
}

}  // namespace flotilla::wire_v1
