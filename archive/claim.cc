#include "archive/claim.h"

#include <fmt/format.h>

#include <chrono>
#include <string>
#include <utility>
#include <vector>

#include "base/task_status.h"

namespace flotilla::archive {
namespace {

constexpr char kClaimFolder[] = "claims/";
constexpr int kClaimRoundsMax = 20;
constexpr Duration kClaimPause = std::chrono::milliseconds(100);
constexpr std::size_t kClaimsListedMax = 100;

bool IsUnclaimed(const StatusOr<Marker>& marker) {
  return ReasonOf(marker.status()) == Reason::kBackupNotFound;
}

// The claims other than `own` among the files of a location without a marker.
StatusOr<std::vector<std::string>> RivalClaims(const std::vector<ObjectInfo>& files,
                                               const std::string& own) {
  std::vector<std::string> rivals;
  for (const ObjectInfo& file : files) {
    if (!file.name.starts_with(kClaimFolder) || !file.name.ends_with(".claim")) {
      return Error(
          Reason::kBadRequest,
          "the location is not empty and holds no Flotilla backup: choose a new or empty one");
    }
    if (file.name != own) rivals.push_back(file.name);
  }
  return rivals;
}

// `written` has this contender's claim while that may exist.
Task<StatusOr<Marker>> Contend(ObjectStore* store, Marker fresh,
                               std::vector<std::string>* written) {
  const std::string of_cluster = fmt::format("{}{:016x}-", kClaimFolder, fresh.cluster);
  const std::string own = fmt::format("{}{:016x}.claim", of_cluster, fresh.archive);
  for (int round = 0; round < 2 * kClaimRoundsMax; ++round) {
    CO_ASSIGN_OR_RETURN(const auto files, co_await ListObjects(store, "", kClaimsListedMax));
    // This follows the listing, because a winner removes its claim after it has written the marker.
    StatusOr<Marker> marker = co_await ReadMarker(store);
    if (!IsUnclaimed(marker)) co_return marker;
    CO_ASSIGN_OR_RETURN(std::vector<std::string> rivals, RivalClaims(files, own));
    if (rivals.empty() && written->empty()) {
      written->push_back(own);
      CO_RETURN_IF_ERROR(co_await PutObject(store, own, EncodeMarker(fresh)));
      continue;
    }
    if (rivals.empty()) {
      CO_RETURN_IF_ERROR(co_await PutObject(store, kMarkerName, EncodeMarker(fresh)));
      co_return fresh;
    }
    if (rivals.front() < own) {
      CO_RETURN_IF_ERROR(co_await DeleteObjects(store, *written));
      written->clear();
    }
    if (round == kClaimRoundsMax) {
      // An interrupted backup of this cluster has left these.
      std::erase_if(rivals, [&](const std::string& name) { return !name.starts_with(of_cluster); });
      CO_RETURN_IF_ERROR(co_await DeleteObjects(store, std::move(rivals)));
    }
    const bool go_on = co_await SleepFor(kClaimPause);
    if (!go_on) co_return Error(Reason::kCancelled, "interrupted");
  }
  co_return Error(
      Reason::kWrongCluster,
      "another cluster has begun to claim the location: choose a new location, or empty this one");
}

}  // namespace

Task<StatusOr<Marker>> ClaimLocation(ObjectStore* store, Marker fresh) {
  StatusOr<Marker> marker = co_await ReadMarker(store);
  if (IsUnclaimed(marker)) {
    std::vector<std::string> written;
    marker = co_await Contend(store, fresh, &written);
    const Status withdrawn = co_await DeleteObjects(store, std::move(written));
    withdrawn.IgnoreError();
  }
  if (!marker.ok() || marker->cluster == fresh.cluster) co_return marker;
  co_return Error(Reason::kWrongCluster,
                  "the location holds the backups of another cluster: choose a new location");
}

}  // namespace flotilla::archive
