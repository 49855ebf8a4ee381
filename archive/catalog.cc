#include "archive/catalog.h"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <iterator>
#include <utility>

#include "base/timestamp.h"

namespace flotilla::archive {
namespace {

Status NoBackup(const std::string& problem) {
  return Error(Reason::kBackupNotFound, problem + ": see `kvctl backup list`");
}

// For a restore of all keyspaces from `manifest`: reports those that only earlier backups have.
Status CheckLeftOut(const Catalog& catalog, const Manifest& manifest, RestoreSource& source) {
  const Timestamp backup(manifest.timestamp());
  for (const auto& [name, last] : catalog.NewestOfEachKeyspace(backup)) {
    const ManifestKeyspace& earlier = *FindEntry(*catalog.backups.at(last), name);
    if (HoldsLeases(earlier)) continue;
    const ManifestKeyspace* const successor = FindEntry(manifest, name);
    const Timestamp created(successor != nullptr ? successor->keyspace().created_timestamp() : 0);
    if (successor != nullptr) {
      // An undrop keeps the id, and sets the time of creation. Format 1 has no such time.
      const bool dated = created || successor->keyspace().id() == earlier.keyspace().id();
      if (source.timestamp >= (dated ? created : backup)) continue;
    }
    if (source.timestamp < backup) {
      return NoBackup(
          fmt::format("keyspace {} may have existed at that time, but the next backup lacks it; "
                      "choose the backup at {}, or restore each keyspace with --keyspace",
                      name, DescribeTime(last)));
    }
    source.notices.push_back(fmt::format(
        "keyspace {0} is left out, because its last backup is older: restore it with `--keyspace "
        "{0} --at {1}`",
        name, last.value()));
  }
  return absl::OkStatus();
}

Status CheckNotSkipped(const Manifest& manifest, Timestamp time) {
  for (const auto& gap : manifest.gaps()) {
    if (time.value() < gap.start_timestamp() || time.value() >= gap.end_timestamp()) continue;
    return NoBackup(
        "the cluster has no record of that time, because it was idle, down or later rolled back; "
        "it went on from the state at " +
        DescribeTime(Timestamp(gap.start_timestamp() - 1)));
  }
  return absl::OkStatus();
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

const ManifestKeyspace* FindEntry(const Manifest& manifest, const std::string& name) {
  for (const ManifestKeyspace& entry : manifest.keyspaces()) {
    if (entry.keyspace().name() == name) return &entry;
  }
  return nullptr;
}

void AppendChunks(const ManifestKeyspace& entry, std::vector<const Chunk*>& chunks) {
  for (const Run& run : entry.runs()) {
    for (const Chunk& chunk : run.chunks()) chunks.push_back(&chunk);
  }
}

Status Catalog::CheckNotEmpty() const {
  if (!backups.empty()) return absl::OkStatus();
  return Error(Reason::kBackupNotFound, "the location holds no complete backup");
}

std::vector<const Chunk*> Catalog::Chunks() const {
  std::vector<const Chunk*> chunks;
  for (const auto& [timestamp, manifest] : backups) {
    if (!manifest.ok()) continue;
    for (const ManifestKeyspace& entry : manifest->keyspaces()) AppendChunks(entry, chunks);
  }
  return chunks;
}

StatusOr<std::vector<const ManifestKeyspace*>> Catalog::ChainOf(
    const ManifestKeyspace& entry) const {
  std::vector<const ManifestKeyspace*> chain;
  for (const ManifestKeyspace* next = &entry;;) {
    chain.push_back(next);
    const Timestamp parent(next->parent());
    if (!parent) return chain;
    const auto found = backups.find(parent);
    if (found == backups.end()) return DamagedFile(ManifestName(parent), "is missing");
    if (!found->second.ok()) return found->second.status();
    next = FindEntry(*found->second, entry.keyspace().id());
    if (next == nullptr) return DamagedFile(ManifestName(parent), "lacks a keyspace");
  }
}

StatusOr<std::vector<const Run*>> Catalog::RunsOf(const ManifestKeyspace& entry) const {
  ASSIGN_OR_RETURN(const auto chain, ChainOf(entry));
  std::vector<const Run*> runs;
  for (const ManifestKeyspace* link : chain) {
    for (auto run = link->runs().rbegin(); run != link->runs().rend(); ++run) runs.push_back(&*run);
  }
  return runs;
}

// Earlier releases let a new keyspace claim the time in which another one had its name.
Timestamp Catalog::CoveredFrom(Timestamp backup, const ManifestKeyspace& entry) const {
  const Timestamp claimed(entry.restorable_from());
  if (entry.parent() != 0 || claimed == backup) return claimed;
  auto earlier = backups.find(backup);
  if (earlier == backups.begin()) return backup;
  while (earlier != backups.begin()) {
    const StatusOr<Manifest>& manifest = (--earlier)->second;
    if (!manifest.ok()) return backup;
    if (const ManifestKeyspace* same = FindEntry(*manifest, entry.keyspace().name())) {
      return same->keyspace().id() == entry.keyspace().id() ? claimed : backup;
    }
    if (!manifest->selective()) break;
  }
  return claimed;
}

std::map<std::string, Timestamp> Catalog::NewestOfEachKeyspace(Timestamp end) const {
  std::map<std::string, Timestamp> by_name;
  for (const auto& [timestamp, manifest] : backups) {
    if (!manifest.ok() || timestamp >= end) continue;
    if (!manifest->selective()) by_name.clear();
    for (const ManifestKeyspace& entry : manifest->keyspaces())
      by_name[entry.keyspace().name()] = timestamp;
  }
  return by_name;
}

StatusOr<RestoreSource> Catalog::Resolve(const std::string& name, Timestamp at) const {
  std::vector<Timestamp> times;
  for (const auto& [timestamp, manifest] : backups) {
    if (name.empty() || !manifest.ok() || FindEntry(*manifest, name) != nullptr)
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
  RETURN_IF_ERROR(CheckNotSkipped(*manifest, source.timestamp));
  source.secured = manifest->access().enabled();
  for (const auto& [keyspace, last] : NewestOfEachKeyspace()) {
    if (at || !name.empty() || last == *time || keyspace == kLeasesEntry) continue;
    return NoBackup(
        fmt::format("the newest backup lacks keyspace {}, which is in the one at {}; choose a "
                    "backup with --at, or restore each keyspace with --keyspace",
                    keyspace, DescribeTime(last)));
  }
  if (name.empty()) RETURN_IF_ERROR(CheckLeftOut(*this, *manifest, source));
  for (const ManifestKeyspace& entry : manifest->keyspaces()) {
    if (HoldsLeases(entry)) {
      ASSIGN_OR_RETURN(source.leases, RunsOf(entry));
      continue;
    }
    if (!name.empty() && entry.keyspace().name() != name) continue;
    const Timestamp created(entry.keyspace().created_timestamp());
    if (name.empty() && source.timestamp < created) {
      source.notices.push_back(fmt::format("keyspace {} is left out, because it was created later",
                                           entry.keyspace().name()));
      continue;
    }
    if (const Timestamp from = std::max(CoveredFrom(*time, entry), created);
        source.timestamp < from) {
      return NoBackup(fmt::format(
          "the backups of keyspace {} do not cover that time; the nearest {} {}{}",
          entry.keyspace().name(),
          time == times.begin() ? "is" : "are " + DescribeTime(*std::prev(time)) + " and",
          DescribeTime(from),
          source.timestamp < created ? "; it was created after that time, and earlier backups may "
                                       "have another keyspace of its name"
                                     : ""));
    }
    ASSIGN_OR_RETURN(std::vector<const Run*> runs, RunsOf(entry));
    if (entry.has_lost_ranges()) {
      source.notices.push_back(
          fmt::format("warning: this backup of keyspace {} lacks ranges that a recovery had lost; "
                      "one from before the recovery has them",
                      entry.keyspace().name()));
    }
    source.keyspaces.push_back({.entry = &entry, .runs = std::move(runs)});
  }
  return source;
}

}  // namespace flotilla::archive
