// IndexWriter: keeps the version index (kv/format/index_rows.h) in step with the versions.
//
// Once it is active, every new version gets its rows in the same batch. Versions that were there
// before, or that arrive in files, are indexed a slice at a time. Each replica does that at its own
// pace, and no result of a command depends on it.
//
// The row `index` of `meta` exists once it is active:
//   fixed64 timestamp | encoded key
// The build continues at that key's version for the timestamp. If the key is kKeysEnd, the index is
// complete, and the timestamp is Database::indexed_since().
//
// Apply strand.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "kv/engine/database.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

class IndexWriter {
 public:
  // What a key's newest version is, whatever the time.
  enum class Presence : std::uint8_t { kAbsent, kLasting, kExpiring };
  static Presence PresenceOf(bool is_put, std::uint64_t expires_at_ms) {
    if (!is_put) return Presence::kAbsent;
    return expires_at_ms == 0 ? Presence::kLasting : Presence::kExpiring;
  }
  // Whether a group with this range should have an index.
  static bool IsWanted(const ShardRange& range);

  Status Load(Database& database);
  bool active() const { return next_.has_value(); }

  // Adds the rows of a new version. Requires active().
  static Status Add(const Database& database, std::string_view version_key, std::string_view header,
                    std::size_t value_bytes, Presence before, rocksdb::WriteBatch& batch);
  // Versions from this boundary on are about to appear or disappear without a call of Add(). Load()
  // must follow if the batch is not written.
  Status Invalidate(Database& database, std::string_view from, rocksdb::WriteBatch& batch);

  struct Slice {
    const ShardRange& range;
    // The group's time.
    Timestamp now;
    Timestamp safe_point;
  };
  // Writes the next slice, and returns its size. An error changes nothing.
  StatusOr<std::size_t> Build(Database& database, const Slice& slice);

 private:
  static constexpr Timestamp kNewest{UINT64_MAX};
  struct Position {
    std::string key;
    Timestamp at = kNewest;

    // A target for seeks.
    std::string RowKey() const;
  };

  // The position of the head that is one chunk after `from`, or else the end of the range.
  static StatusOr<Position> LimitByHeads(const Database& database, const Slice& slice,
                                         const Position& from);
  // Returns the position at which it has stopped, and the keys of the heads that it has written.
  static StatusOr<Position> CopyVersions(const Database& database, const Slice& slice,
                                         const Position& from, Position limit,
                                         std::vector<std::string>& copied,
                                         rocksdb::WriteBatch& batch);
  void MoveTo(Database& database, std::optional<Position> next);
  static Status Save(const Database& database, const Position& next, rocksdb::WriteBatch& batch);

  std::optional<Position> next_;
};

}  // namespace flotilla::kv
