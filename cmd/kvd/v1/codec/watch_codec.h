// Converts between flotilla.v1.Watches and the plain structs of shard/api/feeds.h. Pure functions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "base/status.h"
#include "flotilla/v1/watch.pb.h"
#include "shard/api/feeds.h"

namespace flotilla {

// Replaces the request's key or prefix by a start and an end. KEY_TOO_LARGE, BAD_REQUEST,
// BAD_RANGE.
Status NormalizeWatchBounds(v1::WatchCreate& create);
// One spec for each part of a normalized request, without ids. BAD_REQUEST, BAD_RANGE.
StatusOr<std::vector<WatchSpec>> DecodeWatch(const v1::WatchCreate& create, kv::KeyspaceId keyspace,
                                             const Feeds& feeds);
void EncodeWatchPart(const WatchSpec& spec, v1::WatchPart& out);

// Fills messages of about a mebibyte with updates.
class WatchResponses {
 public:
  struct Message {
    v1::WatchResponse response;
    // An estimate.
    std::size_t bytes = 0;
  };
  static constexpr std::size_t kMessageBytes = 1 << 20;

  // Adds an empty update that will have about `bytes`.
  v1::WatchUpdate& Add(std::uint64_t watch_id, std::size_t bytes);
  // Adds a kSnapshot or kChanges update, in pieces if it is large.
  void AddEvents(std::uint64_t watch_id, std::uint32_t part, const WatchUpdate& update,
                 bool previous_values);
  std::vector<Message> Take() { return std::move(messages_); }

 private:
  std::vector<Message> messages_;
};

}  // namespace flotilla
