// What the directory knows about the safety of a keyspace's data. Pure functions.
#pragma once

#include <cstdint>

#include "shard/directory/image.h"

namespace flotilla {

// The timestamp of its newest complete backup; zero if none is known.
Timestamp LastBackupOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace);
// How long it keeps old versions. Once the cluster takes backups, @leases keeps them as long as any
// keyspace, so that every time that a backup covers has its leases.
Duration RetentionOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace);
// How many of its ranges a recovery has lost, and a restore could still fill.
std::uint32_t LostRangesOf(const DirectoryImage& image, const KeyspaceDescriptor& keyspace);

}  // namespace flotilla
