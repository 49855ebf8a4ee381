// Attempts: how often a piece of work is run, and what its answer is in the end. Pure.
//
// Place in the picture: Client::Transact() and its like run a transaction until it is committed;
// this says, after each end, whether it is run once more.
#pragma once

#include <cstdint>
#include <optional>

#include "base/clock.h"
#include "base/status.h"

namespace flotilla::client {

class Attempts {
 public:
  // Of all attempts together.
  explicit Attempts(MonoTime deadline) : deadline_(deadline) {}

  // The present one has ended so, and the next would begin at `next`. Nothing: let it. Else the
  // answer: OK, an error that no repetition mends or that may not be repeated (`MayRunAgain`,
  // retry.h), or the last one for which there was time. An attempt that the deadline cut short says
  // less than the one before.
  std::optional<Status> Judge(const Status& end, MonoTime next);

  // Of the present one, from 1 on.
  std::uint32_t number() const { return number_; }
  MonoTime deadline() const { return deadline_; }

 private:
  const MonoTime deadline_;
  std::uint32_t number_ = 1;
  Status before_;
};

}  // namespace flotilla::client
