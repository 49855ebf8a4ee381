#include "shard/request/request_kinds.h"

#include <gtest/gtest.h>

#include <utility>

#include "shard/directory/locate.h"
#include "shard/request/long_reads.h"

namespace flotilla {
namespace {

GatewayRequest RequestWith(GatewayCall call) {
  GatewayRequest request;
  request.call = std::move(call);
  return request;
}

std::size_t WeightOfResult(GatewayResult result) {
  GatewayAnswer answer;
  answer.result = std::move(result);
  return WeightOf(answer) - WeightOf(GatewayAnswer());
}

static_assert(DescribesRequest<GetCall> && DescribesStoreRead<GetCall>);
static_assert(DescribesRequest<UnlockCall> && !DescribesStoreRead<UnlockCall>);
static_assert(!DescribesRequest<int>);

TEST(RequestKinds, ReadsReportTheirView) {
  constexpr auto kEventual = kv::Consistency::kEventual;
  constexpr Timestamp kAt{5};
  for (const GatewayCall& call : std::vector<GatewayCall>{
           GetCall{.consistency = kEventual, .key = "k", .as_of = kAt},
           BatchGetCall{.consistency = kEventual, .keys = {}, .as_of = kAt},
           ScanCall{.consistency = kEventual, .request = {.as_of = kAt}},
           AggregateCall{.consistency = kEventual, .request = {.as_of = kAt}}}) {
    const GatewayRequest request = RequestWith(call);
    EXPECT_TRUE(Eventual(request)) << call.index();
    EXPECT_EQ(AsOf(request), kAt) << call.index();
    EXPECT_EQ(LockOf(request), nullptr) << call.index();
  }
  const GatewayRequest locking = RequestWith(BatchGetCall{.keys = {}, .lock = LockRequest()});
  EXPECT_EQ(LockOf(locking), &*std::get<BatchGetCall>(locking.call).lock);
  EXPECT_EQ(ConsistencyOf(RequestWith(WriteCall{})), kv::Consistency::kLinearizable);
}

TEST(RequestKinds, OnlyAPacedScanWithoutALockIsThrottled) {
  EXPECT_FALSE(ReadsMuch(RequestWith(ScanCall{.request = {.limit = 1'000}})));
  EXPECT_TRUE(ReadsMuch(RequestWith(ScanCall{.request = {.limit = 1'001}})));
  EXPECT_EQ(ReadLengthOf(RequestWith(AggregateCall{})), ReadLength::kLong);
  GatewayRequest paced = RequestWith(ScanCall{.request = {.limit = 1, .paced = true}});
  paced.deadline = MonoTime(std::chrono::seconds(20));
  EXPECT_EQ(PatienceOf(paced, MonoTime()), std::chrono::seconds(1));
  std::get<ScanCall>(paced.call).lock.emplace();
  EXPECT_EQ(PatienceOf(paced, MonoTime()), Duration(0));
  EXPECT_FALSE(ReadsMuch(paced));
}

TEST(RequestKinds, AWriteIsIdempotentOnlyWithASessionOrInATransaction) {
  const auto write = [](std::string command) {
    return RequestWith(WriteCall{.command = Bytes(std::move(command))});
  };
  kv::CommandView put{.ops = {{.key = "k"}}};
  EXPECT_FALSE(IsIdempotent(write(kv::EncodeCommand(put))));
  put.session = {.client = ClientId(1), .sequence = 1};
  EXPECT_TRUE(IsIdempotent(write(kv::EncodeCommand(put))));
  EXPECT_TRUE(IsIdempotent(write(kv::EncodeTxnCommand({.key = "k", .step = kv::TxnFence()}))));
  EXPECT_FALSE(IsIdempotent(write("no command")));
}

TEST(RequestKinds, ResultsWeighTheirKeysAndValues) {
  const kv::GetResult value{.value = std::string(100, 'v')};
  EXPECT_EQ(WeightOfResult(value), 100u);
  EXPECT_EQ(WeightOfResult(std::vector{value, value}), 2 * (100 + kResultRowWeight));
  EXPECT_EQ(WeightOfResult(kv::ScanPage{.rows = {{.key = "k", .value = value.value}}}),
            101 + kResultRowWeight);
}

// Forwarding relies on the weight to keep a message of responses within the transport's limit.
TEST(RequestKinds, AHistoryPageWeighsItsValues) {
  const kv::HistoryVersion version{.value = std::string(100, 'v')};
  EXPECT_EQ(WeightOfResult(kv::HistoryPage{.versions = {version, version}}),
            2 * (100 + kResultRowWeight));
}

TEST(RequestKinds, EachKindIsLocatedByItsTarget) {
  constexpr kv::KeyspaceId kRanged{7};
  constexpr GroupId kLeft{10};
  constexpr GroupId kRight{11};
  const std::string split = kv::EncodeKey(kRanged, "m");
  std::vector<kv::RowChange> rows;
  const auto add_shard = [&](GroupId group, const std::string& start, const std::string& end) {
    const DirectoryRow row = ShardDescriptor{.group = group,
                                             .keyspace = kRanged,
                                             .start = start,
                                             .end = end,
                                             .epoch = Epoch(2),
                                             .voters = {NodeId(1)},
                                             .learners = {}};
    rows.push_back({RowKey(row), EncodeRow(row)});
  };
  add_shard(kLeft, kv::KeyspaceStart(kRanged), split);
  add_shard(kRight, split, kv::KeyspaceEnd(kRanged));
  DirectoryImage image;
  ASSERT_TRUE(image.Apply(rows, Timestamp(1)).ok());
  const auto locate = [&](GatewayCall call) { return Locate(image, RequestWith(std::move(call))); };
  const auto write = [&](std::vector<kv::WriteOp> ops) {
    return WriteCall{Bytes(kv::EncodeCommand({.keyspace = kRanged, .ops = std::move(ops)}))};
  };

  for (const GatewayCall& call : std::vector<GatewayCall>{
           write({{.key = "x"}}), GetCall{.keyspace = kRanged, .key = "x"},
           BatchGetCall{.keyspace = kRanged, .keys = {"x", "y"}},
           ScanCall{.request = {.keyspace = kRanged, .start = "a", .reverse = true}},
           AggregateCall{.request = {.keyspace = kRanged, .resume = split}},
           HistoryCall{.request = {.keyspace = kRanged, .key = "x"}},
           TxnRecordCall{.anchor = split, .txn = {}}, UnlockCall{.key = split, .txn = {}}}) {
    EXPECT_EQ(locate(call).group, kRight) << call.index();
  }
  EXPECT_EQ(locate(ScanCall{.request = {.keyspace = kRanged, .start = "a"}}).group, kLeft);
  EXPECT_TRUE(locate(write({{.key = "a"}, {.key = "x"}})).scattered);
  EXPECT_TRUE(locate(BatchGetCall{.keyspace = kRanged, .keys = {"a", "x"}}).scattered);
  EXPECT_EQ(ReasonOf(locate(GetCall{.keyspace = kv::KeyspaceId(8), .key = "x"}).error),
            Reason::kKeyspaceNotFound);
}

}  // namespace
}  // namespace flotilla
