#include "shard/vacuum/gc_coordinator.h"

#include <gtest/gtest.h>

#include <optional>

#include "tests/shard/part_bench.h"

namespace flotilla {
namespace {

class GcCoordinatorTest : public ReplicaBench {
 protected:
  void PollFor(int seconds) {
    for (int i = 0; i < seconds; ++i) {
      RunFor(std::chrono::seconds(1));
      OnControl([this] { gc_.Poll(); });
    }
  }

  kv::ReaderHorizon horizon_;
  std::optional<OldestReader> own_;
  GcCoordinator gc_{{},
                    process_.Now(),
                    {.executor = &process_,
                     .clock = &process_,
                     .store_clock = &process_,
                     .scope = &scope_,
                     .calls = &calls_,
                     .horizon = &horizon_,
                     .identity = storage_.identity(),
                     .lifecycle = &lifecycle_,
                     .addresses = &addresses_,
                     .directory = &directory_,
                     .replicas = &replicas_,
                     .logger = NullLogger(),
                     .find_oldest_reader = [this](Duration) { return own_; },
                     .measure = [](const auto&) {}}};
};

TEST_F(GcCoordinatorTest, TheHorizonIsUnknownAtFirstAndThenFollowsThePeersReaders) {
  PollFor(1);
  EXPECT_EQ(horizon_.oldest.load(), 0u);
  PollFor(5);
  EXPECT_EQ(horizon_.oldest.load(), UINT64_MAX);
  const OldestReader reader{.reads_at = Timestamp(42), .txn = kv::TxnId(42), .node = kPeer};
  calls_.OnCall(kPeer, {.method = static_cast<std::uint32_t>(raft::PeerMethod::kReaders),
                        .body = Bytes(EncodeReader(reader))});
  RunFor(kBenchTick);
  EXPECT_EQ(horizon_.oldest.load(), 42u);
  EXPECT_EQ(gc_.oldest_reader(), reader);
}

TEST_F(GcCoordinatorTest, PeersHearOfAReaderWhileItLastsAndOnceOfItsEnd) {
  addresses_.ApplyRegistry(MembersUpTo(2), /*committed=*/true);
  own_ = OldestReader{.reads_at = Timestamp(42), .txn = kv::TxnId(42), .node = {}};
  PollFor(2);
  own_.reset();
  PollFor(3);
  ASSERT_EQ(transport_.calls.size(), 3u);
  EXPECT_EQ(transport_.calls.back().body.view(), EncodeReader(std::nullopt));
}

}  // namespace

}  // namespace flotilla
