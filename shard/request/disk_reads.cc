#include "shard/request/disk_reads.h"

#include <algorithm>
#include <cstddef>
#include <iterator>

namespace flotilla {

void PostDiskReads(Executor& executor, std::vector<Ticket> reads,
                   const std::function<void(const std::vector<Ticket>&)>& serve) {
  // The reads of a part wait for each other, but share an iterator and a response message.
  constexpr std::ptrdiff_t kPartsWanted = 8;
  const std::ptrdiff_t size = (std::ssize(reads) + kPartsWanted - 1) / kPartsWanted;
  for (auto next = reads.begin(); next != reads.end();) {
    const auto end = next + std::min(size, reads.end() - next);
    executor.PostDiskRead(
        [serve, part = std::vector(std::make_move_iterator(next), std::make_move_iterator(end))] {
          serve(part);
        });
    next = end;
  }
}

}  // namespace flotilla
