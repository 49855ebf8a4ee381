// Catalog: the complete backups of a location, and the choice of those that a restore needs.
//
// A backup exists once its manifest does. A manifest that cannot be read is listed with its error,
// and spoils only the restores that need it.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "archive/files.h"

namespace flotilla::archive {

// What is needed to restore one keyspace. It points into the catalog.
struct KeyspaceSource {
  const ManifestKeyspace* entry = nullptr;
  std::vector<const Run*> runs;  // newest first
};

struct RestoreSource {
  Timestamp timestamp;
  std::vector<KeyspaceSource> keyspaces;
  std::vector<std::string> notices;
};

struct Catalog {
  Marker marker;
  std::map<Timestamp, StatusOr<Manifest>> backups;

  // The runs of `entry` and of its ancestors, newest first. BACKUP_DAMAGED if one is missing.
  StatusOr<std::vector<const Run*>> RunsOf(const ManifestKeyspace& entry) const;
  // By name, the newest backup of each keyspace that no later backup shows to be dropped.
  std::map<std::string, Timestamp> NewestOfEachKeyspace() const;
  // The sources of keyspace `name`, or of all if that is empty, at `at` or else at the newest
  // backup. BACKUP_NOT_FOUND names the nearest times that can be restored.
  StatusOr<RestoreSource> Resolve(const std::string& name, Timestamp at) const;
};

// Null if the manifest lacks the keyspace.
const ManifestKeyspace* FindEntry(const Manifest& manifest, std::uint32_t keyspace_id);
// Such as "2026-12-26T01:56:13.042Z (timestamp 471419012425187330)".
std::string DescribeTime(Timestamp timestamp);

// Reads the manifests in `folder` by name. Only a failure of the store is an error of the whole.
Task<StatusOr<std::map<std::string, StatusOr<Manifest>>>> ReadManifests(ObjectStore* store,
                                                                        Marker marker,
                                                                        std::string folder);
Task<StatusOr<Catalog>> ReadCatalog(ObjectStore* store);

}  // namespace flotilla::archive
