// The changes of the directory that begin, complete and undo a restore. The functions are pure.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "archive/catalog.h"
#include "shard/directory/edits.h"

namespace flotilla {

struct RestoreTarget {
  // The backed-up keyspace, under the name that it gets.
  KeyspaceDescriptor policy;
  archive::KeyspaceSource source;
  // If it is not empty, the keyspace is live and only these ranges are restored.
  std::vector<LostRange> lost = {};
  // Its name is a SuccessorName().
  bool replaces = false;
};

StatusOr<std::vector<RestoreTarget>> TargetsOf(const archive::RestoreSource& source,
                                               const std::string& into, bool ignore_placement);

// Makes them the successors of the live keyspaces with their names.
Status MakeSuccessors(const DirectoryImage& image, std::vector<RestoreTarget>& targets);

// The edit that creates a keyspace, with the node's view of placement and capacity.
using KeyspaceCreator =
    std::function<StatusOr<DirectoryEdit>(const DirectoryImage&, const KeyspaceSpec&)>;

// Creates the targets as hidden keyspaces. `default` always exists, and is only hidden.
StatusOr<DirectoryEdit> HideTargets(const DirectoryImage& image,
                                    const std::vector<RestoreTarget>& targets,
                                    const KeyspaceCreator& create);
// Gives all targets their policies and shows them, or begins to replace the live ones.
StatusOr<DirectoryEdit> PublishTargets(const DirectoryImage& image,
                                       const std::vector<RestoreTarget>& targets,
                                       const ArchiveJob& job, Timestamp now);
// Drops the job's hidden keyspaces, and shows `default` again, which must be empty.
StatusOr<DirectoryEdit> RemoveTargets(const DirectoryImage& image, const ArchiveJob& job,
                                      Timestamp now);

// The time of the last recovery that has left lost ranges in the keyspace, or in any keyspace if
// the name is empty. BAD_REQUEST if there is none.
StatusOr<Timestamp> NewestLoss(const DirectoryImage& image, const std::string& keyspace);
// Keeps the targets that have lost ranges at that time, and gives them those ranges.
void SelectLostRanges(const DirectoryImage& image, Timestamp lost_at,
                      std::vector<RestoreTarget>& targets);
// Records that the targets' ranges are no longer lost.
DirectoryEdit ForgetLostRanges(const DirectoryImage& image,
                               const std::vector<RestoreTarget>& targets);

}  // namespace flotilla
