// WatchResponses: serializes updates into WatchResponse messages of about a mebibyte.
//
// Consecutive watches often get the same events, which are then encoded only once.
// One thread at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "flotilla/v1/watch.pb.h"
#include "shard/api/feeds.h"

namespace flotilla {

class WatchResponses {
 public:
  static constexpr std::size_t kMessageBytes = 1 << 20;

  // The update has no watch id.
  void Add(std::uint64_t watch_id, const v1::WatchUpdate& update);
  // Adds a kSnapshot or kChanges update, which is a fragment if it has no checkpoint. It must
  // outlive later calls.
  void AddEvents(std::uint64_t watch_id, std::uint32_t part, const WatchUpdate& update,
                 bool previous_values);
  // The messages. Concatenating some of them gives one message with all their updates.
  std::vector<std::string> Take() { return std::move(messages_); }

 private:
  // The arguments of the last AddEvents(), and its WatchUpdate message without an id.
  struct Encoded {
    const WatchUpdate* update = nullptr;
    std::uint32_t part = 0;
    bool previous_values = false;
    std::string message = {};
  };

  void Append(std::uint64_t watch_id, std::string_view update);

  Encoded last_;
  std::vector<std::string> messages_;
};

}  // namespace flotilla
