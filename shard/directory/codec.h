// The directory's rows: their keys and the encoding of their values. The functions are pure.
//
//   keyspace/<id>  KeyspaceDescriptor      node/<id>  NodeRecord      next       Counters
//   shard/<group>  ShardDescriptor         job/<id>   JobRecord       timestamp  end of the window
//   version        ActiveVersion; absent at cluster version 1
//   recovery       RecoveryRecord; absent until the first recovery, from cluster version 5 on
//   access         AccessRecord; absent until the first user or role, from cluster version 6 on
//   roster         RosterRecord; absent until its first entry, from cluster version 19 on
//
// Ids are big-endian, so rows sort by id. The first byte of a value names its format:
//
//   1  untagged fields (legacy_row_reader.h), written at cluster versions 1 and 2
//   2  a Protocol Buffers message (proto_rows.h), written from kProtobufVersion on
//
// A row keeps its format until it is next edited, so a directory can hold both. Two rows, each a
// single number, have format 1 at every version: `version`, so that a binary that is too old can
// read it and say so, and `timestamp`, which the oracle compares and swaps knowing only the number.
// For any other row, encoding it again need not yield the bytes that are stored.
//
// An unknown format, row kind, field or enum value is an error and is never skipped: a node would
// act without it, and drop it when it edits the row. Each addition therefore belongs to a cluster
// version, and must not be written before that version is active.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <variant>

#include "base/status.h"
#include "shard/api/cluster_version.h"
#include "shard/directory/descriptors.h"

namespace flotilla {

// Where the directory's rows are, in the state of group 1. No user's keyspace.
inline constexpr kv::KeyspaceId kDirectoryKeyspace{0};

// Numbers that are never given twice.
struct Counters {
  kv::KeyspaceId next_keyspace{2};
  GroupId next_group{3};
  JobId next_job{1};
  NodeId next_node{1};
  // How often the directory was edited.
  std::uint64_t edition = 0;

  bool operator==(const Counters&) const = default;
};

// Timestamps below `end` may have been given out (shard/oracle/timestamp_oracle.h).
struct TimestampWindow {
  Timestamp end;

  bool operator==(const TimestampWindow&) const = default;
};

// The cluster version that all nodes go by.
struct ActiveVersion {
  ClusterVersion version = kFirstClusterVersion;

  bool operator==(const ActiveVersion&) const = default;
};

using DirectoryRow =
    std::variant<KeyspaceDescriptor, ShardDescriptor, NodeRecord, JobRecord, Counters,
                 TimestampWindow, ActiveVersion, RecoveryRecord, AccessRecord, RosterRecord>;

enum class RowKind : std::uint8_t {
  kKeyspace,
  kShard,
  kNode,
  kJob,
  kCounters,
  kWindow,
  kVersion,
  kRecovery,
  kAccess,
  kRoster
};

struct RowId {
  RowKind kind = RowKind::kCounters;
  std::uint64_t number = 0;

  kv::KeyspaceId keyspace() const { return kv::KeyspaceId(static_cast<std::uint32_t>(number)); }
  GroupId group() const { return GroupId(number); }
  NodeId node() const { return NodeId(number); }
  JobId job() const { return JobId(number); }
};

// DATA_DAMAGED when it is no key of a row.
StatusOr<RowId> ParseRowKey(std::string_view key);

std::string RowKey(kv::KeyspaceId keyspace);
std::string RowKey(GroupId group);
std::string RowKey(NodeId node);
std::string RowKey(JobId job);
std::string RowKey(const DirectoryRow& row);

// The value to store while `version` is active. Equal arguments give equal bytes on every node.
std::string EncodeRow(const DirectoryRow& row, ClusterVersion version = kNewestClusterVersion);
// Reads both formats. DATA_DAMAGED when the key or the value is not one of the above.
StatusOr<DirectoryRow> DecodeRow(std::string_view key, std::string_view value);

}  // namespace flotilla
