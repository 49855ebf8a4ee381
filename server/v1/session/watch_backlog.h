// WatchBacklog: the updates of a watch stream that its client has yet to get.
//
// They are encoded only shortly before the wire takes them. Until then their changes are shared
// with other streams, and count against the memory of the feeds.
//
// One thread at a time.
#pragma once

#include <cstddef>
#include <deque>
#include <vector>

#include "shard/api/feeds.h"

namespace flotilla {

class WatchBacklog {
 public:
  struct Weight {
    std::size_t bytes = 0;
    // For WatchStream::Consumed().
    std::size_t credit = 0;
  };
  struct Portion {
    // A large update comes in pieces. One that ends within a timestamp has no checkpoint.
    std::vector<WatchUpdate> updates;
    Weight weight;
  };

  void Add(std::vector<WatchUpdate> updates, std::size_t credit);
  // The portion is empty while the wire has enough to write.
  Portion Take();
  void NoteSent(Weight weight);
  // The wire has written the oldest portions. Returns their credit.
  std::size_t NoteWritten(std::size_t portions);

  // Whether the stream should accept no further requests for now.
  bool full() const;

 private:
  struct Waiting {
    WatchUpdate update;
    std::size_t credit = 0;
  };

  std::deque<Waiting> waiting_;
  // The first change of the first update that has not been taken.
  std::size_t next_change_ = 0;
  std::deque<Weight> unwritten_;
  std::size_t unwritten_bytes_ = 0;
};

}  // namespace flotilla
