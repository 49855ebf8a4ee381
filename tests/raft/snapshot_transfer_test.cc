// Two nodes, one sends the other a snapshot: virtual time, simulated disks, a wire that loses what
// the test tells it to.
#include "raft/snapshot_transfer.h"

#include <gtest/gtest.h>
#include <spdlog/sinks/ostream_sink.h>

#include <algorithm>
#include <functional>
#include <map>
#include <sstream>
#include <string>
#include <vector>

#include "base/random.h"
#include "tests/raft/idle_group.h"
#include "tests/sim/world/sim_file_system.h"
#include "tests/sim/world/sim_process.h"

namespace flotilla::raft {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr GroupId kGroup{7};
constexpr std::size_t kPart = 1000;

// What a test sees of the wire, and decides about: false loses the message.
using Filter = std::function<bool(const Call&)>;

class Wire final : public IdleTransport {
 public:
  Wire(sim::SimProcess* process, const Filter* filter) : process_(process), filter_(filter) {}
  void Connect(sim::SimProcess* peer, PeerCalls* calls) {
    peer_ = peer;
    peer_calls_ = calls;
  }

  void Send(std::vector<PeerMessage> messages) override {
    for (PeerMessage& message : messages) {
      auto call = std::get<Call>(std::move(message.payload));
      if (*filter_ && !(*filter_)(call)) continue;
      process_->loop().At(process_->Now() + milliseconds(1), peer_->id(), sim::kFirstPeerEvent,
                          [this, from = message.from, call = std::move(call)]() mutable {
                            peer_calls_->OnCall(from, std::move(call));
                          });
    }
  }

 private:
  sim::SimProcess* const process_;
  const Filter* const filter_;
  sim::SimProcess* peer_ = nullptr;
  PeerCalls* peer_calls_ = nullptr;
};

struct Node {
  Node(sim::EventLoop* loop, std::uint32_t number, const SnapshotTransferOptions& options,
       const Filter* filter)
      : process(loop, number), wire(&process, filter) {
    const auto logger = std::make_shared<spdlog::logger>(
        "test", std::make_shared<spdlog::sinks::ostream_sink_st>(said));
    logger->set_level(spdlog::level::err);
    disk.CreateDir("/snapshot", {}, nullptr).PermitUncheckedError();
    calls.SetSelf(NodeId(number));
    transfer = std::make_unique<SnapshotTransfer>(
        options, &disk, &process, &calls, process.NewBlockingStrand("snapshots"),
        [](GroupId group) { return "/incoming" + std::to_string(group.value()); }, logger);
  }

  std::ostringstream said;  // of errors
  sim::SimProcess process;
  sim::SimFileSystem disk;
  Wire wire;
  std::unique_ptr<Strand> control = process.NewStrand("control");
  PeerCalls calls{&wire, &process, control.get()};
  std::unique_ptr<SnapshotTransfer> transfer;
};

class SnapshotTransferTest : public ::testing::Test {
 protected:
  void Start() {
    sender = std::make_unique<Node>(&loop, 1, options, &filter);
    receiver = std::make_unique<Node>(&loop, 2, options, &filter);
    sender->wire.Connect(&receiver->process, &receiver->calls);
    receiver->wire.Connect(&sender->process, &sender->calls);
  }
  void TearDown() override {
    for (const std::unique_ptr<Node>* node : {&sender, &receiver}) {
      if (*node) (*node)->process.Stop();
    }
  }

  SnapshotInfo MakeSnapshot(const std::vector<std::size_t>& sizes) {
    SnapshotInfo snapshot;
    snapshot.mark.index = Index(40);
    snapshot.mark.term = Term(3);
    snapshot.directory = "/snapshot";
    for (const std::size_t bytes : sizes) {
      std::string text(bytes, '\0');
      for (char& c : text) c = static_cast<char>(random.Next());
      const std::string name = "file" + std::to_string(snapshot.files.size());
      std::unique_ptr<rocksdb::FSWritableFile> file;
      EXPECT_TRUE(sender->disk.NewWritableFile("/snapshot/" + name, {}, &file, nullptr).ok());
      EXPECT_TRUE(file->Append(text, {}, nullptr).ok());
      EXPECT_TRUE(file->Close({}, nullptr).ok());
      snapshot.files.push_back({.name = name, .bytes = bytes});
      contents[name] = std::move(text);
    }
    return snapshot;
  }

