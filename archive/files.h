// The files of a backup location: their names and encodings (docs/backup-format.md), and tasks that
// read and write them. Everything that is read is verified, and a mismatch is BACKUP_DAMAGED.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "archive/object_store.h"
#include "archive/pending.h"
#include "base/task.h"
#include "base/types.h"
#include "flotilla/internal/archive.pb.h"

namespace flotilla::archive {

using Chunk = internal::ManifestChunk;
using Manifest = internal::Manifest;
using ManifestKeyspace = internal::ManifestKeyspace;
using Run = internal::ManifestRun;

inline constexpr char kMarkerName[] = "FLOTILLA-BACKUP";
inline constexpr char kManifestFolder[] = "manifests/";
inline constexpr char kProgressFolder[] = "progress/";
inline constexpr char kDataFolder[] = "data/";

struct Marker {
  // Random. It tells locations apart, whatever path or address leads to them.
  std::uint64_t archive = 0;
  std::uint64_t cluster = 0;
};

std::string ManifestName(Timestamp backup);
std::string ProgressName(Timestamp attempt, std::uint64_t number);
// `writer` is random, so that no two writers produce the same name.
std::string ChunkName(Timestamp attempt, std::uint64_t writer, std::uint64_t number);
// The timestamp in any of these names. Nothing if the name is another.
std::optional<Timestamp> TimestampInName(std::string_view name);

std::string EncodeMarker(const Marker& marker);
// VERSION_MISMATCH if a later release has written it.
StatusOr<Marker> DecodeMarker(std::string_view text);
std::string EncodeManifest(const Manifest& manifest);
// Checks that the manifest belongs to `marker` and to the timestamp in `name`.
StatusOr<Manifest> DecodeManifest(std::string_view name, std::string_view bytes,
                                  const Marker& marker);
// The uncompressed block, from the result of getting the chunk's object.
StatusOr<std::string> DecodeChunk(const Chunk& chunk, const StatusOr<Bytes>& object);
Status DamagedFile(std::string_view name, std::string_view problem);

Pending<StatusOr<Bytes>> StartGet(ObjectStore& store, std::string name);
Task<Status> PutObject(ObjectStore* store, std::string name, std::string data);
Task<StatusOr<std::vector<ObjectInfo>>> ListObjects(ObjectStore* store, std::string folder,
                                                    std::size_t limit = SIZE_MAX);
Task<Status> DeleteObjects(ObjectStore* store, std::vector<std::string> names);

// BACKUP_NOT_FOUND if the location has no marker.
Task<StatusOr<Marker>> ReadMarker(ObjectStore* store);
// Writes `fresh` if the location is empty. BAD_REQUEST if it holds other files, and WRONG_CLUSTER
// if it holds the backups of another cluster.
Task<StatusOr<Marker>> ReadOrWriteMarker(ObjectStore* store, Marker fresh);

}  // namespace flotilla::archive
