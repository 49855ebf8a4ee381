#include "server/v1/codec/watch_responses.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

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
  const WatchUpdate update{.changes = {PutAt(5, value), PutAt(6, value), PutAt(6, value)},
                           .checkpoint = Timestamp(9)};
  WatchResponses out;
  out.AddEvents(1, 0, update, false);
  out.AddEvents(2, 0, update, false);
  const std::vector<std::string> messages = out.Take();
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

}  // namespace
}  // namespace flotilla
