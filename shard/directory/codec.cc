#include "shard/directory/codec.h"

#include <spdlog/fmt/fmt.h>

#include <optional>
#include <utility>

#include "base/coding.h"
#include "shard/directory/legacy_row_reader.h"
#include "shard/directory/legacy_row_writer.h"
#include "shard/directory/proto_rows.h"

namespace flotilla {
namespace {

constexpr std::string_view kKeyspacePrefix = "keyspace/";
constexpr std::string_view kShardPrefix = "shard/";
constexpr std::string_view kNodePrefix = "node/";
constexpr std::string_view kJobPrefix = "job/";
constexpr std::string_view kCountersKey = "next";
constexpr std::string_view kWindowKey = "timestamp";
constexpr std::string_view kVersionKey = "version";
constexpr std::string_view kRecoveryKey = "recovery";
constexpr std::string_view kAccessKey = "access";
constexpr std::string_view kRosterKey = "roster";

std::string IdKey(std::string_view prefix, std::uint64_t id) {
  std::string key(prefix);
  AppendOrdered64(key, id);
  return key;
}

// The encoding of the rows that hold one number and have the same bytes at every cluster version.
std::string EncodeNumberRow(std::uint64_t number) {
  std::string value(1, static_cast<char>(kLegacyRowFormat));
  AppendVarint(value, number);
  return value;
}

struct RowEncoder {
  ClusterVersion version;

  template <class Row>
  std::string operator()(const Row& row) const {
    return version >= kProtobufVersion ? EncodeProtoRow(row) : EncodeLegacyRow(row);
  }
  std::string operator()(const TimestampWindow& row) const {
    return EncodeNumberRow(row.end.value());
  }
  std::string operator()(const ActiveVersion& row) const {
    return EncodeNumberRow(row.version.value());
  }
  std::string operator()(const RecoveryRecord& row) const { return EncodeProtoRow(row); }
  std::string operator()(const AccessRecord& row) const { return EncodeProtoRow(row); }
  std::string operator()(const RosterRecord& row) const { return EncodeProtoRow(row); }
};

}  // namespace

std::string RowKey(kv::KeyspaceId keyspace) { return IdKey(kKeyspacePrefix, keyspace.value()); }
std::string RowKey(GroupId group) { return IdKey(kShardPrefix, group.value()); }
std::string RowKey(NodeId node) { return IdKey(kNodePrefix, node.value()); }
std::string RowKey(JobId job) { return IdKey(kJobPrefix, job.value()); }

std::string RowKey(const DirectoryRow& row) {
  struct Namer {
    std::string operator()(const KeyspaceDescriptor& one) const { return RowKey(one.id); }
    std::string operator()(const ShardDescriptor& one) const { return RowKey(one.group); }
    std::string operator()(const NodeRecord& one) const { return RowKey(one.node); }
    std::string operator()(const JobRecord& one) const { return RowKey(one.id); }
    std::string operator()(const Counters&) const { return std::string(kCountersKey); }
    std::string operator()(const TimestampWindow&) const { return std::string(kWindowKey); }
    std::string operator()(const ActiveVersion&) const { return std::string(kVersionKey); }
    std::string operator()(const RecoveryRecord&) const { return std::string(kRecoveryKey); }
    std::string operator()(const AccessRecord&) const { return std::string(kAccessKey); }
    std::string operator()(const RosterRecord&) const { return std::string(kRosterKey); }
  };
  return std::visit(Namer(), row);
}

std::string EncodeRow(const DirectoryRow& row, ClusterVersion version) {
  return std::visit(RowEncoder{version}, row);
}

StatusOr<RowId> ParseRowKey(std::string_view key) {
  if (key == kCountersKey) return RowId{.kind = RowKind::kCounters, .number = 0};
  if (key == kWindowKey) return RowId{.kind = RowKind::kWindow, .number = 0};
  if (key == kVersionKey) return RowId{.kind = RowKind::kVersion, .number = 0};
  if (key == kRecoveryKey) return RowId{.kind = RowKind::kRecovery, .number = 0};
  if (key == kAccessKey) return RowId{.kind = RowKind::kAccess, .number = 0};
  if (key == kRosterKey) return RowId{.kind = RowKind::kRoster, .number = 0};
  const auto numbered = [&](std::string_view prefix, RowKind kind) -> std::optional<RowId> {
    if (!key.starts_with(prefix)) return std::nullopt;
    Reader reader(key.substr(prefix.size()));
    RowId id{.kind = kind, .number = 0};
    if (!reader.Ordered64(id.number) || !reader.empty()) return std::nullopt;
    return id;
  };
  for (const auto& [prefix, kind] :
       {std::pair(kKeyspacePrefix, RowKind::kKeyspace), std::pair(kShardPrefix, RowKind::kShard),
        std::pair(kNodePrefix, RowKind::kNode), std::pair(kJobPrefix, RowKind::kJob)}) {
    if (const std::optional<RowId> id = numbered(prefix, kind)) return *id;
  }
  return Error(Reason::kDataDamaged, "the directory has a row of an unknown kind");
}

StatusOr<DirectoryRow> DecodeRow(std::string_view key, std::string_view value) {
  ASSIGN_OR_RETURN(const RowId id, ParseRowKey(key));
  std::optional<DirectoryRow> row = value.starts_with(static_cast<char>(kProtoRowFormat))
                                        ? DecodeProtoRow(value)
                                        : DecodeLegacyRow(id.kind, value);
  if (row && RowKey(*row) == key) return *std::move(row);
  return Error(Reason::kDataDamaged,
               fmt::format("directory row {} is corrupt, or was written by a newer release",
                           key.substr(0, key.find('/'))));
}

}  // namespace flotilla
