#include "cmd/kvctl/output/verify_output.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "cmd/kvctl/output/json.h"
#include "cmd/kvctl/output/text.h"

namespace flotilla::kvctl {
namespace {

std::string VerdictName(v1::ReplicaVerdict verdict) {
  switch (verdict) {
    case v1::REPLICA_VERDICT_EQUAL:
      return "equal";
    case v1::REPLICA_VERDICT_DIFFERS:
      return "differs";
    case v1::REPLICA_VERDICT_NO_MAJORITY:
      return "no-majority";
    case v1::REPLICA_VERDICT_CORRUPT:
      return "corrupt";
    default:
      return "not-checked";
  }
}

std::string_view StatePartName(v1::StatePart part) {
  switch (part) {
    case v1::STATE_PART_KEYS:
      return "keys";
    case v1::STATE_PART_LOCKS:
      return "locks";
    case v1::STATE_PART_SESSIONS:
      return "sessions";
    default:
      return "metadata";
  }
}

std::string_view VerifyOutcomeName(VerifyOutcome outcome) {
  if (outcome == VerifyOutcome::kEqual) return "equal";
  return outcome == VerifyOutcome::kDiffers ? "differs" : "incomplete";
}

std::string DescribeDifference(const v1::ReplicaDifference& difference, const ShowKey& show) {
  const auto name = [&](const v1::StoredKey& key) {
    return key.has_slot() ? fmt::format("{} (slot {})", show(key.key()), key.slot())
                          : show(key.key());
  };
  std::string part(StatePartName(difference.part()));
  if (!difference.has_first()) return part;
  const bool keys = difference.part() == v1::STATE_PART_KEYS;
  const std::string first = name(difference.first());
  const std::string last = name(difference.last());
  if (first == last) return fmt::format("{} {}", keys ? "key" : "locks on", first);
  return fmt::format("{} {} from {} to {}", difference.count(), part, first, last);
}

std::string DifferenceJson(const v1::ReplicaDifference& difference) {
  JsonObject json;
  json.Text("part", StatePartName(difference.part())).Number64("count", difference.count());
  if (difference.has_first()) {
    json.Bytes("first_key", difference.first().key()).Bytes("last_key", difference.last().key());
  }
  if (difference.first().has_slot()) {
    json.Number("first_slot", difference.first().slot())
        .Number("last_slot", difference.last().slot());
  }
  return json.str();
}

std::string VerifiedReplicaJson(const v1::ReplicaVerification& replica) {
  JsonArray differences;
  for (const v1::ReplicaDifference& one : replica.differences()) {
    differences.Add(DifferenceJson(one));
  }
  return JsonObject()
      .Number64("node_id", replica.node_id())
      .Text("result", VerdictName(replica.verdict()))
      .Text("detail", replica.detail())
      .Raw("differences", differences.str())
      .str();
}

}  // namespace

VerifyOutcome OutcomeOf(const VerifiedShard& shard) {
  VerifyOutcome outcome = VerifyOutcome::kEqual;
  for (const v1::ReplicaVerification& replica : shard.report.replicas()) {
    if (replica.verdict() == v1::REPLICA_VERDICT_EQUAL) continue;
    if (replica.verdict() != v1::REPLICA_VERDICT_NOT_CHECKED) return VerifyOutcome::kDiffers;
    outcome = VerifyOutcome::kIncomplete;
  }
  return outcome;
}

std::size_t CountOutcomes(const std::vector<VerifiedShard>& shards, VerifyOutcome outcome) {
  return static_cast<std::size_t>(std::ranges::count(shards, outcome, OutcomeOf));
}

std::vector<std::vector<std::string>> VerifyRows(const VerifiedShard& shard, const ShowKey& show) {
  std::vector<std::vector<std::string>> rows;
  const auto add = [&](const std::string& nodes, v1::ReplicaVerdict verdict,
                       const std::string& detail) {
    rows.push_back({std::to_string(shard.report.group_id()),
                    shard.keyspace.empty() ? "(directory)" : shard.keyspace,
                    std::to_string(shard.report.log_index()), nodes, VerdictName(verdict), detail});
  };
  std::vector<std::string> equal;
  for (const v1::ReplicaVerification& replica : shard.report.replicas()) {
    if (replica.verdict() != v1::REPLICA_VERDICT_EQUAL) continue;
    equal.push_back(fmt::format("n{}", replica.node_id()));
  }
  if (!equal.empty()) {
    add(fmt::format("{}", fmt::join(equal, ",")), v1::REPLICA_VERDICT_EQUAL,
        HumanBytes(shard.bytes_read));
  }
  for (const v1::ReplicaVerification& replica : shard.report.replicas()) {
    const std::string node = fmt::format("n{}", replica.node_id());
    for (const v1::ReplicaDifference& difference : replica.differences()) {
      add(node, replica.verdict(), DescribeDifference(difference, show));
    }
    if (!replica.detail().empty()) add(node, replica.verdict(), Escape(replica.detail()));
  }
  return rows;
}

std::string VerifyJson(const std::vector<VerifiedShard>& shards, VerifyOutcome outcome) {
  JsonArray all;
  for (const VerifiedShard& shard : shards) {
    JsonArray replicas;
    for (const v1::ReplicaVerification& replica : shard.report.replicas()) {
      replicas.Add(VerifiedReplicaJson(replica));
    }
    all.Add(JsonObject()
                .Number64("group_id", shard.report.group_id())
                .Text("keyspace", shard.keyspace)
                .Text("result", VerifyOutcomeName(OutcomeOf(shard)))
                .Number64("log_index", shard.report.log_index())
                .Number64("bytes_read", shard.bytes_read)
                .Raw("replicas", replicas.str())
                .str());
  }
  return JsonObject().Text("result", VerifyOutcomeName(outcome)).Raw("shards", all.str()).str();
}

}  // namespace flotilla::kvctl
