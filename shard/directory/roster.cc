#include "shard/directory/roster.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "base/planted.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

constexpr std::size_t kRosterBytesMax = 1 << 20;

template <class Matches>
const internal::RosterEntry* FindInRoster(const DirectoryImage& image, Matches matches) {
  const auto& entries = RosterOf(image).entries();
  const auto found = std::find_if(entries.begin(), entries.end(), matches);
  return found == entries.end() ? nullptr : &*found;
}

}  // namespace

const internal::Roster& RosterOf(const DirectoryImage& image) {
  return image.roster() ? *image.roster() : internal::Roster::default_instance();
}

const internal::RosterEntry* FindRosterEntry(const DirectoryImage& image, NodeId node) {
  return FindInRoster(image,
                      [&](const auto& one) { return node && one.node_id() == node.value(); });
}

const internal::RosterEntry* FindAnnouncement(const DirectoryImage& image,
                                              std::string_view address) {
  return FindInRoster(
      image, [&](const auto& one) { return one.node_id() == 0 && one.address() == address; });
}

StatusOr<DirectoryEdit> EditRoster(const DirectoryImage& image, const RosterChange& change) {
  if (image.cluster_version() < kRosterVersion) {
    return Error(Reason::kVersionMismatch,
                 fmt::format("this needs cluster version {}, and the cluster is at {}: upgrade all "
                             "nodes, then run `kvctl upgrade finalize`",
                             kRosterVersion.value(), image.cluster_version().value()));
  }
  const internal::Roster& before = RosterOf(image);
  auto roster = std::make_shared<internal::Roster>(before);
  RETURN_IF_ERROR(change(*roster));
  const auto has_left = [&](const internal::RosterEntry& entry) {
    const NodeRecord* const node = image.Find(NodeId(entry.node_id()));
    return node != nullptr && HasLeft(image, *node);
  };
  auto& entries = *roster->mutable_entries();
  entries.erase(std::remove_if(entries.begin(), entries.end(), has_left), entries.end());
  DirectoryEdit edit;
  if (roster->SerializeAsString() == before.SerializeAsString()) return edit;
  if (roster->ByteSizeLong() > std::max(kRosterBytesMax, before.ByteSizeLong())) {
    return Error(Reason::kBadRequest,
                 "members and alarms may take 1 MiB in all: remove some first");
  }
  edit.put.emplace_back(RosterRecord{std::move(roster)});
  return edit;
}

DirectoryEdit ClaimAnnouncement(const DirectoryImage& image, NodeRecord& node) {
  DirectoryEdit edit;
  const internal::RosterEntry* const announced = FindAnnouncement(image, node.address);
  if (announced == nullptr) return edit;
  if (announced->learner() && !Planted(Plant::kLearnerTakesReplicas)) {
    node.role = NodeRole::kDraining;
  }
  auto roster = std::make_shared<internal::Roster>(RosterOf(image));
  for (internal::RosterEntry& entry : *roster->mutable_entries()) {
    if (entry.alias() == announced->alias()) entry.set_node_id(node.node.value());
  }
  edit.put.emplace_back(RosterRecord{std::move(roster)});
  return edit;
}

}  // namespace flotilla
