// PutOffReads: reads of one stream for whose answers there was no room. They are asked again in
// their order, once the client has taken what there is, and as many at a time as have room
// together.
//
// Any thread. A session has one; BatchReactor tells it whether the client keeps up.
#pragma once

#include <atomic>
#include <cstddef>
#include <deque>
#include <mutex>
#include <utility>
#include <vector>

#include "base/status.h"
#include "kv/types/limits.h"

namespace flotilla {

// An answer with no more bytes always has room.
inline constexpr std::size_t kRoomBytesMin = 1 << 10;
// The total for the deferred reads in flight, whose responses may all stay unread. It exceeds the
// largest response, so that one read that waits for a lock or a leader does not block all others.
inline constexpr std::size_t kRoomAgainBytes = kv::kBatchBytesMax + 2 * kv::kValueBytesMax;

// Of a read whose deadline has passed meanwhile: nobody waits for it any more.
inline Status PutOffTooLong() {
  return Error(Reason::kDeadlineExceeded,
               "the deadline passed while earlier responses on this stream were unread, or the "
               "node had no memory for more; the request had no effect: read responses as they "
               "arrive, or request less at a time");
}

template <class Read>
class PutOffReads {
 public:
  // What is larger than the room comes alone.
  explicit PutOffReads(std::size_t room_bytes = kRoomAgainBytes) : room_bytes_(room_bytes) {}

  // Whether answers pile up at the wire: then nothing is asked again.
  void SetBehind(bool behind) { behind_.store(behind); }
  bool behind() const { return behind_.load(); }

  // `room`: of its answer, from when it is asked again until that is given back.
  void Add(Read read, std::size_t room) {
    std::lock_guard lock(mutex_);
    waiting_.push_back({std::move(read), room});
  }
  // Room for one that was not put off, if there is some now and nobody waits for it.
  bool Take(std::size_t room) {
    std::lock_guard lock(mutex_);
    if (behind() || !waiting_.empty() || taken_ + room > room_bytes_) return false;
    taken_ += room;
    return true;
  }
  void GiveBack(std::size_t room) {
    std::lock_guard lock(mutex_);
    taken_ -= room;
  }

  // To be called whenever there may be more room, or one was added. Hands them to `ask`, as a
  // vector and without a lock, until there is no more room.
  template <class Ask>
  void AskAgain(Ask ask) {
    std::unique_lock lock(mutex_);
    // Answers may come while it asks.
    if (std::exchange(asking_, true)) return;
    for (;;) {
      std::vector<Read> reads;
      while (!behind() && !waiting_.empty()) {
        const std::size_t room = waiting_.front().room;
        if (taken_ > 0 && taken_ + room > room_bytes_) break;
        reads.push_back(std::move(waiting_.front().read));
        waiting_.pop_front();
        taken_ += room;
      }
      if (reads.empty()) break;
      lock.unlock();
      ask(std::move(reads));
      lock.lock();
    }
    asking_ = false;
  }

 private:
  struct Waiting {
    Read read;
    std::size_t room;
  };

  const std::size_t room_bytes_;
  std::atomic<bool> behind_{false};

  std::mutex mutex_;
  std::deque<Waiting> waiting_;
  std::size_t taken_ = 0;  // by those that were asked again
  bool asking_ = false;
};

}  // namespace flotilla
