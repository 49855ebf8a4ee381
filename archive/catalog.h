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
  // The cluster had authentication on.
  bool secured = false;
  // The runs of @leases, newest first.
  std::vector<const Run*> leases = {};
};

struct Catalog {
  Marker marker;
  std::map<Timestamp, StatusOr<Manifest>> backups;
  // The newest backup in the location, even if it is not among `backups`; zero if there is none.
  Timestamp newest = {};

  // BACKUP_NOT_FOUND if there is no backup.
  Status CheckNotEmpty() const;
  // Of all backups.
  std::vector<const Chunk*> Chunks() const;
  // `entry` and its ancestors, newest first. BACKUP_DAMAGED if one is missing.
  StatusOr<std::vector<const ManifestKeyspace*>> ChainOf(const ManifestKeyspace& entry) const;
  // The earliest time to which `entry` of the backup at `backup` can be restored.
  Timestamp CoveredFrom(Timestamp backup, const ManifestKeyspace& entry) const;
  // The runs of ChainOf(), newest first.
  StatusOr<std::vector<const Run*>> RunsOf(const ManifestKeyspace& entry) const;
  // By name, the newest backup of each keyspace that no later backup shows to be dropped. Only
  // those before `end` count.
  std::map<std::string, Timestamp> NewestOfEachKeyspace(
      Timestamp end = Timestamp(UINT64_MAX)) const;
  // The sources of keyspace `name`, or of all if that is empty, at `at` or else at the newest
  // backup. BACKUP_NOT_FOUND names the nearest times that can be restored.
  StatusOr<RestoreSource> Resolve(const std::string& name, Timestamp at) const;
};

// From format 2 on, every backup has the rows of @leases. They are not restored as a keyspace.
inline constexpr char kLeasesEntry[] = "@leases";
inline bool HoldsLeases(const ManifestKeyspace& entry) {
  return entry.keyspace().name() == kLeasesEntry;
}

// Null if the manifest lacks the keyspace.
const ManifestKeyspace* FindEntry(const Manifest& manifest, std::uint32_t keyspace_id);
const ManifestKeyspace* FindEntry(const Manifest& manifest, const std::string& name);

// Appends the chunks of `entry`, without those of its ancestors.
void AppendChunks(const ManifestKeyspace& entry, std::vector<const Chunk*>& chunks);
// Such as "2026-12-26T01:56:13.042Z (timestamp 471419012425187330)".
std::string DescribeTime(Timestamp timestamp);

}  // namespace flotilla::archive
