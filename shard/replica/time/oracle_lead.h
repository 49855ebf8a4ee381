// OracleLead: the timestamps of an asynchronous leader, which goes on when the oracle is silent.
//
// The oracle needs a quorum, which such a group is to do without. Between the oracle's answers, and
// after the last one, its plain writes are numbered on from there. So their timestamps ascend
// within the group, as everywhere, but may lie below ones that others have been given since: as of
// a moment, groups that replicate asynchronously are seen as they were a little later. They never
// pass the oracle, which counts 2^18 timestamps to a millisecond.
//
// Place in the picture: part of a replica; on its raft strand.
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/clock.h"
#include "base/types.h"

namespace flotilla {

class OracleLead {
 public:
  // So old an answer is gone on from while there is hope of a newer one.
  static constexpr Duration kFresh = std::chrono::milliseconds(20);
  // So long it is taken to be silent after a question that it left open. Whoever writes on keeps
  // asking; after a pause the first write asks anew, for the time may be far ahead by then.
  static constexpr Duration kSilence = std::chrono::seconds(2);

  void Clear() { *this = OracleLead(); }
  // The oracle gave these, in answer to a question of this leadership.
  void Heard(Timestamp last, MonoTime now) {
    last_ = std::max(last_, last);
    heard_at_ = now;
    silent_until_ = {};
  }
  // The oracle has answered a question that was asked at this time.
  void Answered(MonoTime asked) { asked_at_ = std::max(asked_at_, asked); }
  // How far Next() may be behind the store's time; zero while that is less than kFresh.
  Duration Behind(MonoTime now) const {
    return now - asked_at_ < kFresh ? Duration(0) : now - asked_at_;
  }
  bool Heard() const { return static_cast<bool>(last_); }
  // It has not answered for longer than kFresh.
  void Silent(MonoTime now) { silent_until_ = now + kSilence; }
  bool Fresh(MonoTime now) const { return last_ && now - heard_at_ < kFresh; }

  // Without a question. There has been an answer, or the leader's timestamps could lie below those
  // of the one before.
  bool Leads(MonoTime now) const { return last_ && (now < silent_until_ || Fresh(now)); }
  bool Ageing(MonoTime now) const { return now < silent_until_ || now - heard_at_ >= kFresh / 2; }

  // The first of so many, above all of these.
  Timestamp Next(std::uint64_t count, Timestamp last, Timestamp floor) {
    const Timestamp first = std::max({last_, last, floor}).Next();
    last_ = first + (count == 0 ? 0 : count - 1);
    return first;
  }

 private:
  Timestamp last_;
  MonoTime heard_at_{};
  MonoTime asked_at_{};
  MonoTime silent_until_{};
};

}  // namespace flotilla
