// The end of a log that was lost with its leader, as plain data and as bytes.
//
// A file is a row of records, each
//   length fixed32 | CRC32C of what follows, fixed32 | so many bytes
// The first describes the suffix, and each other has one entry of the log:
//   u8 format=1 | group | term | first | entries | writes | bytes of the records that follow
//               | oldest, newest fixed64
//   u8 kind | term | index | payload
// Integers are varints unless said otherwise.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "kv/types/request.h"
#include "raft/core/types.h"

namespace flotilla {

struct LostSuffix {
  GroupId group;
  raft::Term term;    // of its last entry: of the leader that had it
  raft::Index first;  // of its entries
  std::uint64_t entries = 0;
  std::uint64_t writes = 0;  // that ReadLostWrites() finds
  std::uint64_t bytes = 0;   // of all entries' records
  // Of its writes; zero: there are none.
  Timestamp oldest;
  Timestamp newest;
  // Nothing but its name is known: the file is damaged.
  bool damaged = false;

  bool operator==(const LostSuffix&) const = default;
};

// "7-3-1042": group, term and first index. No other node has one of that name: a term has one
// leader.
std::string NameOf(const LostSuffix& suffix);
// The rest stays as it is. False when it is no such name.
bool ParseLostName(std::string_view name, LostSuffix& suffix);

// One put or deletion, as the leader had taken it in.
struct LostWrite {
  Timestamp timestamp = {};
  kv::KeyspaceId keyspace{0};
  kv::WriteKind kind = kv::WriteKind::kPut;
  std::string key = {};      // of the user; of kDeleteRange, its start
  std::string value = {};    // kPut
  std::string end = {};      // kDeleteRange: exclusive; empty: to the end of the keyspace
  std::uint64_t ttl_ms = 0;  // kPut: from its timestamp on; 0: never expires
  // It had a condition, and took effect only if that held.
  bool conditional = false;
  // That it was part of; zero: none.
  kv::TxnId transaction = {};

  bool operator==(const LostWrite&) const = default;
};

// Where a page ends: a record's place in the file, and how many of its writes are done.
struct LostCursor {
  std::uint64_t offset = 0;  // 0: the beginning
  std::uint64_t writes = 0;

  bool operator==(const LostCursor&) const = default;
};

struct LostPage {
  std::vector<LostWrite> writes;
  bool more = false;
  LostCursor next;  // where to go on, if there is more
};

// What the entry puts and deletes; steps of transactions that have not committed by it do neither.
// DATA_DAMAGED when it is not what a leader proposes.
StatusOr<std::vector<LostWrite>> ReadLostWrites(const raft::Entry& entry);

// Of these, one at least, in their order. What ReadLostWrites() refuses counts as no write.
LostSuffix DescribeLost(GroupId group, const std::vector<raft::Entry>& entries);

inline constexpr std::size_t kLostFrameBytes = 8;
// A whole record.
std::string EncodeLostSuffix(const LostSuffix& suffix);
void AppendLostEntry(std::string& out, const raft::Entry& entry);
// Of a record's contents, whose checksum was right. False when they are not ours.
bool DecodeLostSuffix(std::string_view contents, LostSuffix& suffix);
bool DecodeLostEntry(std::string_view contents, raft::Entry& entry);

}  // namespace flotilla