  void Send(const SnapshotInfo& snapshot, GroupId group = kGroup) {
    sender->transfer->Send(
        group, NodeId(2), snapshot, [this] { return wanted; },
        [this](Status status) {
          results.push_back(std::move(status));
          ended = sender->process.Now();
        });
  }

  // With the last of so many transfers.
  void ExpectArrived(const SnapshotInfo& snapshot, std::size_t transfers = 1) {
    ASSERT_EQ(results.size(), transfers);
    ASSERT_TRUE(results.back().ok()) << MessageOf(results.back());
    const auto directory = receiver->transfer->Received(kGroup, snapshot.mark);
    ASSERT_TRUE(directory.has_value());
    for (const auto& [name, text] : contents) {
      std::unique_ptr<rocksdb::FSRandomAccessFile> file;
      ASSERT_TRUE(
          receiver->disk.NewRandomAccessFile(*directory + "/" + name, {}, &file, nullptr).ok());
      std::string scratch(text.size() + 1, '\0');
      rocksdb::Slice read;
      ASSERT_TRUE(file->Read(0, scratch.size(), {}, &read, scratch.data(), nullptr).ok());
      EXPECT_TRUE(read == rocksdb::Slice(text)) << name;
    }
  }

  static char LastByte(Node& node, const std::string& path) {
    std::unique_ptr<rocksdb::FSRandomAccessFile> file;
    EXPECT_TRUE(node.disk.NewRandomAccessFile(path, {}, &file, nullptr).ok());
    char byte = 0;
    rocksdb::Slice read;
    EXPECT_TRUE(file->Read(kPart - 1, 1, {}, &read, &byte, nullptr).ok());
    return read.size() == 1 ? read[0] : '\0';
  }

  static bool IsPart(const Call& call) {
    return !call.answer && call.method == static_cast<std::uint32_t>(PeerMethod::kSnapshotPart);
  }
  static bool IsOpen(const Call& call) {
    return !call.answer && call.method == static_cast<std::uint32_t>(PeerMethod::kSnapshotOpen);
  }
  static bool IsPartAnswer(const Call& call) {
    return call.answer && call.method == static_cast<std::uint32_t>(PeerMethod::kSnapshotPart);
  }

