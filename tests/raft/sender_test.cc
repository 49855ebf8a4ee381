// What a Sender hands to the transport at one time, and in which order.
#include "raft/sender.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "tests/raft/idle_group.h"
#include "tests/raft/idle_log.h"
#include "tests/raft/manual_strand.h"

namespace flotilla::raft {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

// Gives one entry at a time.
class PartlyCachedLog final : public IdleLog {
 public:
  std::optional<std::vector<Entry>> ReadCached(GroupId, IndexRange range, std::size_t) override {
    if (range.first < first_cached) return std::nullopt;
    return FirstOf(range);
  }
  StatusOr<std::vector<Entry>> Read(GroupId, IndexRange range, std::size_t) override {
    if (range.first == unreadable) return error;
    return FirstOf(range);
  }

  Index first_cached{10};
  std::size_t entry_bytes = 1;
  Index unreadable;
  Status error;

 private:
  std::vector<Entry> FirstOf(IndexRange range) const {
    return {{Term(1), range.first, EntryKind::kCommand, Bytes(std::string(entry_bytes, 'e'))}};
  }
};

class NotingTransport final : public IdleTransport {
 public:
  void Send(std::vector<PeerMessage> messages) override {
    std::string& sent = sends.emplace_back();
    for (const PeerMessage& one : messages) {
      const auto& append =
          std::get<AppendRequest>(std::get<GroupMessage>(one.payload).message.body);
      if (!sent.empty()) sent += ' ';
      sent += append.entries.empty() ? "empty" : std::to_string(append.previous_index.value() + 1);
    }
  }

  std::vector<std::string> sends;  // of each, the first entries of its appends
};

class SenderTest : public ::testing::Test {
 protected:
  void Append(std::uint64_t first, std::uint64_t end, NodeId to = NodeId(2)) {
    const AppendRange append{Index(first - 1), Term(1), Index(), {Index(first), Index(end)}};
    sender_.Add({{.to = to, .term = Term(1), .body = append}});
  }
  void ReadFromDisk() {
    for (Closure& closure : std::exchange(waiting_->closures, {})) closure();
  }
  void FlushAndRead() {
    sender_.Flush();
    ReadFromDisk();
  }

  PartlyCachedLog log_;
  NotingTransport transport_;
  const std::shared_ptr<ManualStrand::Queue> waiting_ = std::make_shared<ManualStrand::Queue>();
  ManualStrand catch_up_{waiting_};
  Status fatal_;
  Sender sender_{GroupId(1),
                 NodeId(1),
                 1,
                 &log_,
                 &transport_,
                 &catch_up_,
                 [](Closure closure) { closure(); },
                 [this](Status status) { fatal_ = std::move(status); },
                 [] { return nullptr; }};
};

TEST_F(SenderTest, AppendsFromTheDiskLeaveTogether) {
  Append(1, 3);
  Append(3, 4);
  Append(4, 5);
  FlushAndRead();
  EXPECT_THAT(transport_.sends, ElementsAre("1 2 3 4"));
}

TEST_F(SenderTest, NoAppendOvertakesThoseFromTheDisk) {
  Append(9, 10);
  Append(10, 11);
  sender_.Flush();
  Append(11, 12);
  Append(12, 12);
  sender_.Flush();
  EXPECT_THAT(transport_.sends, IsEmpty());
  ReadFromDisk();
  Append(12, 13);
  sender_.Flush();
  EXPECT_THAT(transport_.sends, ElementsAre("9 10", "11 empty", "12"));
}

TEST_F(SenderTest, OtherFollowersDoNotWaitForTheDisk) {
  Append(1, 2);
  Append(10, 12, NodeId(3));
  Append(12, 12, NodeId(3));
  sender_.Flush();
  EXPECT_THAT(transport_.sends, ElementsAre("10 11 empty"));
}

TEST_F(SenderTest, OnlySoMuchIsGathered) {
  log_.entry_bytes = Sender::kGatheredBytesMax / 2;
  Append(1, 6);
  FlushAndRead();
  EXPECT_THAT(transport_.sends, ElementsAre("1 2", "3 4", "5"));
}

TEST_F(SenderTest, WhatTheLogHasReleasedIsLeftOut) {
  log_.unreadable = Index(2);
  log_.error = Error(Reason::kNotReady, "released");
  Append(1, 4);
  Append(7, 8);
  FlushAndRead();
  EXPECT_THAT(transport_.sends, ElementsAre("1 7"));
  EXPECT_TRUE(fatal_.ok());
}

TEST_F(SenderTest, ADamagedEntryIsFatal) {
  log_.unreadable = Index(2);
  log_.error = Error(Reason::kDataDamaged, "at offset 512");
  Append(1, 4);
  FlushAndRead();
  EXPECT_EQ(fatal_, log_.error);
}

}  // namespace
}  // namespace flotilla::raft
