// Identity: who a data directory belongs to, in the file IDENTITY.
//
// Written before the node speaks as that identity, replaced atomically, checked at every start. A
// node whose disk was lost has no such file and comes back as somebody new: it never votes under
// its old id.
//
// The file is text, for people:
//   flotilla-identity <decimal>    the cluster version that a binary must support to open the data
//   uuid <16 hex digits>
//   cluster <16 hex digits>        0 until the node is a member
//   node <decimal>                 0 until the node is a member
//   founding <hex>                 empty unless it founded the cluster
//   cluster-version <decimal>      from version 2 on: the last one known to be active
//   release <text>                 from version 2 on: the first release that can open the data
//   crc <8 hex digits>             of everything above
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/status.h"
#include "base/types.h"
#include "shard/bootstrap/founding.h"

namespace rocksdb {
class FileSystem;
}

namespace flotilla {

struct Identity {
  NodeUuid uuid;
  ClusterId cluster;
  NodeId node;
  std::optional<Founding> founding;
  // The cluster version that a binary must support to open the data directory. It is raised before
  // the cluster version is, and is never below it.
  ClusterVersion data_version = kFirstClusterVersion;
  ClusterVersion cluster_version = kFirstClusterVersion;

  bool member() const { return static_cast<bool>(node); }
  bool operator==(const Identity&) const = default;
};

std::string EncodeIdentity(const Identity& identity);
// VERSION_MISMATCH, naming the release that is needed, if the data version is above `newest`.
StatusOr<Identity> DecodeIdentity(std::string_view text,
                                  ClusterVersion newest = kNewestClusterVersion);

// The identity of the same node in the fork of its cluster that has this name. All nodes of a
// cluster compute the same cluster id, and an identity that already belongs to that fork stays as
// it is.
Identity Forked(Identity identity, std::string_view name);

// Release 0.1.0 would call a newer IDENTITY damaged and advise emptying the data directory. Before
// it gets there, it fails to delete a directory in lost-writes/ whose name begins with this, and
// prints that name.
inline constexpr std::string_view kNewerReleaseMarker = "DATA-IS-INTACT-BUT-NEEDS-FLOTILLA-";

// Nothing when the directory has none. DATA_DAMAGED names the file; VERSION_MISMATCH as above.
StatusOr<std::optional<Identity>> LoadIdentity(rocksdb::FileSystem& files,
                                               const std::string& directory,
                                               ClusterVersion newest = kNewestClusterVersion);
// Durable on return.
Status StoreIdentity(rocksdb::FileSystem& files, const std::string& directory,
                     const Identity& identity);

}  // namespace flotilla