  sim::EventLoop loop;
  Random random{1};
  SnapshotTransferOptions options{.part_bytes = kPart};
  Filter filter;
  std::unique_ptr<Node> sender;
  std::unique_ptr<Node> receiver;
  std::map<std::string, std::string> contents;
  bool wanted = true;
  std::vector<Status> results;
  std::optional<MonoTime> ended;
};

TEST_F(SnapshotTransferTest, EveryFileArrivesWholeAndNothingIsAnnouncedBefore) {
  int parts = 0;
  SnapshotInfo snapshot;
  filter = [&](const Call& call) {
    EXPECT_FALSE(receiver->transfer->Received(kGroup, snapshot.mark).has_value() &&
                 results.empty() && IsPart(call));
    parts += IsPart(call);
    return true;
  };
  Start();
  snapshot = MakeSnapshot({0, 1, 2 * kPart, 2 * kPart + 1, 0});
  Send(snapshot);
  loop.RunFor(seconds(5));
  EXPECT_EQ(parts, 1 + 2 + 3 + 1) << "the last says that all were sent";
  ExpectArrived(snapshot);
  SnapshotMark other = snapshot.mark;
  other.index = Index(41);
  EXPECT_FALSE(receiver->transfer->Received(kGroup, other).has_value());
}

// Whose reads are of whole pages, wherever a part begins and ends.
TEST_F(SnapshotTransferTest, EveryFileArrivesWholeFromDirectReads) {
  options.direct_io = true;
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({0, 1, 2 * kPart, 4096, 5 * kPart + 1, 12'289, 0});
  Send(snapshot);
  loop.RunFor(seconds(5));
  ExpectArrived(snapshot);
}

TEST_F(SnapshotTransferTest, GoesOnWhereItBroke) {
  int parts = 0;
  int opens = 0;
  filter = [&](const Call& call) {
    opens += IsOpen(call);
    return !IsPart(call) || ++parts != 3;
  };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({5 * kPart});
  Send(snapshot);
  loop.RunFor(seconds(60));
  EXPECT_EQ(opens, 2);
  EXPECT_EQ(parts, 6 + 1) << "the lost one alone is sent again";
  ExpectArrived(snapshot);
}

// A second sync that succeeds says nothing of what the first one lost.
TEST_F(SnapshotTransferTest, AFileWhoseSyncFailedIsSentAgain) {
  Start();
  receiver->disk.AddFault({.operation = sim::DiskOperation::kSync, .path_contains = "file0"});
  const SnapshotInfo snapshot = MakeSnapshot({2 * kPart, kPart});
  Send(snapshot);
  loop.RunFor(seconds(60));
  ExpectArrived(snapshot);
  std::unique_ptr<rocksdb::FSDirectory> root;
  ASSERT_TRUE(receiver->disk.NewDirectory("/", {}, &root, nullptr).ok());
  ASSERT_TRUE(root->Fsync({}, nullptr).ok());
  receiver->disk.PowerCut(random);
  receiver->disk.PowerOn();
  ExpectArrived(snapshot);
}

// It would fill the disk under all groups of the node, time and again.
TEST_F(SnapshotTransferTest, OneThatWouldTakeTheLastRoomIsNotBegun) {
  constexpr std::size_t kMiB = 1 << 20;
  options.part_bytes = kMiB;
  options.disk_reserve_bytes = 2 * kMiB;
  int parts = 0;
  filter = [&](const Call& call) {
    parts += IsPart(call);
    return true;
  };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({16 * kMiB, kMiB});
  receiver->disk.SetCapacity(19 * kMiB - 1);
  Send(snapshot);
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_NE(MessageOf(results[0]).find("not enough space for a snapshot"), std::string_view::npos);
  EXPECT_EQ(parts, 0);
  receiver->disk.SetCapacity(19 * kMiB);
  Send(snapshot);
  loop.RunFor(seconds(60));
  ExpectArrived(snapshot, /*transfers=*/2);
}

// What it tells a node may be what that can do without.
TEST_F(SnapshotTransferTest, ASmallOneMayTakeOfTheReserve) {
  options.disk_reserve_bytes = 100 * kPart;
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({10 * kPart});
  receiver->disk.SetCapacity(50 * kPart);
  Send(snapshot);
  loop.RunFor(seconds(60));
  ExpectArrived(snapshot);
}

TEST_F(SnapshotTransferTest, TwoThatFitAloneAndNotTogetherDoNotFillTheDisk) {
  options.bytes_per_second_max = kPart;
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({4 * kPart, 2 * kPart});
  receiver->disk.SetCapacity(10 * kPart);
  Send(snapshot);
  Send(snapshot, GroupId(8));
  loop.RunFor(seconds(60));
  ExpectArrived(snapshot, /*transfers=*/2);
  EXPECT_NE(MessageOf(results[0]).find("not enough space for a snapshot"), std::string_view::npos)
      << MessageOf(results[0]);
}

TEST_F(SnapshotTransferTest, OneThatFailsLeavesNoFiles) {
  Start();
  receiver->disk.AddFault({.operation = sim::DiskOperation::kSync,
                           .path_contains = "file0",
                           .times = 5,
                           .error = rocksdb::IOStatus::NoSpace("others were faster")});
  Send(MakeSnapshot({kPart}));
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_FALSE(results[0].ok());
  EXPECT_EQ(receiver->disk.used_bytes(), 0u);
}

TEST_F(SnapshotTransferTest, NorDoesOneThatIsOfNoUse) {
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({4 * kPart});
  Send(snapshot);
  loop.RunFor(seconds(1));
  ASSERT_TRUE(receiver->transfer->Claim(kGroup, snapshot.mark));
  receiver->transfer->Release(kGroup);
  loop.RunFor(seconds(1));
  EXPECT_FALSE(receiver->transfer->Received(kGroup, snapshot.mark).has_value());
  EXPECT_EQ(receiver->disk.used_bytes(), 0u);
}

// Once it is announced its receiver has to install it, and there is no way back.
TEST_F(SnapshotTransferTest, ADamagedOneIsRefusedOnArrivalAndSentNoMore) {
  int parts = 0;
  filter = [&](const Call& call) {
    parts += IsPart(call);
    return true;
  };
  options.find_damage = [this](const std::string& directory) {
    const std::string path = directory + "/file1";
    Node& node = directory == "/snapshot" ? *sender : *receiver;
    return LastByte(node, path) == contents["file1"].back() ? "" : path + " at its end";
  };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({kPart, kPart});
  sender->disk.FlipBits("/snapshot/file1", kPart - 1);
  Send(snapshot);
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_EQ(ReasonOf(results[0]), Reason::kDataDamaged);
  EXPECT_TRUE(MessageOf(results[0]).starts_with("file1 at its end: node 1 has")) << results[0];
  EXPECT_EQ(parts, 3);
  EXPECT_FALSE(receiver->transfer->Received(kGroup, snapshot.mark).has_value());
  EXPECT_EQ(receiver->disk.used_bytes(), 0u);
  Send(snapshot);
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 2u);
  EXPECT_EQ(ReasonOf(results[1]), Reason::kDataDamaged);
  EXPECT_EQ(parts, 3);
  EXPECT_EQ(std::ranges::count(sender->said.str(), '\n'), 1) << sender->said.str();
  sender->disk.FlipBits("/snapshot/file1", kPart - 1);
  Send(snapshot);
  loop.RunFor(seconds(60));
  ExpectArrived(snapshot, /*transfers=*/3);
}

// Whoever leads now may serve the follower from its log.
TEST_F(SnapshotTransferTest, NorDoesOneThatWasGivenUpOnTheWay) {
  int parts = 0;
  filter = [&](const Call& call) {
    if (IsPart(call) && ++parts == 3) wanted = false;
    return true;
  };
  Start();
  Send(MakeSnapshot({10 * kPart}));
  loop.RunFor(seconds(60));
  EXPECT_EQ(receiver->disk.used_bytes(), 3 * kPart);
  loop.RunFor(std::chrono::hours(1));
  EXPECT_EQ(receiver->disk.used_bytes(), 0u);
}

// RocksDB's files of one index differ in their bytes from checkpoint to checkpoint, though not in
// their names and sizes.
TEST_F(SnapshotTransferTest, TwoCheckpointsOfOneIndexNeverMix) {
  int parts = 0;
  bool broken = true;
  filter = [&](const Call& call) { return !IsPart(call) || !broken || ++parts <= 3; };
  Start();
  Send(MakeSnapshot({5 * kPart}));
  loop.RunFor(seconds(300));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_FALSE(results[0].ok());
  broken = false;
  contents.clear();
  const SnapshotInfo again = MakeSnapshot({5 * kPart});
  Send(again);
  loop.RunFor(seconds(60));
  ExpectArrived(again, /*transfers=*/2);
}

TEST_F(SnapshotTransferTest, APartWhoseAnswerWasLostIsNotSentAgain) {
  int answers = 0;
  int parts = 0;
  filter = [&](const Call& call) {
    parts += IsPart(call);
    return !IsPartAnswer(call) || ++answers != 2;
  };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({3 * kPart});
  Send(snapshot);
  loop.RunFor(seconds(60));
  EXPECT_EQ(parts, 4);
  ExpectArrived(snapshot);
}

TEST_F(SnapshotTransferTest, GivesUpAfterFailuresInARowWithGrowingPauses) {
  filter = [](const Call&) { return false; };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({kPart});
  const MonoTime start = loop.now();
  Send(snapshot);
  loop.RunFor(seconds(100));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_EQ(ReasonOf(results[0]), Reason::kDeadlineExceeded);
  const Duration expected = 5 * options.part_timeout + milliseconds(200 + 400 + 600 + 800);
  EXPECT_GE(*ended - start, expected);
  EXPECT_LT(*ended - start, expected + milliseconds(10));
}

TEST_F(SnapshotTransferTest, EndsWhenItIsNotWantedAnyMore) {
  int parts = 0;
  filter = [&](const Call& call) {
    if (IsPart(call) && ++parts == 3) wanted = false;
    return true;
  };
  Start();
  Send(MakeSnapshot({10 * kPart}));
  loop.RunFor(seconds(1));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_EQ(ReasonOf(results[0]), Reason::kNotLeader);
  EXPECT_EQ(parts, 3);
}

TEST_F(SnapshotTransferTest, APartThatArrivesStartsTheCountOfFailuresAnew) {
  int parts = 0;
  filter = [&](const Call& call) { return !IsPart(call) || ++parts % 2 == 0; };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({20 * kPart});
  Send(snapshot);
  loop.RunFor(seconds(1000));
  ExpectArrived(snapshot);
}

TEST_F(SnapshotTransferTest, AFileThatCannotBeReadEndsTheTransferAtOnce) {
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({kPart, kPart});
  ASSERT_TRUE(sender->disk.DeleteFile("/snapshot/file1", {}, nullptr).ok());
  const MonoTime start = loop.now();
  Send(snapshot);
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_EQ(ReasonOf(results[0]), Reason::kInternal) << MessageOf(results[0]);
  EXPECT_NE(MessageOf(results[0]).find("/snapshot/file1"), std::string_view::npos);
  EXPECT_LT(*ended - start, milliseconds(100));
}

TEST_F(SnapshotTransferTest, TransfersShareOneRate) {
  options.bytes_per_second_max = 10 * kPart;
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({10 * kPart});
  const MonoTime start = loop.now();
  Send(snapshot);
  Send(snapshot, GroupId(8));
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 2u);
  EXPECT_GE(*ended - start, milliseconds(1900));
  EXPECT_LT(*ended - start, milliseconds(2300));
}

// As when the leadership changes time and again: what the last one sends is not to wait for all
// that was begun before.
TEST_F(SnapshotTransferTest, WhoIsNotWantedTakesNothingOfTheRate) {
  options.bytes_per_second_max = kPart;
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({2 * kPart});
  for (std::uint64_t group = 10; group < 20; ++group) Send(snapshot, GroupId(group));
  loop.RunFor(milliseconds(100));
  wanted = false;
  loop.RunFor(seconds(2));
  EXPECT_EQ(results.size(), 10u);
  wanted = true;
  const MonoTime start = loop.now();
  Send(snapshot);
  loop.RunFor(seconds(60));
  ASSERT_EQ(results.size(), 11u);
  EXPECT_TRUE(results.back().ok()) << MessageOf(results.back());
  EXPECT_LT(*ended - start, seconds(3));
}

TEST_F(SnapshotTransferTest, StopGivesUpWhatIsUnderWayAndWhatComesLater) {
  options.bytes_per_second_max = kPart;
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({100 * kPart});
  Send(snapshot);
  loop.RunFor(seconds(5));
  EXPECT_TRUE(results.empty());
  bool stopped = false;
  sender->transfer->Stop([&] { stopped = true; });
  loop.RunFor(milliseconds(1));
  ASSERT_EQ(results.size(), 1u);
  EXPECT_EQ(ReasonOf(results[0]), Reason::kNodeStopping);
  EXPECT_TRUE(stopped);
  Send(snapshot);
  loop.RunFor(milliseconds(1));
  ASSERT_EQ(results.size(), 2u);
  EXPECT_EQ(ReasonOf(results[1]), Reason::kNodeStopping);
}

TEST_F(SnapshotTransferTest, StopWaitsForTheCallThatIsUnderWay) {
  filter = [](const Call& call) { return !IsPart(call); };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({kPart});
  Send(snapshot);
  loop.RunFor(seconds(1));
  bool stopped = false;
  sender->transfer->Stop([&] { stopped = true; });
  loop.RunFor(seconds(1));
  EXPECT_FALSE(stopped) << "the part may still be on its way";
  sender->calls.Stop();
  loop.RunFor(milliseconds(1));
  EXPECT_TRUE(stopped);
  ASSERT_EQ(results.size(), 1u);
  EXPECT_EQ(ReasonOf(results[0]), Reason::kNodeStopping);
}

TEST_F(SnapshotTransferTest, AProcessMayDieUnderATransfer) {
  filter = [](const Call& call) { return !IsPart(call); };
  Start();
  const SnapshotInfo snapshot = MakeSnapshot({kPart});
  Send(snapshot);
  loop.RunFor(seconds(1));
  sender->process.Stop();
  sender->transfer = nullptr;  // with the call under way
  sender->calls.Stop();
  EXPECT_TRUE(results.empty());
}

}  // namespace
}  // namespace flotilla::raft
