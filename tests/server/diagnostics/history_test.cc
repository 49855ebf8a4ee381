#include "server/diagnostics/history.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>

#include "server/diagnostics/load_recorder.h"

namespace flotilla::diagnostics {
namespace {

// A node with 100 writes a second to shard 7, all in one latency bucket, whose timer runs late.
internal::InspectionResponse SteadyNode(int samples, Duration last_age, std::size_t bucket) {
  LoadRecorder recorder;
  LoadRecorder::Counters counters;
  for (int i = 0; i <= samples; ++i) {
    counters.at += std::chrono::milliseconds(2250);
    counters.requests.writes += 225;
    counters.requests.buckets.at(bucket) += 225;
    counters.shards[GroupId(7)].writes += 225;
    counters.shards[GroupId(8)].reads = 5;
    recorder.Record(counters);
  }
  internal::InspectionRequest request;
  request.set_history_seconds(UINT32_MAX);
  request.set_with_shards(true);
  internal::InspectionResponse response;
  recorder.Describe(request, counters.at + last_age, response);
  return response;
}

TEST(LoadHistory, NodesOutOfStepAddUpWithoutGapsOrSpikes) {
  const auto fast = SteadyNode(1000, std::chrono::milliseconds(100), 0);
  const auto slow = SteadyNode(40, std::chrono::milliseconds(2200), 9);
  EXPECT_EQ(fast.history_size(), 300);
  const auto merged = MergeHistories(std::array{&fast, &slow}, 1'000'001, std::chrono::seconds(60));
  ASSERT_EQ(merged.size(), 31);
  for (const v1::LoadSample& sample : merged) {
    EXPECT_EQ(sample.time_ms() % 2000, 0);
    EXPECT_FLOAT_EQ(sample.writes_per_second(), 200);
    EXPECT_FLOAT_EQ(sample.p50_seconds(), 0.0001F);
    EXPECT_FLOAT_EQ(sample.p99_seconds(), 0.099F);
    EXPECT_THAT(sample.group_ids(), testing::ElementsAre(7));
    EXPECT_THAT(sample.group_rates(), testing::ElementsAre(200));
  }
}

TEST(LoadHistory, TimesWithoutSamplesAreLeftOut) {
  const auto paused = SteadyNode(1, std::chrono::seconds(30), 0);
  EXPECT_EQ(MergeHistories(std::array{&paused}, 1'000'000, std::chrono::hours(1)).size(), 2);
}

TEST(LoadHistory, AReopenedReplicaCountsFromZero) {
  LoadRecorder recorder;
  recorder.Record({.shards = {{GroupId(7), {.reads = 1000}}}});
  recorder.Record({.at = MonoTime() + kSamplePeriod, .shards = {{GroupId(7), {.reads = 10}}}});
  EXPECT_EQ(recorder.busy_shards().at(0).sum(), 5);
}

}  // namespace
}  // namespace flotilla::diagnostics
