// Reads the manifests of a location. A damaged one is returned with its error, so these tasks fail
// only if the store or the marker does.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "archive/catalog.h"

namespace flotilla::archive {

// By name. Those that no longer exist are left out.
using ManifestFiles = std::map<std::string, StatusOr<Manifest>>;
Task<StatusOr<ManifestFiles>> ReadManifests(ObjectStore* store, Marker marker,
                                            std::vector<std::string> names);
Task<StatusOr<ManifestFiles>> ReadProgressFiles(ObjectStore* store, Marker marker);

Task<StatusOr<Catalog>> ReadCatalog(ObjectStore* store);

// Reads only the part of the catalog that concerns `keyspaces` at the time `at`: the backups that
// restore them, their ancestors, and the backups just before. No keyspaces mean all, and no time
// means the newest backup.
Task<StatusOr<Catalog>> ReadCatalogFor(ObjectStore* store, std::vector<std::string> keyspaces,
                                       Timestamp at);

}  // namespace flotilla::archive
