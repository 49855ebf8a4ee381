// What the watches of each tenant take of a node's memory for watches. Any thread.
#pragma once

#include <cstddef>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/fair_share.h"
#include "base/mutex.h"

namespace flotilla {

struct FeedShare {
  const std::string tenant;
  // The tenant's shares of the SendBudget, and of the memory for the watchers themselves.
  FairShare unsent;
  FairShare watchers;
};

class FeedShares {
 public:
  FeedShares(std::size_t unsent_bytes, std::size_t watcher_bytes)
      : unsent_(std::make_shared<FairShare::Pool>(unsent_bytes)),
        watchers_(std::make_shared<FairShare::Pool>(watcher_bytes)) {}

  // Null for the empty name.
  std::shared_ptr<FeedShare> Of(std::string_view tenant) {
    if (tenant.empty()) return nullptr;
    const MutexLock lock(mutex_);
    if (const auto found = shares_.find(tenant); found != shares_.end()) return found->second;
    std::erase_if(shares_, [](const auto& one) { return one.second.use_count() == 1; });
    std::shared_ptr<FeedShare> share(
        new FeedShare{std::string(tenant), FairShare(unsent_), FairShare(watchers_)});
    shares_.emplace(tenant, share);
    return share;
  }

 private:
  const std::shared_ptr<FairShare::Pool> unsent_;
  const std::shared_ptr<FairShare::Pool> watchers_;
  Mutex mutex_;
  std::map<std::string, std::shared_ptr<FeedShare>, std::less<>> shares_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace flotilla
