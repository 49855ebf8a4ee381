#include "archive/catalog_reader.h"

#include <algorithm>
#include <deque>
#include <set>
#include <span>
#include <utility>

#include "base/task_status.h"

namespace flotilla::archive {
namespace {

constexpr std::size_t kManifestReadsInFlight = 16;

// Is shown the manifests from the newest to the oldest, and tells when the rest is not needed.
class ManifestDemand {
 public:
  explicit ManifestDemand(const std::vector<std::string>& keyspaces) {
    for (const std::string& name : keyspaces) mentions_[name] = 0;
  }

  bool Concerns(const Manifest& manifest) const {
    return mentions_.empty() || std::ranges::any_of(mentions_, [&](const auto& one) {
             return FindEntry(manifest, one.first) != nullptr;
           });
  }

  void Note(const Manifest& manifest) {
    const std::size_t seen_before = seen_.size();
    for (const ManifestKeyspace& entry : manifest.keyspaces()) {
      const std::string& name = entry.keyspace().name();
      const bool wanted = mentions_.empty() ? whole_backups_ == 0 : mentions_.contains(name);
      const bool follows = (wanted && seen_.insert(name).second) ||
                           parents_.contains({manifest.timestamp(), entry.keyspace().id()});
      if (follows && entry.parent() != 0) parents_.emplace(entry.parent(), entry.keyspace().id());
    }
    const ManifestKeyspace* const leases = FindEntry(manifest, kLeasesEntry);
    if (leases != nullptr && leases->parent() != 0 &&
        (seen_before == 0 || seen_.size() > seen_before)) {
      parents_.emplace(leases->parent(), leases->keyspace().id());
    }
    if (!manifest.selective() || manifest.has_all_names()) ++whole_backups_;
    for (auto& [name, count] : mentions_) {
      if (FindEntry(manifest, name) != nullptr || (count > 0 && !manifest.selective())) ++count;
    }
  }

  bool Needs(Timestamp next) const {
    if (!parents_.empty() && parents_.begin()->first <= next.value()) return true;
    if (mentions_.empty()) return whole_backups_ < 2;
    return std::ranges::any_of(mentions_, [](const auto& one) { return one.second < 2; });
  }

 private:
  // For each wanted keyspace: the backups that have it, or show that it did not exist yet.
  std::map<std::string, int> mentions_;
  int whole_backups_ = 0;
  std::set<std::string> seen_;
  // Each is a backup and the id of a keyspace in it.
  std::set<std::pair<std::uint64_t, std::uint32_t>> parents_;
};

// Sets the marker and the newest backup, and returns the timestamps of all.
Task<StatusOr<std::vector<Timestamp>>> OpenCatalog(ObjectStore* store, Catalog* catalog) {
  CO_ASSIGN_OR_RETURN(catalog->marker, co_await ReadMarker(store));
  CO_ASSIGN_OR_RETURN(auto backups, co_await ListTimestamps(store, kManifestFolder));
  if (!backups.empty()) catalog->newest = backups.back();
  co_return backups;
}

Task<Status> AddToCatalog(ObjectStore* store, std::span<const Timestamp> backups,
                          Catalog* catalog) {
  std::vector<std::string> names;
  for (const Timestamp backup : backups) {
    if (!catalog->backups.contains(backup)) names.push_back(ManifestName(backup));
  }
  CO_ASSIGN_OR_RETURN(auto files, co_await ReadManifests(store, catalog->marker, std::move(names)));
  for (auto& [name, manifest] : files) {
    catalog->backups.emplace(*TimestampInName(name), std::move(manifest));
  }
  co_return absl::OkStatus();
}

}  // namespace

Task<StatusOr<ManifestFiles>> ReadManifests(ObjectStore* store, Marker marker,
                                            std::vector<std::string> names) {
  ManifestFiles manifests;
  std::deque<Pending<StatusOr<Bytes>>> reads;
  std::size_t next = 0;
  for (const std::string& name : names) {
    for (; next < names.size() && reads.size() < kManifestReadsInFlight; ++next) {
      reads.push_back(StartGet(*store, names[next]));
    }
    const StatusOr<Bytes> bytes = co_await reads.front().Get();
    reads.pop_front();
    const Reason reason = ReasonOf(bytes.status());
    if (reason == Reason::kBackupNotFound) continue;
    if (!bytes.ok() && reason != Reason::kBackupDamaged) co_return bytes.status();
    manifests.emplace(name,
                      bytes.ok() ? DecodeManifest(name, bytes->view(), marker) : bytes.status());
  }
  co_return manifests;
}

Task<StatusOr<ManifestFiles>> ReadProgressFiles(ObjectStore* store, Marker marker) {
  CO_ASSIGN_OR_RETURN(const auto objects, co_await ListObjects(store, kProgressFolder));
  std::vector<std::string> names;
  for (const ObjectInfo& object : objects) {
    if (TimestampInName(object.name)) names.push_back(object.name);
  }
  StatusOr<ManifestFiles> files = co_await ReadManifests(store, marker, std::move(names));
  co_return files;
}

Task<StatusOr<Catalog>> ReadCatalog(ObjectStore* store) {
  Catalog catalog;
  CO_ASSIGN_OR_RETURN(const auto backups, co_await OpenCatalog(store, &catalog));
  CO_RETURN_IF_ERROR(co_await AddToCatalog(store, backups, &catalog));
  co_return catalog;
}

Task<StatusOr<Catalog>> ReadCatalogFor(ObjectStore* store, std::vector<std::string> keyspaces,
                                       Timestamp at) {
  Catalog catalog;
  CO_ASSIGN_OR_RETURN(const auto listed, co_await OpenCatalog(store, &catalog));
  const std::span<const Timestamp> backups(listed);
  ManifestDemand demand(keyspaces);
  std::size_t end = backups.size();
  if (at) end = std::ranges::lower_bound(backups, at) - backups.begin();
  for (bool found = false; end < backups.size() && !found; ++end) {
    if (!catalog.backups.contains(backups[end])) {
      const std::size_t count = std::clamp<std::size_t>(
          catalog.backups.size(), 1, std::min(kManifestReadsInFlight, backups.size() - end));
      CO_RETURN_IF_ERROR(co_await AddToCatalog(store, backups.subspan(end, count), &catalog));
    }
    const auto read = catalog.backups.find(backups[end]);
    found = read != catalog.backups.end() && (!read->second.ok() || demand.Concerns(*read->second));
  }
  for (; end > 0 && demand.Needs(backups[end - 1]); --end) {
    if (!catalog.backups.contains(backups[end - 1])) {
      const std::size_t count =
          std::clamp<std::size_t>(catalog.backups.size(), 1, std::min(kManifestReadsInFlight, end));
      CO_RETURN_IF_ERROR(co_await AddToCatalog(store, backups.first(end).last(count), &catalog));
    }
    const auto read = catalog.backups.find(backups[end - 1]);
    if (read != catalog.backups.end() && read->second.ok()) demand.Note(*read->second);
  }
  co_return catalog;
}

}  // namespace flotilla::archive
