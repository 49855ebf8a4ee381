// Which group serves a request, by an image of the directory.
#pragma once

#include "base/status.h"
#include "kv/format/command.h"
#include "shard/api/gateway.h"
#include "shard/directory/image.h"

namespace flotilla {

struct Location {
  GroupId group;           // serves all of it
  bool scattered = false;  // several groups serve a part each
  Status error;            // nobody can: KEYSPACE_NOT_FOUND
};

// Where the image knows nothing (it is empty until this node has heard of the directory) the first
// data group, which answers or says who knows better.
Location Locate(const DirectoryImage& image, const GatewayRequest& request);

// Whether a command with branches or leases may be sent: the cluster version has them, it is valid,
// and one shard holds all its keys. That shard must be synchronous, because an asynchronous one
// acknowledges a command before it is replicated, and a transaction must survive the loss of the
// leader.
bool AllowsBranches(const DirectoryImage& image, const kv::CommandView& command);

// VERSION_MISMATCH unless the cluster version allows backup and restore.
Status CheckBackupVersion(const DirectoryImage& image);
// The same for watches, leases and locks.
Status CheckFeedVersion(const DirectoryImage& image);
// TIMESTAMP_TOO_OLD if `as_of` is not zero and lies before a restore of the keyspace.
Status CheckNotBeforeRestore(const KeyspaceDescriptor& keyspace, Timestamp as_of);
// The same for keyspaces with revisions, and for leases with chosen ids.
Status CheckRevisionsVersion(const DirectoryImage& image);

}  // namespace flotilla
