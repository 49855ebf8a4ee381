#include "server/etcd/api/tenant.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>

namespace flotilla::etcd {
namespace {

std::optional<Work> WorkFor(std::string_view path, const std::string& text) {
  const MethodInfo& method = *FindMethod(path);
  const std::unique_ptr<Message> request(method.request->New());
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, request.get())) << text;
  const std::optional<Turn> turn = TurnOf(method, request.get());
  return turn ? std::optional(turn->work) : std::nullopt;
}

TEST(TenantTurns, ACallWaitsWithOthersOfItsCost) {
  EXPECT_EQ(WorkFor("kv/range", "key: 'a'"), Work::kSmall);
  EXPECT_EQ(WorkFor("kv/range", "key: 'a' range_end: 'z'"), Work::kList);
  EXPECT_EQ(WorkFor("kv/range", "key: 'a' range_end: 'z' count_only: true"), Work::kScan);
  EXPECT_EQ(WorkFor("kv/range", "key: 'a' range_end: 'z' limit: 1 sort_order: DESCEND"),
            Work::kList);
  EXPECT_EQ(WorkFor("kv/put", "key: 'a'"), Work::kSmall);
  EXPECT_EQ(WorkFor("kv/put", "value: '" + std::string(20'000, 'v') + "'"), Work::kLargeWrite);
  EXPECT_EQ(WorkFor("kv/compaction", ""), Work::kChange);
  EXPECT_EQ(WorkFor("watch", ""), std::nullopt);
}

TEST(TenantTurns, ATransactionCannotHideAList) {
  EXPECT_EQ(WorkFor("kv/txn", "failure { request_range { key: 'a' } }"), Work::kSmall);
  EXPECT_EQ(WorkFor("kv/txn", "compare { key: 'a' range_end: 'z' }"), Work::kScan);
  EXPECT_EQ(
      WorkFor("kv/txn", "failure { request_txn { success { request_range { range_end: 'z' } } } }"),
      Work::kList);
}

}  // namespace
}  // namespace flotilla::etcd
