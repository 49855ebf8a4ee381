// The file work of a split: creating the child's directory.
//
//   parent's apply strand                            the thread that opens the child
//   flush ─▶ child/db (hard links) ─▶ child/birth ─▶ rename ─▶ parent's batch
//                                                      └─▶ delete rows outside, write row `born`
//
// The child is built in the parent's directory and renamed in one synced step, so a child that
// exists is complete. Its checkpoint holds the parent's state before the split, and the file
// `birth` names the child's range. The child trims itself when it is opened
// (RangeOps::FinishBirth), so the parent does not wait for that. It does so again until a flush has
// made the row `born` durable. The log holds everything later, so nothing waits for that flush
// either.
//
// The parent gives up the range in the batch with the split's index. After a crash before that
// batch is flushed, the entry is applied again and finds the child in place.
#pragma once

#include <optional>
#include <string>

#include "base/status.h"
#include "kv/engine/engine.h"
#include "kv/store/flusher.h"
#include "kv/types/shard_range.h"

namespace flotilla::kv {

// Makes `place` the durable directory of a child with this range, unless it exists. The parent's
// apply strand.
Status CreateChildDirectory(const Engine& parent, Flusher& flusher, const std::string& place,
                            const ShardRange& range);

// The range in a child's `birth` file, or nothing if the file does not exist.
StatusOr<std::optional<ShardRange>> ReadBirthFile(rocksdb::Env& env, const std::string& path);

}  // namespace flotilla::kv
