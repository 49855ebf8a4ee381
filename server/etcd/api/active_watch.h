// ActiveWatch: one watch of a Watch stream, and the conversion of its events. Lane's strand.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>

#include "server/etcd/api/requests.h"
#include "server/etcd/api/shared_state.h"

namespace flotilla::etcd {

using Changes = std::span<const std::shared_ptr<const kv::Change>>;

struct ActiveWatch {
  pb::WatchCreateRequest request;
  // The first revision that it reports.
  std::int64_t start = 0;
  // It has had all events up to here.
  Timestamp sent = {};
  // It is to be told when it has reached this timestamp, unless that is zero. Readers on other
  // lanes raise it.
  std::atomic<std::uint64_t> awaited = 0;
  std::optional<ReadListeners::Map::iterator> listener = {};
  KeyspaceMeters::WatchSlot slot = nullptr;

  bool Reports(const kv::Change& change, std::int64_t revision) const {
    const int filter = change.kind == kv::ChangeKind::kPut ? pb::WatchCreateRequest::NOPUT
                                                           : pb::WatchCreateRequest::NODELETE;
    return revision >= start &&
           std::count(request.filters().begin(), request.filters().end(), filter) == 0;
  }
  std::size_t BytesOf(const kv::Change& change) const {
    return change.bytes() - (request.prev_kv() ? 0 : change.previous_value.size());
  }
  std::size_t BytesOfFirstRevision(Changes changes) const {
    std::size_t bytes = 0;
    for (const auto& change : changes) {
      if (change->timestamp != changes.front()->timestamp) break;
      bytes += BytesOf(*change);
    }
    return bytes;
  }
};

inline void ToEvent(const kv::Change& change, bool with_previous, const Keyspace& keyspace,
                    mvccpb::Event& event) {
  if (change.kind == kv::ChangeKind::kPut) {
    ToKeyValue({.key = change.key,
                .value = change.value,
                .version = change.timestamp,
                .metadata = change.metadata},
               keyspace, *event.mutable_kv());
  } else {
    event.set_type(mvccpb::Event::DELETE);
    event.mutable_kv()->set_key(change.key);
    event.mutable_kv()->set_mod_revision(keyspace.revisions.Of(change.timestamp));
  }
  if (!with_previous || !change.previous_version) return;
  ToKeyValue({.key = change.key,
              .value = change.previous_value,
              .version = change.previous_version,
              .metadata = change.previous_metadata},
             keyspace, *event.mutable_prev_kv());
}

}  // namespace flotilla::etcd
