// The marker and the manifests of a backup location, and the choice of runs for a restore.
//
// input: u8 form | bytes
//   form 0: a marker
//   form 1: a manifest file without its checksum
//   form 2: prefixed, serialized manifests, which the target compresses and checksums

#include <string>
#include <utility>

#include "archive/catalog.h"
#include "archive/run_merger.h"
#include "base/coding.h"
#include "base/crc32c.h"
#include "tests/fuzz/fuzz.h"

namespace flotilla::fuzz {
namespace {

constexpr archive::Marker kMarker{.archive = 7, .cluster = 9};
constexpr Timestamp kFirstBackup{100};

std::string WithChecksum(std::string file) {
  AppendFixed32(file, Crc32c(file));
  return file;
}

StatusOr<archive::Manifest> DecodeAt(Timestamp timestamp, std::string_view file) {
  const std::string name = archive::ManifestName(timestamp);
  StatusOr<archive::Manifest> manifest = archive::DecodeManifest(name, file, kMarker);
  if (manifest.ok()) {
    const auto again = archive::DecodeManifest(name, archive::EncodeManifest(*manifest), kMarker);
    CHECK(again.ok() && again->SerializeAsString() == manifest->SerializeAsString());
  } else {
    const Reason reason = ReasonOf(manifest.status());
    CHECK(reason == Reason::kBackupDamaged || reason == Reason::kVersionMismatch);
    CHECK(MessageOf(manifest.status()).find(name) != std::string::npos);
  }
  return manifest;
}

// Following the parents must end, and lead only to chunks in the data folder.
void CheckRestoreSource(const archive::Catalog& catalog, const std::string& keyspace,
                        Timestamp at) {
  const StatusOr<archive::RestoreSource> source = catalog.Resolve(keyspace, at);
  if (!source.ok()) return;
  for (const archive::KeyspaceSource& one : source->keyspaces) {
    CHECK_LE(one.entry->restorable_from(), source->timestamp.value());
    for (const auto& pass : archive::DivideIntoPasses(one.runs)) {
      for (const archive::Run* run : pass) {
        CHECK(!run->chunks().empty());
        for (const archive::Chunk& chunk : run->chunks()) {
          CHECK(chunk.name().starts_with(archive::kDataFolder));
        }
      }
    }
  }
}

void FuzzCatalog(std::string_view messages) {
  archive::Catalog catalog{.marker = kMarker, .backups = {}};
  Reader reader(messages);
  Timestamp timestamp = kFirstBackup;
  for (std::string_view message; catalog.backups.size() < 4 && reader.Prefixed(message);) {
    catalog.backups.emplace(timestamp,
                            DecodeAt(timestamp, WithChecksum("FLM1" + kv::CompressBlock(message))));
    timestamp = timestamp + 10;
  }
  for (const Timestamp at : {Timestamp(), kFirstBackup, kFirstBackup + 5}) {
    CheckRestoreSource(catalog, "", at);
    CheckRestoreSource(catalog, "default", at);
  }
}

archive::Manifest ManifestAt(Timestamp timestamp, Timestamp parent) {
  archive::Manifest manifest;
  manifest.set_archive_id(kMarker.archive);
  manifest.set_timestamp(timestamp.value());
  archive::ManifestKeyspace& entry = *manifest.add_keyspaces();
  entry.mutable_keyspace()->set_id(1);
  entry.mutable_keyspace()->set_name("default");
  entry.set_parent(parent.value());
  entry.set_restorable_from(kFirstBackup.value());
  archive::Chunk& chunk = *entry.add_runs()->add_chunks();
  chunk.set_name(archive::ChunkName(timestamp, 1, 0));
  chunk.set_bytes(40);
  chunk.set_raw_bytes(60);
  chunk.set_rows(2);
  return manifest;
}

}  // namespace

void Fuzz(std::string_view input) {
  if (input.empty()) return;
  const std::string_view bytes = input.substr(1);
  if (input[0] == 0) {
    const StatusOr<archive::Marker> marker = archive::DecodeMarker(bytes);
    CHECK(!marker.ok() || archive::EncodeMarker(*marker) == bytes);
  } else if (input[0] == 1) {
    DecodeAt(kFirstBackup, bytes).IgnoreError();
    DecodeAt(kFirstBackup, WithChecksum(std::string(bytes))).IgnoreError();
  } else {
    FuzzCatalog(bytes);
  }
}

std::vector<std::string> Seeds() {
  const archive::Manifest full = ManifestAt(kFirstBackup, Timestamp());
  const std::string file = archive::EncodeManifest(full);
  std::string chain = "\2";
  AppendPrefixed(chain, full.SerializeAsString());
  AppendPrefixed(chain, ManifestAt(kFirstBackup + 10, kFirstBackup).SerializeAsString());
  return {'\0' + archive::EncodeMarker(kMarker), '\1' + file.substr(0, file.size() - 4), chain};
}

}  // namespace flotilla::fuzz
