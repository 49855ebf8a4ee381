// Rate limits for each client address or user. They are not synchronized.
#pragma once

#include <cstddef>
#include <map>
#include <string>

#include "base/clock.h"
#include "base/token_bucket.h"

namespace flotilla::auth {

// One bucket for each key, such as an address. Keys beyond the first 10,000 busy ones share one.
class KeyedBuckets {
 public:
  explicit KeyedBuckets(const TokenBucket::Rate& rate) : rate_(rate) {}

  bool HasRoom(const std::string& key, MonoTime now) { return Of(key, now).HasRoom(rate_, now); }
  bool Take(const std::string& key, MonoTime now) { return Of(key, now).Take(rate_, now); }

 private:
  static constexpr std::size_t kKeysMax = 10'000;

  TokenBucket& Of(const std::string& key, MonoTime now) {
    if (now >= next_sweep_) {
      next_sweep_ = now + std::chrono::seconds(1);
      for (auto one = buckets_.begin(); one != buckets_.end();) {
        one = one->second.Used(rate_, now) == 0 ? buckets_.erase(one) : std::next(one);
      }
    }
    return buckets_.size() < kKeysMax || buckets_.contains(key) ? buckets_[key] : overflow_;
  }

  const TokenBucket::Rate rate_;
  std::map<std::string, TokenBucket> buckets_;
  TokenBucket overflow_;
  MonoTime next_sweep_;
};

// The HOST of HOST:PORT.
inline std::string HostPart(const std::string& address) {
  return address.substr(0, address.rfind(':'));
}

}  // namespace flotilla::auth
