#include "shard/directory/roster.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "shard/directory/calls.h"
#include "shard/directory/job_edits.h"

namespace flotilla {
namespace {

class RosterEdits : public testing::Test {
 protected:
  RosterEdits() {
    Make(FoundDirectory({RecordOf(1), RecordOf(2), RecordOf(3)}, NodeId(4),
                        std::chrono::minutes(10)));
    Make(DirectoryEdit{.put = {ActiveVersion{kRosterVersion}}, .erase = {}});
  }

  static NodeRecord RecordOf(std::uint64_t id) {
    return {.node = NodeId(id),
            .uuid = NodeUuid(id * 100),
            .address = "n" + std::to_string(id) + ":7000",
            .labels = {},
            .weight = 100};
  }
  static RosterChange Announce(std::uint64_t alias, std::string address, bool learner = false) {
    return [=](internal::Roster& roster) {
      internal::RosterEntry& entry = *roster.add_entries();
      entry.set_alias(alias);
      entry.set_address(address);
      entry.set_learner(learner);
      return absl::OkStatus();
    };
  }
  static Status KeepAsItIs(internal::Roster&) { return absl::OkStatus(); }

  // The rows pass through their stored format.
  void Make(const StatusOr<DirectoryEdit>& edit) {
    ASSERT_TRUE(edit.ok()) << edit.status();
    StatusOr<DirectoryImage> after = WithEdit(image_, *edit);
    ASSERT_TRUE(after.ok()) << after.status();
    image_ = *std::move(after);
  }
  void Edit(const RosterChange& change) { Make(EditRoster(image_, change)); }
  Reason RefusalOf(const RosterChange& change) {
    return ReasonOf(EditRoster(image_, change).status());
  }

  DirectoryImage image_;
};

TEST_F(RosterEdits, NeedTheirClusterVersion) {
  Make(DirectoryEdit{.put = {ActiveVersion{kSnapshotIndexVersion}}, .erase = {}});
  EXPECT_EQ(RefusalOf(Announce(7, "n4:7000")), Reason::kVersionMismatch);
}

TEST_F(RosterEdits, WriteNothingWithoutAChange) {
  EXPECT_TRUE(EditRoster(image_, KeepAsItIs)->empty());
  EXPECT_EQ(RefusalOf([](internal::Roster& roster) {
              roster.add_alarms();
              return Error(Reason::kNodeNotFound, "refused");
            }),
            Reason::kNodeNotFound);
  Make(RecordNode(image_, RecordOf(4)));
  EXPECT_EQ(image_.roster(), nullptr);
  EXPECT_EQ(RosterOf(image_).entries_size(), 0);
}

TEST_F(RosterEdits, ANewNodeClaimsOnlyTheAnnouncementOfItsAddress) {
  Edit(Announce(7, "n4:7000"));
  Edit(Announce(8, "n5:7000", /*learner=*/true));
  EXPECT_EQ(FindRosterEntry(image_, NodeId()), nullptr);
  Make(RecordNode(image_, RecordOf(4)));
  ASSERT_NE(FindRosterEntry(image_, NodeId(4)), nullptr);
  EXPECT_EQ(FindRosterEntry(image_, NodeId(4))->alias(), 7U);
  EXPECT_EQ(image_.Find(NodeId(4))->role, NodeRole::kActive);
  EXPECT_EQ(FindAnnouncement(image_, "n4:7000"), nullptr);
  EXPECT_NE(FindAnnouncement(image_, "n5:7000"), nullptr);
}

TEST_F(RosterEdits, ALearnerTakesNoReplicasUntilItIsActivated) {
  Edit(Announce(7, "n4:7000", /*learner=*/true));
  NodeRecord learner = RecordOf(4);
  Make(RecordNode(image_, learner));
  EXPECT_EQ(image_.Find(NodeId(4))->role, NodeRole::kDraining);
  learner.weight = 50;
  Make(RecordNode(image_, learner));
  EXPECT_EQ(image_.Find(NodeId(4))->role, NodeRole::kDraining);
  Make(SetNodeRole(image_, NodeId(4), NodeRole::kActive));
  Make(RecordNode(image_, RecordOf(4)));
  EXPECT_EQ(image_.Find(NodeId(4))->role, NodeRole::kActive);
}

TEST_F(RosterEdits, AKnownNodeThatMovesClaimsNothing) {
  Edit(Announce(7, "n4:7000", /*learner=*/true));
  NodeRecord moved = RecordOf(1);
  moved.address = "n4:7000";
  Make(RecordNode(image_, moved));
  EXPECT_EQ(FindRosterEntry(image_, NodeId(1)), nullptr);
  EXPECT_EQ(image_.Find(NodeId(1))->role, NodeRole::kActive);
}

TEST_F(RosterEdits, DropAnEntryOnlyOnceItsNodeHasLeft) {
  Edit(Announce(7, "n4:7000"));
  Edit(Announce(8, "n5:7000"));
  Make(RecordNode(image_, RecordOf(4)));
  Make(BeginRole(image_, {.node = NodeId(4), .role = NodeRole::kDecommissioned}, "test",
                 Timestamp(1)));
  EXPECT_TRUE(EditRoster(image_, KeepAsItIs)->empty());
  JobRecord drain = *DrainOf(image_, NodeId(4));
  drain.state = JobState::kDone;
  Make(DirectoryEdit{.put = {drain}, .erase = {}});
  Edit(KeepAsItIs);
  EXPECT_EQ(FindRosterEntry(image_, NodeId(4)), nullptr);
  EXPECT_NE(FindAnnouncement(image_, "n5:7000"), nullptr);
}

TEST_F(RosterEdits, StopGrowingAtTheLimit) {
  Edit(Announce(7, std::string(600 << 10, 'a')));
  EXPECT_EQ(RefusalOf(Announce(8, std::string(600 << 10, 'b'))), Reason::kBadRequest);
  Edit(Announce(8, "n4:7000"));
}

TEST(RosterRow, RoundTripsAndRefusesDamage) {
  const auto roster = std::make_shared<internal::Roster>();
  internal::RosterEntry& entry = *roster->add_entries();
  entry.set_node_id(4);
  entry.set_alias(UINT64_MAX);
  entry.set_address("n4:7000");
  entry.set_learner(true);
  entry.add_peer_urls("https://n4:7000");
  entry.set_name("\xff");
  entry.add_client_urls("https://n4:2379");
  entry.set_disk_full(true);
  roster->add_alarms()->set_kind(2);
  const DirectoryRow row = RosterRecord{roster};
  const DirectoryRow empty = RosterRecord{std::make_shared<internal::Roster>()};
  EXPECT_NE(row, empty);
  EXPECT_EQ(RowKey(row), "roster");
  for (const DirectoryRow& one : {row, empty}) {
    EXPECT_EQ(DecodeRow("roster", EncodeRow(one)).value(), one);
  }
  const std::string bytes = EncodeRow(row);
  EXPECT_EQ(ReasonOf(DecodeRow("access", bytes).status()), Reason::kDataDamaged);
  for (std::size_t size = 0; size < bytes.size(); ++size) {
    EXPECT_EQ(ReasonOf(DecodeRow("roster", bytes.substr(0, size)).status()), Reason::kDataDamaged)
        << size;
  }
}

}  // namespace
}  // namespace flotilla
