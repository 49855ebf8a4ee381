#include "shard/oracle/voters_clocks.h"

#include <cstdint>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

#include "base/timestamp.h"
#include "raft/core/quorum.h"
#include "shard/oracle/codec.h"
#include "shard/oracle/oracle_time.h"

namespace flotilla {
namespace {

constexpr Duration kClockTimeout = std::chrono::milliseconds(300);

using Done = UniqueFunction<void(std::optional<std::chrono::microseconds>)>;

class Poll {
 public:
  Poll(std::size_t voters, std::uint64_t own_ms, Done done)
      : own_ms_(own_ms), missing_(voters), done_(std::move(done)) {}

  // Zero: it did not answer.
  void Take(std::uint64_t ms) {
    std::unique_lock lock(mutex_);
    --missing_;
    if (!done_) return;
    clocks_ms_.push_back(ms);
    std::vector<std::uint64_t> all = clocks_ms_;
    all.resize(clocks_ms_.size() + missing_);
    const std::uint64_t reached_ms = raft::MajorityReached(all);
    // Nobody is waited for who could but confirm this node's clock.
    constexpr std::uint64_t kNearMs = std::chrono::milliseconds(OracleTime::kAheadMax).count();
    if (missing_ > 0 && reached_ms + kNearMs < own_ms_) return;
    Done done = std::exchange(done_, nullptr);
    lock.unlock();
    if (reached_ms == 0) {
      done(std::nullopt);
    } else {
      done(std::chrono::milliseconds(reached_ms));
    }
  }

 private:
  std::mutex mutex_;
  const std::uint64_t own_ms_;
  std::vector<std::uint64_t> clocks_ms_;
  std::size_t missing_;
  Done done_;
};

}  // namespace

void AskClocks(const VotersClocks& world, Done done) {
  if (world.voters.empty()) {
    done(std::nullopt);
    return;
  }
  const std::uint64_t own_ms = MillisecondsOf(world.clock->WallNow());
  const auto poll = std::make_shared<Poll>(world.voters.size(), own_ms, std::move(done));
  for (const NodeId voter : world.voters) {
    if (voter == world.self) {
      poll->Take(own_ms);
      continue;
    }
    world.calls->Call(voter, raft::PeerMethod::kTimestamps, Bytes(EncodeTimestampRequest({})),
                      kClockTimeout, {}, [poll, own_ms](const StatusOr<Bytes>& answer) {
                        if (!answer.ok()) return poll->Take(0);
                        const StatusOr<Timestamp> clock = DecodeTimestampAnswer(answer->view());
                        // An older version does not know the question, and is of no other mind.
                        if (ReasonOf(clock.status()) == Reason::kBadRequest) {
                          return poll->Take(own_ms);
                        }
                        poll->Take(MillisecondsOf(clock.value_or(Timestamp())));
                      });
  }
}

}  // namespace flotilla
