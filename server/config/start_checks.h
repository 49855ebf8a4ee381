// Compares the configuration with what the data directory already holds, before the node opens it.
//
// The functions only read, so a refused start leaves the directory as it was. They block on I/O.
// They ignore files that cannot be read, because Node::Open() reports those with the remedy.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "base/status.h"
#include "server/config/config.h"

namespace rocksdb {
class FileSystem;
}

namespace flotilla {

// Returns whether the data directory belongs to a member of a cluster, which needs neither --join
// nor --bootstrap-expect. A corrupt or newer IDENTITY file counts, so that Node::Open() reports it.
bool HoldsMember(const std::string& directory);

// Whether it is a data directory of etcd, or the folder `member` of one.
bool HoldsEtcdData(const std::string& directory);

// The umask for the node's files. Those of a new data directory are private. In an existing one,
// they are no more open than its IDENTITY file.
mode_t UmaskFor(const std::string& directory);

// For `kvd --dev`. Returns BAD_REQUEST if the data directory belongs to a cluster that has had
// other nodes, which would learn the loopback address of this one, or if a port is not available.
Status CheckDevStart(rocksdb::FileSystem& files, const Config& config);

// Returns a warning if the configuration asks for a new cluster of several nodes, but the data
// directory already holds a one-node cluster.
std::optional<std::string> IgnoredBootstrapWarning(rocksdb::FileSystem& files,
                                                   const Config& config);

// Adds the remedy to an error of Node::Open() that comes from the permissions of a file.
Status WithOwnershipAdvice(const Status& status, const std::string& directory);

}  // namespace flotilla
