// The file INCARNATION of a data directory: its lineage, and what the node has seen of its peers.
//
// The file is a serialized internal::IncarnationRecord followed by its CRC32C (fixed32), and is
// replaced atomically. Release 0.1.0 ignores it. The functions block on I/O.
#pragma once

#include <map>
#include <string>

#include "base/status.h"
#include "base/types.h"
#include "shard/datadir/identity.h"
#include "shard/peers/lineage.h"

namespace flotilla {

struct IncarnationState {
  NodeUuid uuid;
  // The cluster in which `witnesses` and `refusal` hold.
  ClusterId cluster;
  Lineage lineage;
  std::map<NodeId, Witness> witnesses;
  // Why a member has refused this data directory; empty if none has. It is kept so that the node
  // cannot get back in at a time when that member is down.
  std::string refusal;

  bool operator==(const IncarnationState&) const = default;
};

// Returns what the file holds for this identity, which may be nothing. IDENTITY_CONFLICT if the
// directory has been refused; DATA_DAMAGED.
StatusOr<IncarnationState> LoadIncarnations(rocksdb::FileSystem& files,
                                            const std::string& directory, const Identity& identity);
// Durable on return.
Status StoreIncarnations(rocksdb::FileSystem& files, const std::string& directory,
                         const IncarnationState& state);

// The error with which a refused node ends. It tells the operator what to do.
Status RefusedDirectoryError(const std::string& directory, NodeId node, const std::string& refusal);

// Part of the refusal that a node gets after a recovery has fenced it.
inline constexpr std::string_view kFencedRefusal = "`kvctl recover` has declared it dead";

}  // namespace flotilla
