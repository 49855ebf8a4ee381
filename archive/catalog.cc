#include "archive/catalog.h"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <deque>
#include <iterator>
#include <utility>

#include "base/timestamp.h"

namespace flotilla::archive {
namespace {

constexpr std::size_t kManifestReadsInFlight = 16;

bool HasKeyspaceNamed(const Manifest& manifest, const std::string& name) {
  return std::ranges::any_of(manifest.keyspaces(), [&](const ManifestKeyspace& entry) {
    return entry.keyspace().name() == name;
  });
}

Status NoBackup(const std::string& problem) {
  return Error(Reason::kBackupNotFound, problem + ": see `kvctl backup list`");
}

}  // namespace

std::string DescribeTime(Timestamp timestamp) {
  const std::uint64_t ms = MillisecondsOf(timestamp);
  return fmt::format("{:%FT%T}.{:03}Z (timestamp {})",
                     fmt::gmtime(static_cast<std::time_t>(ms / 1000)), ms % 1000,
                     timestamp.value());
}

const ManifestKeyspace* FindEntry(const Manifest& manifest, std::uint32_t keyspace_id) {
  for (const ManifestKeyspace& entry : manifest.keyspaces()) {
    if (entry.keyspace().id() == keyspace_id) return &entry;
  }
  return nullptr;
}

StatusOr<std::vector<const Run*>> Catalog::RunsOf(const ManifestKeyspace& entry) const {
  std::vector<const Run*> runs;
  for (const ManifestKeyspace* next = &entry;;) {
    for (auto run = next->runs().rbegin(); run != next->runs().rend(); ++run) runs.push_back(&*run);
    const Timestamp parent(next->parent());
    if (!parent) return runs;
    const auto found = backups.find(parent);
    if (found == backups.end()) return DamagedFile(ManifestName(parent), "is missing");
    if (!found->second.ok()) return found->second.status();
    next = FindEntry(*found->second, entry.keyspace().id());
    if (next == nullptr) return DamagedFile(ManifestName(parent), "lacks a keyspace");
  }
}

std::map<std::string, Timestamp> Catalog::NewestOfEachKeyspace() const {
  std::map<std::string, Timestamp> newest;
  for (const auto& [timestamp, manifest] : backups) {
    if (!manifest.ok()) continue;
    if (!manifest->selective()) newest.clear();
    for (const ManifestKeyspace& entry : manifest->keyspaces())
      newest[entry.keyspace().name()] = timestamp;
  }
  return newest;
}

StatusOr<RestoreSource> Catalog::Resolve(const std::string& name, Timestamp at) const {
  std::vector<Timestamp> times;
  for (const auto& [timestamp, manifest] : backups) {
    if (name.empty() || !manifest.ok() || HasKeyspaceNamed(*manifest, name))
      times.push_back(timestamp);
  }
  if (times.empty()) {
    return NoBackup(name.empty() ? "the location holds no complete backup"
                                 : "no backup has a keyspace of that name");
  }
  RestoreSource source{.timestamp = at ? at : times.back(), .keyspaces = {}, .notices = {}};
  const auto time = std::ranges::lower_bound(times, source.timestamp);
  if (time == times.end()) {
    return NoBackup("that time is after the newest backup, at " + DescribeTime(times.back()));
  }
  const StatusOr<Manifest>& manifest = backups.at(*time);
  if (!manifest.ok()) return manifest.status();
  for (const auto& [keyspace, newest] : NewestOfEachKeyspace()) {
    if (at || !name.empty() || newest == *time) continue;
    return NoBackup(
        fmt::format("the newest backup lacks keyspace {}, which is in the one at {}; choose a "
                    "backup with --at, or restore each keyspace with --keyspace",
                    keyspace, DescribeTime(newest)));
  }
  for (const ManifestKeyspace& entry : manifest->keyspaces()) {
    if (!name.empty() && entry.keyspace().name() != name) continue;
    if (const Timestamp from(entry.restorable_from()); source.timestamp < from) {
      return NoBackup(fmt::format(
          "the backups of keyspace {} do not cover that time; the nearest {} {}",
          entry.keyspace().name(),
          time == times.begin() ? "is" : "are " + DescribeTime(*std::prev(time)) + " and",
          DescribeTime(from)));
    }
    ASSIGN_OR_RETURN(std::vector<const Run*> runs, RunsOf(entry));
    source.keyspaces.push_back({.entry = &entry, .runs = std::move(runs)});
  }
  if (!name.empty() || time == times.begin()) return source;
  const StatusOr<Manifest>& previous = backups.at(*std::prev(time));
  if (!previous.ok()) return source;
  for (const ManifestKeyspace& entry : previous->keyspaces()) {
    if (FindEntry(*manifest, entry.keyspace().id()) != nullptr) continue;
    source.notices.push_back(fmt::format(
        "keyspace {0} is left out, because its last backup is older: restore it with `--keyspace "
        "{0} --at {1}`",
        entry.keyspace().name(), previous->timestamp()));
  }
  return source;
}

Task<StatusOr<std::map<std::string, StatusOr<Manifest>>>> ReadManifests(ObjectStore* store,
                                                                        Marker marker,
                                                                        std::string folder) {
  StatusOr<std::vector<ObjectInfo>> objects = co_await ListObjects(store, std::move(folder));
  if (!objects.ok()) co_return objects.status();
  std::erase_if(*objects, [](const ObjectInfo& object) { return !TimestampInName(object.name); });
  std::map<std::string, StatusOr<Manifest>> manifests;
  std::deque<Pending<StatusOr<Bytes>>> reads;
  std::size_t next = 0;
  for (const ObjectInfo& object : *objects) {
    for (; next < objects->size() && reads.size() < kManifestReadsInFlight; ++next) {
      reads.push_back(StartGet(*store, (*objects)[next].name));
    }
    const StatusOr<Bytes> bytes = co_await reads.front().Get();
    reads.pop_front();
    const Reason reason = ReasonOf(bytes.status());
    if (reason == Reason::kBackupNotFound) continue;  // It was pruned meanwhile.
    if (!bytes.ok() && reason != Reason::kBackupDamaged) co_return bytes.status();
    manifests.emplace(object.name, bytes.ok() ? DecodeManifest(object.name, bytes->view(), marker)
                                              : bytes.status());
  }
  co_return manifests;
}

Task<StatusOr<Catalog>> ReadCatalog(ObjectStore* store) {
  const StatusOr<Marker> marker = co_await ReadMarker(store);
  if (!marker.ok()) co_return marker.status();
  auto manifests = co_await ReadManifests(store, *marker, kManifestFolder);
  if (!manifests.ok()) co_return manifests.status();
  Catalog catalog{.marker = *marker, .backups = {}};
  for (auto& [name, manifest] : *manifests) {
    catalog.backups.emplace(*TimestampInName(name), std::move(manifest));
  }
  co_return catalog;
}

}  // namespace flotilla::archive
