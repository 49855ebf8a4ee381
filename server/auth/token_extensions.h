// TokenExtensions: until when the tokens that are in use stay valid on this node. Not thread-safe.
#pragma once

#include <cstddef>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "base/clock.h"

namespace flotilla::auth {

class TokenExtensions {
 public:
  bool Covers(const std::string& token, MonoTime now) const {
    const auto found = ends_.find(token);
    return found != ends_.end() && now < found->second;
  }

  // `token` is valid. Beyond the bound, further tokens keep their own expiry.
  void Extend(const std::string& token, MonoTime now, Duration lifetime) {
    if (now >= next_sweep_) {
      next_sweep_ = now + std::chrono::seconds(10);
      absl::erase_if(ends_, [now](const auto& one) { return one.second <= now; });
    }
    if (ends_.size() < kTokensMax || ends_.contains(token)) ends_[token] = now + lifetime;
  }

 private:
  static constexpr std::size_t kTokensMax = 100'000;

  absl::flat_hash_map<std::string, MonoTime> ends_;
  MonoTime next_sweep_;
};

}  // namespace flotilla::auth
