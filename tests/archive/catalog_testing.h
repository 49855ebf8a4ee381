// Catalogs that are built in memory, for tests of what reads them.
#pragma once

#include <cstdint>
#include <string>

#include "archive/catalog.h"

namespace flotilla::archive {

// Adds a keyspace with one run to the backup at `time`. That run has one chunk, named after `time`.
inline ManifestKeyspace& AddToBackup(Catalog& catalog, std::uint64_t time, const std::string& name,
                                     std::uint32_t id, std::uint64_t parent = 0) {
  Manifest& manifest = *catalog.backups.try_emplace(Timestamp(time), Manifest()).first->second;
  manifest.set_timestamp(time);
  catalog.newest = catalog.backups.rbegin()->first;
  ManifestKeyspace& entry = *manifest.add_keyspaces();
  entry.mutable_keyspace()->set_name(name);
  entry.mutable_keyspace()->set_id(id);
  entry.set_parent(parent);
  entry.set_restorable_from(parent != 0 ? parent : time);
  entry.add_runs()->add_chunks()->set_name(std::to_string(time));
  return entry;
}

}  // namespace flotilla::archive
