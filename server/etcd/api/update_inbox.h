// UpdateInbox: keeps the updates of watches for the task of a call, and wakes it. Any thread.
#pragma once

#include <algorithm>
#include <iterator>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "server/etcd/api/context.h"
#include "shard/api/feeds.h"

namespace flotilla::etcd {

class UpdateInbox final : public WatchSink {
 public:
  explicit UpdateInbox(const Context& context) : call_(context.call), tenant_(context.tenant) {}

  void OnUpdates(std::vector<WatchUpdate> updates, std::size_t bytes) override {
    {
      const MutexLock lock(mutex_);
      std::ranges::move(updates, std::back_inserter(updates_));
      bytes_ += bytes;
    }
    call_->Wake();
  }
  std::uint64_t WriteInFlight() override { return call_->WriteInFlight(); }
  void Disconnect() override { call_->Evict(); }
  std::string_view tenant() const override {
    return tenant_ != nullptr ? std::string_view(tenant_->name) : "";
  }
  // Appends the updates, and returns their bytes for WatchStream::Consumed().
  std::size_t MoveTo(std::vector<WatchUpdate>& updates) {
    const MutexLock lock(mutex_);
    std::ranges::move(std::exchange(updates_, {}), std::back_inserter(updates));
    return std::exchange(bytes_, 0);
  }

 private:
  const std::shared_ptr<Call> call_;
  const std::shared_ptr<const Tenant> tenant_;
  Mutex mutex_;
  std::vector<WatchUpdate> updates_ ABSL_GUARDED_BY(mutex_);
  std::size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace flotilla::etcd
