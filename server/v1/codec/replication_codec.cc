#include "server/v1/codec/replication_codec.h"

#include <fmt/ranges.h>
#include <spdlog/fmt/fmt.h>

#include <utility>

#include "base/coding.h"
#include "server/v1/codec/page_token.h"

namespace flotilla {
namespace {

// Of PageTokens.
constexpr std::uint8_t kLostWritesListing = 3;

StatusOr<Duration> DecodeLag(const google::protobuf::Duration& in) {
  constexpr std::int64_t kSecondsMax = 24 * 3600;
  if (in.seconds() < 0 || in.seconds() > kSecondsMax || in.nanos() < 0 ||
      in.nanos() >= 1'000'000'000) {
    return Error(Reason::kBadRequest,
                 "the maximum replication lag must be at most one day, or 0 for no limit");
  }
  return Duration(std::chrono::seconds(in.seconds()) + std::chrono::nanoseconds(in.nanos()));
}

v1::LostWriteKind KindOf(kv::WriteKind kind) {
  switch (kind) {
    case kv::WriteKind::kPut:
      return v1::LOST_WRITE_KIND_PUT;
    case kv::WriteKind::kDelete:
      return v1::LOST_WRITE_KIND_DELETE;
    case kv::WriteKind::kDeleteRange:
      return v1::LOST_WRITE_KIND_DELETE_RANGE;
  }
  return v1::LOST_WRITE_KIND_UNSPECIFIED;
}

Status NoName() {
  return Error(
      Reason::kBadRequest,
      "the name of the lost writes is empty: run `kvctl lost-writes list` to see the names");
}

}  // namespace

void EncodeDuration(Duration duration, google::protobuf::Duration& out) {
  out.set_seconds(duration.count() / 1'000'000'000);
  out.set_nanos(static_cast<std::int32_t>(duration.count() % 1'000'000'000));
}

void Encode(const ReplicationPolicy& policy, v1::Replication& out) {
  out.set_mode(policy.asynchronous() ? v1::REPLICATION_MODE_ASYNC : v1::REPLICATION_MODE_SYNC);
  const LagBound& bound = policy.lag_max;
  EncodeDuration(bound.time, *out.mutable_max_lag());
  out.set_max_lag_bytes(bound.bytes);
  out.set_max_lag_entries(bound.entries);
  out.set_at_max_lag(bound.refuse ? v1::AT_MAX_LAG_REFUSE : v1::AT_MAX_LAG_WAIT);
}

StatusOr<ReplicationChange> Decode(const v1::Replication& replication) {
  ReplicationChange change;
  switch (replication.mode()) {
    case v1::REPLICATION_MODE_UNSPECIFIED:
      break;
    case v1::REPLICATION_MODE_SYNC:
      change.mode = ReplicationMode::kSync;
      break;
    case v1::REPLICATION_MODE_ASYNC:
      change.mode = ReplicationMode::kAsync;
      break;
    default:
      return Error(Reason::kBadRequest, "unknown replication mode: use SYNC or ASYNC");
  }
  switch (replication.at_max_lag()) {
    case v1::AT_MAX_LAG_UNSPECIFIED:
      break;
    case v1::AT_MAX_LAG_WAIT:
      change.refuse = false;
      break;
    case v1::AT_MAX_LAG_REFUSE:
      change.refuse = true;
      break;
    default:
      return Error(Reason::kBadRequest,
                   "unknown action for writes at the lag limit: use WAIT or REFUSE");
  }
  if (replication.has_max_lag()) {
    ASSIGN_OR_RETURN(change.time, DecodeLag(replication.max_lag()));
  }
  if (replication.has_max_lag_bytes()) change.bytes = replication.max_lag_bytes();
  if (replication.has_max_lag_entries()) change.entries = replication.max_lag_entries();
  return change;
}

void Encode(const std::vector<UnsettledNode>& nodes,
            google::protobuf::RepeatedPtrField<v1::UnsettledNode>& out) {
  for (const UnsettledNode& node : nodes) {
    v1::UnsettledNode& one = *out.Add();
    one.set_node_id(node.node.value());
    one.set_reason(node.reason);
  }
}

void Encode(const ReplicaLag& lag, v1::ReplicaLag& out) {
  out.set_entries(lag.entries);
  out.set_bytes(lag.bytes);
  EncodeDuration(lag.time, *out.mutable_time());
}

void Encode(const LostListing& listing, v1::ListLostWritesResponse& out) {
  for (const auto& [node, suffix] : listing.found) {
    v1::LostWrites& one = *out.add_found();
    one.set_name(NameOf(suffix));
    one.set_node_id(node.value());
    one.set_group_id(suffix.group.value());
    one.set_writes(suffix.writes);
    one.set_bytes(suffix.bytes);
    one.set_oldest(suffix.oldest.value());
    one.set_newest(suffix.newest.value());
    one.set_damaged(suffix.damaged);
  }
  for (const NodeId node : listing.silent) out.add_silent_node_ids(node.value());
}

void Encode(const LostPage& page, const DirectoryImage& image, v1::ReadLostWritesResponse& out) {
  for (const LostWrite& write : page.writes) {
    v1::LostWrite& one = *out.add_writes();
    one.set_timestamp(write.timestamp.value());
    const KeyspaceDescriptor* keyspace = image.Find(write.keyspace);
    if (keyspace != nullptr) one.set_keyspace(keyspace->name);
    one.set_kind(KindOf(write.kind));
    one.set_key(write.key);
    one.set_value(write.value);
    one.set_end(write.end);
    if (write.ttl_ms != 0) {
      one.mutable_ttl()->set_seconds(static_cast<std::int64_t>(write.ttl_ms / 1000));
      one.mutable_ttl()->set_nanos(static_cast<std::int32_t>(write.ttl_ms % 1000 * 1'000'000));
    }
    one.set_conditional(write.conditional);
    one.set_transaction_id(write.transaction.value());
  }
  if (!page.more) return;
  std::string resume;
  AppendVarint(resume, page.next.offset);
  AppendVarint(resume, page.next.writes);
  out.set_next_page_token(EncodePageToken(kLostWritesListing, resume));
}

StatusOr<LostRequest> Decode(const v1::ReadLostWritesRequest& request) {
  if (request.name().empty()) return NoName();
  LostRequest read{.verb = LostVerb::kRead, .name = request.name()};
  ASSIGN_OR_RETURN(const std::string resume,
                   DecodePageToken(kLostWritesListing, request.page_token()));
  Reader reader(resume);
  if (!resume.empty() && (!reader.Varint(read.from.offset) || !reader.Varint(read.from.writes))) {
    return Error(
        Reason::kBadToken,
        "the page token does not belong to these lost writes: start again without a token");
  }
  return read;
}

StatusOr<LostRequest> Decode(const v1::DiscardLostWritesRequest& request) {
  if (request.name().empty()) return NoName();
  return LostRequest{.verb = LostVerb::kRemove, .name = request.name()};
}

std::string ReplicationText(const ReplicationPolicy& policy) {
  if (!policy.asynchronous()) return "a write waits for a majority of the voters";
  const LagBound& bound = policy.lag_max;
  std::vector<std::string> bounds;
  if (bound.time > Duration(0)) {
    bounds.push_back(fmt::format(
        "{} ms", std::chrono::duration_cast<std::chrono::milliseconds>(bound.time).count()));
  }
  if (bound.bytes != 0) bounds.push_back(fmt::format("{} KiB", bound.bytes >> 10));
  if (bound.entries != 0) bounds.push_back(fmt::format("{} entries", bound.entries));
  if (bounds.empty())
    return "a write waits only for the leader's disk, with no limit on follower lag";
  return fmt::format(
      "a write waits only for the leader's disk, as long as the followers are less than {} behind",
      fmt::join(bounds, ", "));
}

}  // namespace flotilla
