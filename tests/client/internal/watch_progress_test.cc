#include "client/internal/wire/watch_progress.h"

#include <gtest/gtest.h>

namespace flotilla::client {
namespace {

v1::WatchCreated CreatedAt(std::uint64_t checkpoint, int parts = 1) {
  v1::WatchCreated created;
  for (int i = 0; i < parts; ++i) created.add_parts()->set_checkpoint(checkpoint);
  return created;
}

// A checkpoint of 0 makes it a fragment.
v1::WatchEvents PutUpdate(const std::string& key, std::uint64_t checkpoint,
                          std::uint32_t part = 0) {
  v1::WatchEvents update;
  update.set_part(part);
  update.set_checkpoint(checkpoint);
  update.set_fragment(checkpoint == 0);
  v1::WatchEvent& event = *update.add_events();
  event.set_kind(v1::WATCH_EVENT_KIND_PUT);
  event.set_key(key);
  return update;
}

std::string DeliveredKeys(WatchProgress& progress, v1::WatchEvents update) {
  const std::optional<WatchBatch> batch = progress.Apply(update).value();
  if (!batch) return "(none)";
  std::string keys;
  for (const WatchEvent& event : batch->events) keys += event.key;
  return keys;
}

TEST(WatchProgress, JoinsTheFragmentsOfEachPart) {
  WatchProgress progress("", {});
  progress.Begin(CreatedAt(10, 2));
  EXPECT_EQ(DeliveredKeys(progress, PutUpdate("a", 0)), "(none)");
  EXPECT_EQ(DeliveredKeys(progress, PutUpdate("z", 30, 1)), "z");
  EXPECT_EQ(progress.Request().parts(0).checkpoint(), 10u);
  EXPECT_EQ(progress.Request().parts(1).checkpoint(), 30u);
  EXPECT_EQ(DeliveredKeys(progress, PutUpdate("b", 20)), "ab");
  EXPECT_EQ(progress.Request().parts(0).checkpoint(), 20u);
}

TEST(WatchProgress, ANewStreamDropsFragments) {
  WatchProgress progress("", {});
  progress.Begin(CreatedAt(10));
  EXPECT_EQ(DeliveredKeys(progress, PutUpdate("a", 0)), "(none)");
  progress.Begin(CreatedAt(10));
  EXPECT_EQ(DeliveredKeys(progress, PutUpdate("a", 20)), "a");
}

TEST(WatchProgress, ResumesWithinASnapshot) {
  WatchProgress progress("", {.snapshot = true});
  progress.Begin(CreatedAt(10));
  v1::WatchEvents page = PutUpdate("a", 10);
  page.set_snapshot(true);
  page.set_snapshot_from("b");
  EXPECT_EQ(DeliveredKeys(progress, page), "a");
  EXPECT_EQ(WatchProgress("", {.resume = progress.position()}).Request().parts(0).snapshot_from(),
            "b");

  v1::WatchEvents last;
  last.set_snapshot(true);
  EXPECT_TRUE(progress.Apply(last).value().value().snapshot_complete);
  EXPECT_FALSE(progress.Request().parts(0).has_snapshot_from());
  EXPECT_EQ(progress.Request().parts(0).checkpoint(), 10u);
}

TEST(WatchProgress, CheckpointsAdvanceThePositionButAreDeliveredOnlyOnRequest) {
  for (const bool wanted : {false, true}) {
    WatchProgress progress("", {.checkpoints = wanted});
    progress.Begin(CreatedAt(10));
    v1::WatchEvents checkpoint;
    checkpoint.set_checkpoint(20);
    EXPECT_EQ(DeliveredKeys(progress, checkpoint), wanted ? "" : "(none)");
    EXPECT_EQ(progress.position()[0].checkpoint, Timestamp(20));
  }
}

TEST(WatchProgress, RefusesAnUnknownPart) {
  WatchProgress progress("", {});
  progress.Begin(CreatedAt(10));
  v1::WatchEvents update = PutUpdate("a", 20, 1);
  EXPECT_EQ(ReasonOf(progress.Apply(update).status()), Reason::kInternal);
}

}  // namespace
}  // namespace flotilla::client
