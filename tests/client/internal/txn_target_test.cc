#include "client/internal/routing/txn_target.h"

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

namespace flotilla::client {
namespace {

// KEYSPACE/KEY of the first key, "" when there is none.
std::string TargetOf(const std::vector<std::string>& texts) {
  std::vector<v1::TxnRequest> requests(texts.size());
  TxnTarget target;
  for (std::size_t i = 0; i < texts.size(); ++i) {
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(texts[i], &requests[i])) << texts[i];
    target.Regard(requests[i]);
  }
  if (!target.known()) return "";
  return std::string(target.keyspace()) + "/" + std::string(target.key());
}

TEST(TxnTarget, IsTheFirstKeyThatRequestsName) {
  const std::string begin = "begin { keyspace: \"k\" }";
  EXPECT_EQ(TargetOf({begin}), "");
  EXPECT_EQ(TargetOf({begin, "set_savepoint { name: \"s\" }", "put { key: \"a\" }",
                      "put { key: \"b\" }"}),
            "k/a");
  EXPECT_EQ(TargetOf({begin, "get { key: \"a\" keyspace: \"other\" }"}), "other/a");
  EXPECT_EQ(TargetOf({"begin {}", "batch_get { }", "batch_get { keys: \"b\" keys: \"a\" }"}), "/b");
  EXPECT_EQ(TargetOf({begin, "delete { key: \"a\" }"}), "k/a");
  EXPECT_EQ(TargetOf({begin, "scan { start: \"a\" }"}), "k/a");
  EXPECT_EQ(TargetOf({begin, "scan { prefix: \"p\" }"}), "k/p");
  EXPECT_EQ(TargetOf({begin, "commit {}"}), "");
}

TEST(TxnTarget, OfAOneShotTransactionIsWhatItComparesOrDoesFirst) {
  EXPECT_EQ(TargetOf({R"(execute { keyspace: "k" compare { key: "a" }
                                   success { put { key: "b" } } })"}),
            "k/a");
  EXPECT_EQ(TargetOf({R"(execute { success { put { key: "b" } } })"}), "/b");
  EXPECT_EQ(TargetOf({R"(execute { success { delete { key: "b" } } })"}), "/b");
  EXPECT_EQ(TargetOf({R"(execute { success { get { key: "b" } } })"}), "/b");
  EXPECT_EQ(TargetOf({"execute {}"}), "");
}

}  // namespace
}  // namespace flotilla::client
