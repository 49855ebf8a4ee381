// Reads over several shards, whose parts the test answers.

#include "shard/routing/scatter.h"

#include <gtest/gtest.h>
#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <map>
#include <utility>

#include "kv/format/slots.h"
#include "kv/mvcc/page_overlay.h"
#include "kv/types/limits.h"
#include "shard/directory/slots.h"
#include "tests/shard/virtual_time.h"

namespace flotilla {
namespace {

constexpr kv::KeyspaceId kHashedSpace{7 | kv::kHashedBit};

class ScatterTest : public ::testing::Test {
 protected:
  struct Part {
    GatewayRequest request;
    std::shared_ptr<AnswerSink> sink;
  };

  ScatterTest() {
    std::vector<kv::RowChange> rows;
    const auto note = [&](const DirectoryRow& row) {
      rows.push_back({RowKey(row), EncodeRow(row)});
    };
    note(KeyspaceDescriptor{.id = kHashedSpace,
                            .name = "h",
                            .partitioning = Partitioning::kHash,
                            .apart = {},
                            .require = {}});
    std::uint64_t group = 10;
    const std::vector<KeyRange> ranges = *SplitIntoSlotRuns(kHashedSpace, 4);
    for (const KeyRange& range : ranges) {
      note(ShardDescriptor{.group = GroupId(group++),
                           .keyspace = kHashedSpace,
                           .start = range.start,
                           .end = range.end,
                           .epoch = Epoch(2),
                           .voters = {NodeId(1)},
                           .learners = {}});
    }
    DirectoryImage image;
    EXPECT_TRUE(image.Apply(rows, Timestamp(1)).ok());
    image_ = std::make_shared<const DirectoryImage>(std::move(image));
    for (int i = 0; i < 1'000; ++i) {
      const std::size_t bytes = 5'000 + static_cast<std::size_t>(i * 37 % 5'000);
      rows_[fmt::format("k{:04}", i)] = std::string(bytes, 'v');
    }
  }

  void Start(GatewayCall call) {
    Scatter::World world;
    world.image = [this] {
      if (while_looking_) std::exchange(while_looking_, nullptr)();
      return image_;
    };
    world.strand = &strand_;
    world.submit = [this](std::vector<GatewayRequest> requests,
                          const std::shared_ptr<AnswerSink>& sink) {
      for (GatewayRequest& request : requests) parts_.push_back({std::move(request), sink});
    };
    GatewayRequest request;
    request.call = std::move(call);
    Scatter::Start(world, request,
                   [this](GatewayAnswer answer) { answers_.push_back(std::move(answer)); });
  }

  static void Give(const Part& part, GatewayAnswer answer) {
    answer.id = part.request.id;
    std::vector<GatewayAnswer> answers;
    answers.push_back(std::move(answer));
    part.sink->OnAnswers(std::move(answers));
  }
  static void Fail(const Part& part, Reason reason) {
    GatewayAnswer answer;
    answer.status = Error(reason, "x");
    Give(part, std::move(answer));
  }
  // As the group that has it.
  void Serve(const Part& part) {
    GatewayAnswer answer;
    if (const auto* gets = std::get_if<BatchGetCall>(&part.request.call)) {
      std::vector<kv::GetResult> found;
      for (const std::string& key : gets->keys) found.push_back({.found = true, .value = key});
      answer.result = std::move(found);
    } else {
      answer.result = PageOf(std::get<ScanCall>(part.request.call).request);
    }
    Give(part, std::move(answer));
  }
  kv::ScanPage PageOf(const kv::ScanRequest& request) const {
    kv::ScanPage page;
    for (const auto& [key, value] : rows_) {
      const std::uint32_t slot = kv::SlotOf(key).value();
      const bool inside = key >= request.start && (request.end.empty() || key < request.end) &&
                          slot >= request.first_slot && slot < request.past_last_slot;
      if (inside) page.rows.push_back({.key = key, .value = value});
    }
    if (request.reverse) std::reverse(page.rows.begin(), page.rows.end());
    kv::LimitPage(request, page);
    return page;
  }

  static BatchGetCall Gets() {
    BatchGetCall call{.keyspace = kHashedSpace, .keys = {}};
    for (int i = 0; i < 40; ++i) call.keys.push_back(std::to_string(i));
    return call;
  }

  Loop loop_;
  LoopStrand strand_{&loop_};
  std::shared_ptr<const DirectoryImage> image_;
  Closure while_looking_;  // at the directory
  std::map<std::string, std::string> rows_;
  std::vector<Part> parts_;
  std::vector<GatewayAnswer> answers_;
};

TEST_F(ScatterTest, NothingIsDoneForAnAnswerThatIsGiven) {
  Start(Gets());
  ASSERT_EQ(parts_.size(), 4u);
  Fail(parts_[0], Reason::kWrongShard);
  Fail(parts_[1], Reason::kNoQuorum);
  ASSERT_EQ(answers_.size(), 1u);
  EXPECT_EQ(ReasonOf(answers_[0].status), Reason::kNoQuorum);
  // Whoever took this one would miss what it should have.
  Give(parts_[2], GatewayAnswer());
  Fail(parts_[3], Reason::kWrongShard);
  loop_.RunFor(std::chrono::seconds(1));
  EXPECT_EQ(parts_.size(), 4u) << "asked for once more";
  EXPECT_EQ(answers_.size(), 1u);
}

TEST_F(ScatterTest, APartThatIsAskedForAnewIsWaitedFor) {
  Start(Gets());
  ASSERT_EQ(parts_.size(), 4u);
  Fail(parts_[0], Reason::kWrongShard);
  while_looking_ = [this] {
    for (std::size_t i = 1; i < 4; ++i) Serve(parts_[i]);
  };
  loop_.RunFor(std::chrono::seconds(1));
  EXPECT_TRUE(answers_.empty());
  ASSERT_EQ(parts_.size(), 5u);
  Serve(parts_[4]);
  ASSERT_EQ(answers_.size(), 1u);
  const auto& found = std::get<std::vector<kv::GetResult>>(answers_[0].result);
  for (std::size_t i = 0; i < 40; ++i) EXPECT_EQ(found[i].value, std::to_string(i));
}

TEST_F(ScatterTest, APageHasNoMoreBytesThanThatOfOneShard) {
  for (const bool reverse : {false, true}) {
    std::vector<std::string> seen;
    kv::ScanRequest scan{.keyspace = kHashedSpace, .reverse = reverse, .limit = 1'000};
    for (bool more = true; more;) {
      parts_.clear();
      answers_.clear();
      Start(ScanCall{.request = scan});
      ASSERT_EQ(parts_.size(), 4u);
      for (const Part& part : parts_) Serve(part);
      ASSERT_EQ(answers_.size(), 1u);
      const auto& page = std::get<kv::ScanPage>(answers_[0].result);
      std::size_t bytes = 0;
      for (const kv::ScanRow& row : page.rows) {
        seen.push_back(row.key);
        bytes += row.key.size() + row.value.size();
      }
      more = page.more;
      EXPECT_LE(bytes, kv::kScanBytesMax);
      if (more) EXPECT_GT(bytes, kv::kScanBytesMax - 50'000);
      (reverse ? scan.end : scan.start) = page.resume_key;
    }
    std::vector<std::string> wanted;
    for (const auto& [key, value] : rows_) wanted.push_back(key);
    if (reverse) std::reverse(wanted.begin(), wanted.end());
    EXPECT_EQ(seen, wanted);
  }
}

}  // namespace
}  // namespace flotilla
