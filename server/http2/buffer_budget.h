// BufferBudget: bounds what all connections hold of requests that are still arriving, and of
// responses that their clients do not take. The client that holds the most gives way, with its
// largest connection. So many small connections of one tenant cannot displace another's.
//
// Any thread.
#pragma once

#include <cstddef>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "base/mutex.h"
#include "server/memory/memory_queue.h"

namespace flotilla::http2 {

class BufferBudget {
 public:
  class Holder {
   public:
    // Holders with the same `client` count together, such as those with one certificate.
    explicit Holder(std::string client = {}) : client_name_(std::move(client)) {}
    virtual ~Holder() = default;
    // The holder is to call MustShed() soon. It runs with the budget's lock held.
    virtual void OnOverBudget() = 0;

   private:
    friend class BufferBudget;
    const std::string client_name_;
    std::size_t counted_bytes_ = 0;
  };

  // The budget is halved under pressure.
  BufferBudget(std::size_t bytes_max, MemoryPressure pressure)
      : bytes_max_(bytes_max), pressure_(std::move(pressure)) {}

  // Sets what `holder` holds, and returns whether it must give up some of that. One thread at a
  // time for each holder, which must set zero before it is destroyed.
  bool MustShed(Holder& holder, std::size_t bytes) {
    // Less is not counted, so that most calls need no lock.
    if (bytes < kUncountedBytes) bytes = 0;
    if (bytes == 0 && holder.counted_bytes_ == 0) return false;
    const MutexLock lock(mutex_);
    const auto entry = clients_.try_emplace(holder.client_name_).first;
    Client& client = entry->second;
    by_bytes_.erase({client.bytes, &client});
    client.holders.erase({holder.counted_bytes_, &holder});
    const std::size_t change = bytes - std::exchange(holder.counted_bytes_, bytes);
    total_bytes_ += change;
    client.bytes += change;
    if (bytes > 0) client.holders.insert({bytes, &holder});
    if (client.holders.empty()) {
      clients_.erase(entry);
    } else {
      by_bytes_.insert({client.bytes, &client});
    }
    if (total_bytes_ <= bytes_max_ / (pressure_() ? 2 : 1)) return false;
    Holder* const largest = by_bytes_.rbegin()->second->holders.rbegin()->second;
    if (largest != &holder) largest->OnOverBudget();
    return largest == &holder;
  }

 private:
  static constexpr std::size_t kUncountedBytes = 16 << 10;

  struct Client {
    std::size_t bytes = 0;
    std::set<std::pair<std::size_t, Holder*>> holders;
  };

  const std::size_t bytes_max_;
  const MemoryPressure pressure_;
  Mutex mutex_;
  std::size_t total_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<std::string, Client> clients_ ABSL_GUARDED_BY(mutex_);
  std::set<std::pair<std::size_t, Client*>> by_bytes_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla::http2
