#include "server/v1/codec/watch_responses.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "server/v1/session/watch_backlog.h"

namespace flotilla {
namespace {

std::shared_ptr<const kv::Change> PutAt(std::uint64_t timestamp, std::string value) {
  return std::make_shared<kv::Change>(kv::Change{.timestamp = Timestamp(timestamp),
                                                 .key = "k",
                                                 .value = std::move(value),
                                                 .previous_version = Timestamp(1),
                                                 .previous_value = "before"});
}

v1::WatchResponse Concatenated(const std::vector<std::string>& messages) {
  std::string all;
  for (const std::string& message : messages) all += message;
  v1::WatchResponse response;
  EXPECT_TRUE(response.ParseFromString(all));
  return response;
}

TEST(WatchResponses, WatchesShareOnlyWhatIsEqual) {
  const WatchUpdate first{.changes = {PutAt(5, "a")}, .checkpoint = Timestamp(6)};
  const WatchUpdate later{.changes = first.changes, .checkpoint = Timestamp(7)};
  const WatchUpdate other{.changes = {PutAt(5, "b")}, .checkpoint = Timestamp(7)};
  WatchResponses out;
  out.AddEvents(0, 0, first, false);
  out.AddEvents(UINT64_MAX, 0, first, false);
  out.AddEvents(2, 0, first, true);
  out.AddEvents(3, 9, first, true);
  out.AddEvents(4, 9, later, true);
  out.AddEvents(5, 9, other, true);
  std::vector<std::string> seen;
  const v1::WatchResponse response = Concatenated(out.Take());
  for (const v1::WatchUpdate& update : response.updates()) {
    const v1::WatchEvents& events = update.events();
    ASSERT_EQ(events.events_size(), 1);
    seen.push_back(std::to_string(update.watch_id()) + " " + std::to_string(events.part()) + " " +
                   std::to_string(events.checkpoint()) + " " + events.events(0).previous_value() +
                   ">" + events.events(0).value());
  }
  EXPECT_EQ(seen,
            (std::vector<std::string>{"0 0 6 >a", "18446744073709551615 0 6 >a", "2 0 6 before>a",
                                      "3 9 6 before>a", "4 9 7 before>a", "5 9 7 before>b"}));
}

TEST(WatchResponses, ALargeUpdateIsDividedBetweenTimestampsOrIntoFragments) {
  const std::string value(1'500'000, 'v');
  WatchUpdate update{.changes = {PutAt(5, value), PutAt(6, value), PutAt(6, value)},
                     .checkpoint = Timestamp(9)};
  WatchBacklog backlog;
  for (update.id = 1; update.id <= 2; ++update.id) backlog.Add({update}, /*credit=*/7);
  std::vector<std::string> messages;
  for (auto next = backlog.Take(); !next.updates.empty(); next = backlog.Take()) {
    WatchResponses out;
    for (const WatchUpdate& piece : next.updates) out.AddEvents(piece.id, 0, piece, false);
    for (const std::string& message : out.Take()) messages.push_back(message);
    backlog.NoteSent(next.weight);
    EXPECT_TRUE(backlog.Take().updates.empty());
    EXPECT_EQ(backlog.NoteWritten(1), messages.size() % 3 == 0 ? 7U : 0U);
  }
  EXPECT_EQ(messages.size(), 6U);
  const v1::WatchResponse response = Concatenated(messages);
  ASSERT_EQ(response.updates_size(), 6);
  const std::vector<std::uint64_t> checkpoints{5, 0, 9};
  for (int i = 0; i < 6; ++i) {
    const v1::WatchEvents& events = response.updates(i).events();
    EXPECT_EQ(response.updates(i).watch_id(), i < 3 ? 1U : 2U);
    EXPECT_EQ(events.checkpoint(), checkpoints[static_cast<std::size_t>(i % 3)]);
    EXPECT_EQ(events.fragment(), i % 3 == 1);
    EXPECT_EQ(events.events(0).value(), value);
  }
}

TEST(WatchResponses, OnlyATimestampAbove2MiBHasFragments) {
  for (const std::size_t count : {20U, 21U}) {
    WatchUpdate update{.checkpoint = Timestamp(9)};
    update.changes.assign(count, PutAt(5, std::string(100'000, 'v')));
    WatchBacklog backlog;
    backlog.Add({update}, 0);
    EXPECT_EQ(backlog.Take().updates.at(0).changes.size(), count == 20 ? 20U : 1U);
  }
}

TEST(WatchResponses, APieceOfASnapshotNamesTheNextKey) {
  WatchUpdate update{.kind = WatchUpdate::Kind::kSnapshot, .checkpoint = Timestamp(9)};
  update.changes.assign(2, PutAt(5, std::string(100'000, 'v')));
  WatchBacklog backlog;
  backlog.Add({update}, 0);
  const WatchUpdate first = backlog.Take().updates.at(0);
  EXPECT_EQ(first.snapshot_from, "k");
  EXPECT_EQ(first.checkpoint, Timestamp(9));
  EXPECT_EQ(backlog.Take().updates.at(0).snapshot_from, std::nullopt);
}

TEST(WatchBacklog, APieceThatEndsInAGapHasAMarkedCheckpoint) {
  const auto at = [](std::uint64_t ms) { return Timestamp(ms << kTimestampCounterBits); };
  WatchUpdate update{.checkpoint = at(9), .last_in_gap = at(2) + 1};
  for (const Timestamp one : {at(1), at(2), at(2) + 1, at(3), at(4)}) {
    update.changes.push_back(std::make_shared<kv::Change>(
        kv::Change{.timestamp = one, .key = "k", .value = std::string(100'000, 'v')}));
  }
  WatchBacklog backlog;
  backlog.Add({update}, 1);
  std::vector<Timestamp> checkpoints;
  for (int i = 0; i < 5; ++i) {
    for (const WatchUpdate& piece : backlog.Take().updates) checkpoints.push_back(piece.checkpoint);
  }
  EXPECT_EQ(checkpoints,
            (std::vector{GapCheckpointFor(at(1)), at(2), GapCheckpointFor(at(2)), at(3), at(9)}));
}

}  // namespace
}  // namespace flotilla
