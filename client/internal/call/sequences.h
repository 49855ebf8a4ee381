// Sequences: numbers a client's writes and knows which of them are still unanswered.
// WriteSession: such numbers under one client id. WriteSessions: one for each group that is written
// to, so that a group which does not answer holds up no writes to others.
//
// The server keeps the answer of every write until the client says, in `acknowledged_below`, that
// it has it. That bound is the lowest unanswered number. Not synchronized.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/types.h"

namespace flotilla::client {

class Sequences {
 public:
  // At most `window` numbers between the oldest unanswered one and the next.
  explicit Sequences(std::uint64_t window) : window_(window) { CHECK_GT(window, 0u); }

  // True when another number may be given out.
  bool Open() const { return answered_.size() < window_; }

  // The next number, from 1 on. Open() must hold.
  std::uint64_t Next() {
    CHECK(Open());
    answered_.push_back(false);
    return lowest_ + answered_.size() - 1;
  }

  // The client will never repeat this one. Each number once.
  void Done(std::uint64_t sequence) {
    CHECK_GE(sequence, lowest_);
    CHECK_LT(sequence - lowest_, answered_.size());
    CHECK(!answered_[sequence - lowest_]);
    answered_[sequence - lowest_] = true;
    while (!answered_.empty() && answered_.front()) {
      answered_.pop_front();
      ++lowest_;
    }
  }

  // Everything below has been answered.
  std::uint64_t LowestUnanswered() const { return lowest_; }
  bool AllAnswered() const { return answered_.empty(); }

 private:
  const std::uint64_t window_;
  std::uint64_t lowest_ = 1;
  std::deque<bool> answered_;  // of lowest_, lowest_ + 1, ...
};

// A server forgets a client that was idle for long; the client then goes on under a new id.
struct WriteSession {
  WriteSession(std::uint64_t id, GroupId to, std::uint64_t window)
      : client_id(id), group(to), sequences(window) {}

  const std::uint64_t client_id;
  const GroupId group;
  // A timestamp of the cluster's from before its first write; zero until that is numbered.
  Timestamp since;
  Sequences sequences;
  std::deque<std::uint64_t> waiting;  // calls that there was no number for
};

class WriteSessions {
 public:
  WriteSessions(std::uint64_t window, std::function<std::uint64_t()> draw_id)
      : window_(window), draw_id_(std::move(draw_id)) {}

  // That which numbers new writes to the group; zero: to whichever.
  WriteSession& For(GroupId group) {
    std::unique_ptr<WriteSession>& session = current_[group];
    if (!session) session = std::make_unique<WriteSession>(draw_id_(), group, window_);
    return *session;
  }

  // The server has forgotten it: new writes have another. It goes, unless it has unanswered
  // numbers.
  void Replace(WriteSession& forgotten) {
    std::unique_ptr<WriteSession>& session = current_[forgotten.group];
    if (session.get() == &forgotten) {
      old_.push_back(std::exchange(session, nullptr));
      For(forgotten.group).waiting.swap(forgotten.waiting);
    }
    std::erase_if(old_, [](const auto& old) { return old->sequences.AllAnswered(); });
  }

 private:
  const std::uint64_t window_;
  const std::function<std::uint64_t()> draw_id_;
  std::map<GroupId, std::unique_ptr<WriteSession>> current_;
  std::vector<std::unique_ptr<WriteSession>> old_;
};

}  // namespace flotilla::client
