#include "kv/store/split.h"

#include <fmt/format.h>

#include <string_view>

#include "base/coding.h"
#include "base/crc32c.h"
#include "base/planted.h"
#include "kv/engine/file_ops.h"

namespace flotilla::kv {
namespace {

// birth: crc32c of the rest, fixed32 | the range (kv/types/shard_range.h)
std::string EncodeBirth(const ShardRange& range) {
  const std::string body = EncodeShardRange(range);
  std::string out;
  AppendFixed32(out, Crc32c(body));
  return out + body;
}

bool DecodeBirth(std::string_view bytes, ShardRange& range) {
  return bytes.size() > 4 && LoadFixed32(bytes.data()) == Crc32c(bytes.substr(4)) &&
         DecodeShardRange(bytes.substr(4), range);
}

}  // namespace

Status CreateChildDirectory(const Engine& parent, Flusher& flusher, const std::string& place,
                            const ShardRange& range) {
  rocksdb::Env& env = parent.env();
  ASSIGN_OR_RETURN(const bool exists, CheckPathExists(env, place));
  if (!exists) {
    const std::string unfinished = parent.directory().child();
    RETURN_IF_ERROR(flusher.FlushAndWait());
    RETURN_IF_ERROR(RemoveTree(env, unfinished));
    RETURN_IF_ERROR(FromRocks(env.CreateDir(unfinished), unfinished));
    const StoreDirectory child(env, unfinished);
    RETURN_IF_ERROR(parent.Checkpoint(child.db()));
    RETURN_IF_ERROR(WriteSyncedFile(env, child.birth(), EncodeBirth(range)));
    RETURN_IF_ERROR(child.Sync());
    RETURN_IF_ERROR(RenamePath(env, unfinished, place));
  }
  if (Planted(Plant::kChildNotInPlace)) return absl::OkStatus();
  // Also if it existed: a full disk may have stopped an earlier attempt before these syncs.
  RETURN_IF_ERROR(SyncDirectory(env, place.substr(0, place.rfind('/'))));
  return parent.directory().Sync();
}

StatusOr<std::optional<ShardRange>> ReadBirthFile(rocksdb::Env& env, const std::string& path) {
  ASSIGN_OR_RETURN(const bool exists, CheckPathExists(env, path));
  if (!exists) return std::optional<ShardRange>();
  std::string content;
  RETURN_IF_ERROR(FromRocks(rocksdb::ReadFileToString(&env, path, &content), path));
  ShardRange range;
  if (DecodeBirth(content, range)) return std::optional(range);
  return Error(
      Reason::kDataDamaged,
      fmt::format("{}: the recorded key range of a group created by a split is malformed", path));
}

}  // namespace flotilla::kv
