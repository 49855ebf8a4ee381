// NoticeLog: writes a group's PeerNotices to the node's log, at a limited rate.
//
// A confused peer repeats itself with every heartbeat, so each kind of notice gets one line in
// kPause at most. CoreStatus has the exact counts. Called on the group's raft strand.
#pragma once

#include <spdlog/logger.h>

#include <chrono>
#include <memory>
#include <utility>

#include "base/clock.h"
#include "raft/core/ready.h"

namespace flotilla::raft {

class NoticeLog {
 public:
  static constexpr Duration kPause = std::chrono::seconds(10);

  // `clock` outlives this object.
  NoticeLog(GroupId group, const Clock* clock, std::shared_ptr<spdlog::logger> logger)
      : group_(group), clock_(clock), logger_(std::move(logger)) {}

  void Write(const PeerNotice& notice);

 private:
  void WriteOne(const MessageDropped& notice);
  void WriteOne(const FollowerRolledBack& notice);
  void WriteOne(const PromiseDiffers& notice);
  // True if `next` has come, which is then moved on by kPause.
  bool Due(MonoTime& next) const;

  const GroupId group_;
  const Clock* const clock_;
  const std::shared_ptr<spdlog::logger> logger_;
  MonoTime next_dropped_ = MonoTime::min();
  MonoTime next_rolled_back_ = MonoTime::min();
  MonoTime next_promise_ = MonoTime::min();
};

}  // namespace flotilla::raft
