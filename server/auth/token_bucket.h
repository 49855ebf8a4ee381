// Rate limiters. They are not synchronized.
#pragma once

#include <algorithm>
#include <cstddef>
#include <map>
#include <string>

#include "base/clock.h"

namespace flotilla::auth {

struct Rate {
  double per_second = 0;
  double burst = 0;
};

class TokenBucket {
 public:
  bool HasRoom(const Rate& rate, MonoTime now) { return Used(rate, now) + 1 <= rate.burst; }
  // Counts an event, also beyond the burst.
  void Charge() { ++used_; }
  bool Take(const Rate& rate, MonoTime now) {
    if (!HasRoom(rate, now)) return false;
    Charge();
    return true;
  }
  double Used(const Rate& rate, MonoTime now) {
    if (now > updated_) {
      used_ = std::max(0.0, used_ - InSeconds(now - updated_) * rate.per_second);
      updated_ = now;
    }
    return used_;
  }

 private:
  double used_ = 0;
  MonoTime updated_;
};

// One bucket for each key, such as an address. Keys beyond the first 10,000 busy ones share one.
class KeyedBuckets {
 public:
  explicit KeyedBuckets(const Rate& rate) : rate_(rate) {}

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

  const Rate rate_;
  std::map<std::string, TokenBucket> buckets_;
  TokenBucket overflow_;
  MonoTime next_sweep_;
};

// The HOST of HOST:PORT.
inline std::string HostPart(const std::string& address) {
  return address.substr(0, address.rfind(':'));
}

}  // namespace flotilla::auth
