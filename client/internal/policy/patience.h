// Patience: how long a connection that owes answers may be silent before it is given up.
//
// A node that is paused or cut off should cost little, a busy one must not be left and burdened
// with everything again: so the bound follows what answers took lately, grows with what was sent,
// and doubles while it keeps being wrong. The next answer does not undo that, as small ones come
// while a large value is still on its way: time does, or that the node was gone indeed, or that as
// much has got through. Not synchronized.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <string>

#include "base/clock.h"

namespace flotilla::client {

class Patience {
 public:
  // `least` of it there always is.
  explicit Patience(Duration least) : least_(least) {}

  // Answers came to so many bytes, the oldest of them after so long.
  void Answered(Duration slowest, std::size_t bytes) {
    usual_ = std::max(std::min(slowest, kUsualMax), usual_ - usual_ / 8);
    if (in_the_way_ == 0) return;
    in_the_way_ -= std::min(in_the_way_, bytes);
    if (in_the_way_ == 0) stalls_ = 0;
  }
  // It ran out, once more, on a connection to this node that owed answers to so many bytes.
  void RanOut(const std::string& node, std::size_t bytes, MonoTime now) {
    if (node == left_ && now - left_at_ < With(0, now)) return;  // another of its connections
    stalls_ = std::min(StallsAt(now) + 1, kDoublingsMax);
    left_ = node;
    left_at_ = now;
    in_the_way_ = bytes > kLargeBytes ? bytes : 0;
  }
  // A new connection to the node took so long to come up. One that is only slow, or sends much,
  // takes it at once: else it was left for good reason.
  void Connected(const std::string& node, Duration took) {
    if (node == left_ && took >= least_ && in_the_way_ == 0) stalls_ = 0;
  }
  void Unreachable(const std::string& node) { Connected(node, Duration::max()); }

  // For a connection that owes answers to so many bytes. There is one with each request that gets
  // through: no silence is longer than the largest of them takes.
  Duration With(std::size_t bytes, MonoTime now) const {
    const auto message = static_cast<std::int64_t>(std::min(bytes, kMessageBytesMax));
    const Duration transfer(message * 1'000'000'000 / kBytesPerSecond);
    return (std::max(least_, kTimesUsual * usual_) + transfer) * (1 << StallsAt(now));
  }

 private:
  static constexpr std::int64_t kTimesUsual = 4;
  // What took longer waited for a leader rather than for its turn.
  static constexpr Duration kUsualMax = std::chrono::milliseconds(500);
  static constexpr std::uint32_t kDoublingsMax = 5;
  // One of them is forgotten after so long.
  static constexpr Duration kRemembered = std::chrono::seconds(30);
  // A slow network, and a server that still has to work on what came over it.
  static constexpr std::int64_t kBytesPerSecond = 16 << 20;
  // The largest value, and what is sent with it.
  static constexpr std::size_t kMessageBytesMax = 9 << 20;
  // What may keep a slow network busy after its connection was given up.
  static constexpr std::size_t kLargeBytes = 1 << 20;

  std::uint32_t StallsAt(MonoTime now) const {
    const std::int64_t forgotten = (now - left_at_) / kRemembered;
    return forgotten < stalls_ ? stalls_ - static_cast<std::uint32_t>(forgotten) : 0;
  }

  const Duration least_;
  Duration usual_{0};
  std::uint32_t stalls_ = 0;  // as of left_at_
  std::string left_;          // the node on which it ran out last
  MonoTime left_at_;
  std::size_t in_the_way_ = 0;  // of what was owed then, that may still fill the network
};

}  // namespace flotilla::client
