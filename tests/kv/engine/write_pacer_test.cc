#include "kv/engine/write_pacer.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <vector>

#include "kv/engine/family_options.h"

namespace flotilla::kv {
namespace {

// A writer of 64 MiB/s, and a flush thread of some other speed.
struct PacedDatabase {
  static constexpr std::uint64_t kMemtableWrites = 512;
  static constexpr std::uint64_t kWriteBytes = 64 << 10;
  static constexpr Duration kWriteTime = std::chrono::milliseconds(1);

  void Run(Duration flush_time, int seconds) {
    writes_in_second.resize(static_cast<std::size_t>(seconds) + 1);
    while (now < std::chrono::seconds(seconds)) {
      if (flushing > 0 && now >= flush_end) {
        flushed += std::exchange(flushing, 0);
        pacer.OnFlushed(flushed * kMemtableWrites - 1, now);
      }
      const std::uint64_t sealed = writes / kMemtableWrites - flushed;
      sealed_max = std::max(sealed_max, sealed);
      if (flushing == 0 && sealed > 0) {
        flushing = sealed;
        flush_end = now + flush_time * static_cast<std::int64_t>(sealed);
      }
      const Duration delay = pacer.OnWrite(kWriteBytes, now);
      delayed += delay;
      now += delay + kWriteTime;
      ++writes_in_second[static_cast<std::size_t>(now / std::chrono::seconds(1))];
      if (++writes % kMemtableWrites == 0) pacer.OnSealed(writes - kMemtableWrites, now);
    }
    writes_in_second.pop_back();
  }

  WritePacer pacer;
  Duration now{};
  Duration flush_end{};
  Duration delayed{};
  std::uint64_t writes = 0;
  std::uint64_t flushing = 0;
  std::uint64_t flushed = 0;
  std::uint64_t sealed_max = 0;
  std::vector<double> writes_in_second;
};

TEST(WritePacer, DelaysNothingWhileFlushesKeepUp) {
  PacedDatabase database;
  database.Run(std::chrono::milliseconds(400), 20);
  EXPECT_EQ(database.delayed, Duration(0));
}

TEST(WritePacer, KeepsAFastWriterBelowTheLimitAndTheFlushesBusy) {
  for (const int flush_seconds : {1, 2, 4, 8}) {
    SCOPED_TRACE(flush_seconds);
    PacedDatabase database;
    database.Run(std::chrono::seconds(flush_seconds), 200);
    const double sustainable = static_cast<double>(PacedDatabase::kMemtableWrites) / flush_seconds;
    EXPECT_LT(database.sealed_max, kWriteBuffers);
    EXPECT_GT(static_cast<double>(database.writes), 0.95 * 200 * sustainable);
    EXPECT_GT(std::ranges::min(database.writes_in_second), 0.15 * sustainable);
  }
}

TEST(WritePacer, TinyFlushesDoNotMakeTheDiskLookSlow) {
  WritePacer pacer;
  for (const std::uint64_t sequence : {1, 2}) {
    pacer.OnWrite(100, Duration(0));
    pacer.OnSealed(sequence, Duration(0));
  }
  EXPECT_EQ(pacer.OnWrite(100'000, std::chrono::milliseconds(5)), Duration(0));
}

TEST(WritePacer, CountsTheFamiliesOfOneMemtableOnce) {
  WritePacer pacer;
  EXPECT_EQ(pacer.OnWrite(100, Duration(0)), Duration(0));
  for (const std::uint64_t sequence : {1, 2, 3}) pacer.OnSealed(sequence, Duration(0));
  EXPECT_FALSE(pacer.pacing());
}

}  // namespace
}  // namespace flotilla::kv
