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
inline constexpr char kLossFolder[] = "lost/";

struct Marker {
  // Random. It tells locations apart, whatever path or address leads to them.
  std::uint64_t archive = 0;
  std::uint64_t cluster = 0;
};

std::string ManifestName(Timestamp backup);
// `basis` is a checksum of the names of the progress files that the attempt builds on.
std::string ProgressName(Timestamp attempt, std::uint64_t number, std::uint32_t basis);
std::string ProgressSuffix(std::uint32_t basis);
// While this file exists, ranges that a recovery lost at that time have not been filled.
std::string LossName(Timestamp lost_at);
// `writer` is random or a hash of the contents, so that a name never has two contents.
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
// The timestamps in the names of the folder's files, in order.
Task<StatusOr<std::vector<Timestamp>>> ListTimestamps(ObjectStore* store, std::string folder);
Task<Status> DeleteObjects(ObjectStore* store, std::vector<std::string> names);

// BACKUP_NOT_FOUND if the location has no marker.
Task<StatusOr<Marker>> ReadMarker(ObjectStore* store);

}  // namespace flotilla::archive
