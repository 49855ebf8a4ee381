#include "archive/files.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <deque>
#include <utility>

#include "base/coding.h"
#include "base/crc32c.h"
#include "base/task_status.h"
#include "kv/format/row_block.h"

namespace flotilla::archive {
namespace {

constexpr std::string_view kMarkerHead = "flotilla-backup ";
constexpr std::uint64_t kArchiveFormat = 1;
constexpr std::string_view kManifestMagic = "FLM1";
constexpr std::size_t kManifestBytesMax = 512 << 20;
constexpr std::size_t kTimestampDigits = 20;
constexpr std::size_t kDeletesInFlight = 8;

// The number after `label` in `text`, or 0.
std::uint64_t NumberAfter(std::string_view text, std::string_view label, int base) {
  std::uint64_t number = 0;
  if (const std::size_t at = text.find(label); at != std::string_view::npos) {
    std::from_chars(text.data() + at + label.size(), text.data() + text.size(), number, base);
  }
  return number;
}

bool IsWellFormed(const ManifestKeyspace& keyspace, std::uint64_t timestamp) {
  const auto printable = [](std::string_view name) {
    return !name.empty() && std::ranges::all_of(name, [](char c) { return c > ' ' && c <= '~'; });
  };
  for (const Run& run : keyspace.runs()) {
    for (const Chunk& chunk : run.chunks()) {
      if (!printable(chunk.name()) || !chunk.name().starts_with(kDataFolder)) return false;
    }
  }
  return printable(keyspace.keyspace().name()) && keyspace.parent() < timestamp &&
         keyspace.restorable_from() <= timestamp;
}

}  // namespace

std::string ManifestName(Timestamp backup) {
  return fmt::format("{}{:020}.manifest", kManifestFolder, backup.value());
}

std::string ProgressName(Timestamp attempt, std::uint64_t number, std::uint32_t basis) {
  return fmt::format("{}{:020}-{:08}{}", kProgressFolder, attempt.value(), number,
                     ProgressSuffix(basis));
}

std::string ProgressSuffix(std::uint32_t basis) { return fmt::format("-{:08x}.progress", basis); }

std::string LossName(Timestamp lost_at) {
  return fmt::format("{}{:020}.lost", kLossFolder, lost_at.value());
}

std::string ChunkName(Timestamp attempt, std::uint64_t writer, std::uint64_t number) {
  return fmt::format("{}{:020}/{:016x}-{}.zst", kDataFolder, attempt.value(), writer, number);
}

std::optional<Timestamp> TimestampInName(std::string_view name) {
  const std::string_view digits = name.substr(name.find('/') + 1, kTimestampDigits);
  Timestamp timestamp(NumberAfter(digits, "", 10));
  if (digits != fmt::format("{:020}", timestamp.value())) return std::nullopt;
  const bool known = name == ManifestName(timestamp) || name == LossName(timestamp) ||
                     (name.starts_with(kProgressFolder) && name.ends_with(".progress")) ||
                     (name.starts_with(kDataFolder) && name.ends_with(".zst"));
  return known ? std::optional(timestamp) : std::nullopt;
}

Status DamagedFile(std::string_view name, std::string_view problem) {
  return Error(Reason::kBackupDamaged, fmt::format("the backup's file {} {}", name, problem));
}

std::string EncodeMarker(const Marker& marker) {
  const std::string text = fmt::format("{}{}\narchive {:016x}\ncluster {:016x}\n", kMarkerHead,
                                       kArchiveFormat, marker.archive, marker.cluster);
  return fmt::format("{}crc {:08x}\n", text, Crc32c(text));
}

StatusOr<Marker> DecodeMarker(std::string_view text) {
  if (text.starts_with(kEncryptedMagic)) {
    return Error(Reason::kBadRequest, "the location is encrypted: name its key with --key-file");
  }
  if (const std::uint64_t format = NumberAfter(text, kMarkerHead, 10); format > kArchiveFormat) {
    return Error(Reason::kVersionMismatch,
                 fmt::format("the backup has format {}, and this release reads format {}: use a "
                             "newer release",
                             format, kArchiveFormat));
  }
  const Marker marker{.archive = NumberAfter(text, "\narchive ", 16),
                      .cluster = NumberAfter(text, "\ncluster ", 16)};
  if (EncodeMarker(marker) != text) return DamagedFile(kMarkerName, "is corrupt");
  return marker;
}

std::string EncodeManifest(const Manifest& manifest) {
  std::string bytes = std::string(kManifestMagic) + kv::CompressBlock(manifest.SerializeAsString());
  AppendFixed32(bytes, Crc32c(bytes));
  return bytes;
}

StatusOr<Manifest> DecodeManifest(std::string_view name, std::string_view bytes,
                                  const Marker& marker) {
  const std::string_view body = bytes.substr(0, std::max<std::size_t>(bytes.size(), 4) - 4);
  if (!body.starts_with(kManifestMagic) || Crc32c(body) != LoadFixed32(&bytes[body.size()])) {
    return DamagedFile(name, "is truncated or corrupt");
  }
  const auto message = kv::DecompressBlock(body.substr(kManifestMagic.size()), kManifestBytesMax);
  Manifest manifest;
  if (!message || !manifest.ParseFromString(*message)) return DamagedFile(name, "is malformed");
  // Restoring without a field that this release does not know would lose what it stands for.
  const std::size_t size = manifest.ByteSizeLong();
  manifest.DiscardUnknownFields();
  if (manifest.ByteSizeLong() != size) {
    return Error(Reason::kVersionMismatch,
                 fmt::format("the backup's file {} needs a newer release", name));
  }
  if (manifest.archive_id() != marker.archive ||
      TimestampInName(name) != Timestamp(manifest.timestamp())) {
    return DamagedFile(name, "belongs to another backup");
  }
  for (const ManifestKeyspace& keyspace : manifest.keyspaces()) {
    if (!IsWellFormed(keyspace, manifest.timestamp())) return DamagedFile(name, "is malformed");
  }
  return manifest;
}

StatusOr<std::string> DecodeChunk(const Chunk& chunk, const StatusOr<Bytes>& object) {
  if (ReasonOf(object.status()) == Reason::kBackupNotFound) {
    return DamagedFile(chunk.name(), "is missing");
  }
  if (!object.ok()) return object.status();
  if (object->size() != chunk.bytes()) {
    return DamagedFile(chunk.name(),
                       fmt::format("has {} bytes instead of {}", object->size(), chunk.bytes()));
  }
  std::optional<std::string> block;
  if (Crc32c(object->view()) == chunk.crc32c()) block = kv::DecompressBlock(object->view());
  if (!block) return DamagedFile(chunk.name(), "does not match its checksum");
  return *std::move(block);
}

Pending<StatusOr<Bytes>> StartGet(ObjectStore& store, std::string name) {
  Pending<StatusOr<Bytes>> object;
  store.Get(std::move(name), object.Callback());
  return object;
}

Task<Status> PutObject(ObjectStore* store, std::string name, std::string data) {
  const Pending<Status> put;
  store->Put(std::move(name), Bytes(std::move(data)), put.Callback());
  const Status status = co_await put.Get();
  co_return status;
}

Task<StatusOr<std::vector<ObjectInfo>>> ListObjects(ObjectStore* store, std::string folder,
                                                    std::size_t limit) {
  const Pending<StatusOr<std::vector<ObjectInfo>>> list;
  store->List(std::move(folder), limit, list.Callback());
  StatusOr<std::vector<ObjectInfo>> objects = co_await list.Get();
  co_return objects;
}

Task<StatusOr<std::vector<Timestamp>>> ListTimestamps(ObjectStore* store, std::string folder) {
  CO_ASSIGN_OR_RETURN(const auto objects, co_await ListObjects(store, std::move(folder)));
  std::vector<Timestamp> timestamps;
  for (const ObjectInfo& object : objects) {
    if (const auto timestamp = TimestampInName(object.name)) timestamps.push_back(*timestamp);
  }
  co_return timestamps;
}

Task<Status> DeleteObjects(ObjectStore* store, std::vector<std::string> names) {
  std::deque<Pending<Status>> in_flight;
  for (std::size_t next = 0; next < names.size() || !in_flight.empty(); in_flight.pop_front()) {
    for (; next < names.size() && in_flight.size() < kDeletesInFlight; ++next) {
      store->Delete(std::move(names[next]), in_flight.emplace_back().Callback());
    }
    const Status deleted = co_await in_flight.front().Get();
    if (!deleted.ok()) co_return deleted;
  }
  co_return absl::OkStatus();
}

Task<StatusOr<Marker>> ReadMarker(ObjectStore* store) {
  const Pending<StatusOr<Bytes>> get = StartGet(*store, kMarkerName);
  const StatusOr<Bytes> text = co_await get.Get();
  if (ReasonOf(text.status()) == Reason::kBackupNotFound) {
    co_return Annotate(text.status(), "the location holds no Flotilla backup");
  }
  if (!text.ok()) co_return text.status();
  co_return DecodeMarker(text->view());
}

}  // namespace flotilla::archive
