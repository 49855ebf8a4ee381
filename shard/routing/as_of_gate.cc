#include "shard/routing/as_of_gate.h"

#include <algorithm>
#include <utility>

#include "base/raise.h"
#include "base/turn.h"
#include "shard/oracle/timestamp_oracle.h"

namespace flotilla {
namespace {

// The caller's, and the one after it.
constexpr std::uint64_t kForEach = 2;

}  // namespace

void AsOfGate::Note(Timestamp given) { Raise(known_, given.value()); }

void AsOfGate::Fresh(MonoTime deadline, Taken done) {
  if (!GatheringTurn::Active()) {
    oracle_->Take(kForEach, deadline,
                  [this, done = std::move(done)](const StatusOr<Timestamp>& taken) mutable {
                    if (taken.ok()) Note(*taken);
                    done(taken);
                  });
    return;
  }
  {
    std::lock_guard lock(mutex_);
    waiting_.push_back(std::move(done));
    latest_ = std::max(latest_, deadline);
    if (waiting_.size() > 1) return;
  }
  GatheringTurn::AtEnd([this, alive = std::weak_ptr<bool>(alive_)] {
    if (!alive.expired()) AskForAll();
  });
}

void AsOfGate::AskForAll() {
  std::vector<Taken> all;
  MonoTime latest;
  {
    std::lock_guard lock(mutex_);
    all = std::exchange(waiting_, {});
    latest = std::exchange(latest_, MonoTime());
  }
  // A transaction may commit at its second timestamp.
  constexpr std::ptrdiff_t kRunMax = kWriteTimestampsMax / kForEach;
  for (; std::ssize(all) > kRunMax; all.erase(all.end() - kRunMax, all.end())) {
    Take({std::make_move_iterator(all.end() - kRunMax), std::make_move_iterator(all.end())},
         latest);
  }
  Take(std::move(all), latest);
}

void AsOfGate::Take(std::vector<Taken> all, MonoTime deadline) {
  const std::uint64_t count = kForEach * all.size();
  oracle_->Take(count, deadline,
                [this, all = std::move(all)](const StatusOr<Timestamp>& first) mutable {
                  if (first.ok()) Note(*first + kForEach * (all.size() - 1));
                  const GatheringTurn gathering;
                  for (std::size_t i = 0; i < all.size(); ++i) {
                    all[i](first.ok() ? StatusOr<Timestamp>(*first + kForEach * i) : first);
                  }
                });
}

}  // namespace flotilla
