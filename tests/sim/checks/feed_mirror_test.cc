#include "tests/sim/checks/feed_mirror.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/timestamp.h"

namespace flotilla::sim {
namespace {

using ::testing::HasSubstr;

kv::Change PutAt(std::uint64_t timestamp, const std::string& key) {
  return {.timestamp = Timestamp(timestamp), .key = key};
}

// A watch that starts at timestamp 10, when only the key "a" exists.
class FeedMirrorTest : public ::testing::Test {
 protected:
  FeedMirrorTest() {
    mirror_.Receive({.kind = WatchUpdate::Kind::kCreated, .checkpoint = Timestamp(10)});
    mirror_.Adopt({{.key = "a", .version = Timestamp(5)}});
  }

  void Send(const std::vector<kv::Change>& changes, std::uint64_t checkpoint) {
    WatchUpdate update{.checkpoint = Timestamp(checkpoint)};
    for (const kv::Change& change : changes) {
      update.changes.push_back(std::make_shared<const kv::Change>(change));
    }
    mirror_.Receive(update);
    mirror_.Apply(mirror_.checkpoint());
  }

  FeedMirror mirror_{WatchSpec{.previous_values = true}};
};

TEST_F(FeedMirrorTest, AcceptsAFeedThatMatchesTheSnapshot) {
  Send({{.kind = kv::ChangeKind::kDeleted,
         .timestamp = Timestamp(11),
         .key = "a",
         .previous_version = Timestamp(5)},
        PutAt(11, "b")},
       12);
  mirror_.ExpectPut("b", Timestamp(11));
  mirror_.Compare({{.key = "b", .version = Timestamp(11)}}, "", "");
  EXPECT_EQ(mirror_.failure(), "");
}

TEST_F(FeedMirrorTest, FindsAnEventAtTheCheckpoint) {
  Send({}, 12);
  Send({PutAt(12, "b")}, 13);
  EXPECT_THAT(mirror_.failure(), HasSubstr("at or below the checkpoint"));
}

TEST_F(FeedMirrorTest, FindsARepeatedEvent) {
  Send({PutAt(11, "b"), PutAt(11, "b")}, 12);
  EXPECT_THAT(mirror_.failure(), HasSubstr("is repeated"));
}

TEST_F(FeedMirrorTest, FindsAWrongPreviousValue) {
  Send({PutAt(11, "a")}, 12);
  EXPECT_THAT(mirror_.failure(), HasSubstr("wrong previous value"));
}

TEST_F(FeedMirrorTest, FindsADeletionOfAMissingKey) {
  Send({{.kind = kv::ChangeKind::kDeleted, .timestamp = Timestamp(11), .key = "b"}}, 12);
  EXPECT_THAT(mirror_.failure(), HasSubstr("does not exist"));
}

TEST_F(FeedMirrorTest, FindsAnUnreportedExpiry) {
  const std::uint64_t later = TimestampAt(std::chrono::milliseconds(2)).value();
  Send({{.timestamp = Timestamp(11), .key = "b", .expires_at_ms = 1}, PutAt(later, "b")}, later);
  EXPECT_THAT(mirror_.failure(), HasSubstr("unreported expiry"));
}

TEST_F(FeedMirrorTest, FindsAnUnreportedPut) {
  Send({}, 12);
  mirror_.ExpectPut("b", Timestamp(11));
  EXPECT_THAT(mirror_.failure(), HasSubstr("was not reported"));
}

TEST_F(FeedMirrorTest, FindsARowThatOnlyTheMirrorHas) {
  mirror_.Compare({}, "b", "");
  EXPECT_EQ(mirror_.failure(), "");
  mirror_.Compare({}, "", "b");
  EXPECT_THAT(mirror_.failure(), HasSubstr("version 5 in the mirror and 0 in a snapshot"));
}

}  // namespace
}  // namespace flotilla::sim
