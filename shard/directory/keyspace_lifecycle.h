// The edits that drop, retain, undrop and replace keyspaces. The functions are pure.
//
//   NAME ── drop job seals its shards ──▶ NAME@ID ── second drop job ──▶ purged
//     ▲                                      │
//     └─────── undrop job reopens them ──────┘
//
// A keyspace that is to replace another is prepared as NAME@new. The edit that ends the other's
// drop job also gives it the name, so the name is never free, and never has two keyspaces that
// serve.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "shard/directory/calls.h"

namespace flotilla {

inline constexpr std::chrono::hours kUndropPeriod{24};
// Beyond this number the oldest is purged early, so that a program that creates and drops keyspaces
// does not use up the room for replicas. Replaced ones do not count.
inline constexpr std::size_t kRetainedKeyspacesMax = 32;

// The name without @ID or @new.
inline std::string BaseName(std::string_view name) {
  return std::string(name.substr(0, name.find('@', 1)));
}
inline std::string SuccessorName(std::string_view name) { return std::string(name) + "@new"; }

// Its drop job has ended, and it can be undropped.
bool IsRetained(const KeyspaceDescriptor& keyspace);
// Its successor is complete, and waits for the name.
bool IsBeingReplaced(const KeyspaceDescriptor& keyspace);
bool HasPendingReplacement(const DirectoryImage& image);
// Whether the same keyspaces have the same names and states. Their settings, compacted revisions
// and use may differ: with many tenants, those change all the time.
bool HaveSameLifecycles(const DirectoryImage& a, const DirectoryImage& b);
// For a request that has resolved the name before the drop. It can be retried after a replacement.
Status DroppedError(const DirectoryImage& image, kv::KeyspaceId keyspace);
// Whether a keyspace of the kind of `successor` may take the place of the one with this name.
Status CheckReplaceable(const DirectoryImage& image, const std::string& name,
                        kv::KeyspaceId successor);

StatusOr<DirectoryEdit> BeginDrop(const DirectoryImage& image, const DropKeyspaceCall& call,
                                  Timestamp now);
// If the keyspace is replaced, the oracle must have issued `now` after its shards were sealed.
StatusOr<DirectoryEdit> FinishDrop(const DirectoryImage& image, kv::KeyspaceId keyspace,
                                   Timestamp now);
// Makes all retained keyspaces that had this name due for their purge.
DirectoryEdit EndRetention(const DirectoryImage& image, const std::string& name, Timestamp now);
// Empty unless a retained keyspace is due.
DirectoryEdit BeginPurge(const DirectoryImage& image, Timestamp now);

StatusOr<DirectoryEdit> BeginUndrop(const DirectoryImage& image, const UndropKeyspaceCall& call,
                                    Timestamp now);
DirectoryEdit CancelUndrop(const DirectoryImage& image, KeyspaceDescriptor keyspace, Timestamp now);
// The hidden keyspace as clients see it from `now` on, without its earlier history.
KeyspaceDescriptor Opened(KeyspaceDescriptor keyspace, Timestamp now);
// Opens a hidden keyspace, or begins to drop the one that has its name.
StatusOr<DirectoryEdit> Publish(const DirectoryImage& image, KeyspaceDescriptor keyspace,
                                Timestamp now);

}  // namespace flotilla
