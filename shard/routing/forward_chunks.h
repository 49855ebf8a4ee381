// Splits forwarded requests or responses into messages of bounded size.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

namespace flotilla {

// The most that a message carries, unless a single item is larger. A few of the largest items
// together would exceed the transport's limit.
inline constexpr std::size_t kForwardBytesMax = 4 << 20;

// Calls `send` with consecutive, non-empty chunks of `items`. `weigh` returns an item's bytes.
template <class Item, class Weigh, class Send>
void SendInChunks(std::vector<Item> items, Weigh weigh, Send send) {
  std::vector<Item> chunk;
  std::size_t bytes = 0;
  for (Item& item : items) {
    const std::size_t weight = weigh(item);
    if (!chunk.empty() && bytes + weight > kForwardBytesMax) {
      send(std::exchange(chunk, {}));
      bytes = 0;
    }
    bytes += weight;
    chunk.push_back(std::move(item));
  }
  if (!chunk.empty()) send(std::move(chunk));
}

}  // namespace flotilla
