#include "cmd/kvctl/script/txn_script.h"

#include <gtest/gtest.h>

#include <cstdio>

#include "cmd/kvctl/script/one_shot.h"

namespace flotilla::kvctl {
namespace {

using Words = std::vector<std::string>;

TEST(TxnScript, TabKnowsCommandsAndLevels) {
  EXPECT_EQ(TxnScript::Complete({"co"}), (Words{"commit"}));
  EXPECT_EQ(TxnScript::Complete({"begin", "read-c"}), (Words{"read-committed"}));
  EXPECT_EQ(TxnScript::Complete({"rollback", ""}), (Words{"to"}));
  EXPECT_EQ(TxnScript::Complete({"get", "k"}), Words{});
}

TEST(TxnScript, MistakesNeedNoCluster) {
  Session session(stdout, stderr);
  TxnScript script(session, {}, /*interactive=*/false);
  for (const char* mistake : {"begin so", "get", "put a", "put a b c", "delete", "scan a b c",
                              "savepoint", "commit now", "commit", "rollback", "rollback from s",
                              "jump", "begin read", "start", "rollback to a b"}) {
    const ScriptCommand command = ParseLine(mistake, Dialect::kTxn).commands.at(0);
    EXPECT_EQ(ReasonOf(script.Run(command)), Reason::kBadRequest) << mistake;
  }
  EXPECT_TRUE(script.Finish().ok());
  EXPECT_FALSE(IsolationNamed("strict").ok());
  EXPECT_EQ(*IsolationNamed("repeatable-read"), client::Isolation::kRepeatableRead);
  EXPECT_EQ(*IsolationNamed("READ COMMITTED"), client::Isolation::kReadCommitted);
}

TEST(OneShot, IsReadFromItsThreeParts) {
  const Session session(stdout, stderr);
  const auto read = ParseOneShot(session, {.conditions = {"a is 'b c'", "d version 7", "e absent"},
                                           .success = "put a 1; delete b c; get a",
                                           .failure = "get 'x y'"});
  ASSERT_TRUE(read.ok()) << read.status();
  ASSERT_EQ(read->compare().size(), 3u);
  EXPECT_EQ(read->compare()[0].condition.value, "b c");
  EXPECT_EQ(read->compare()[1].condition.version, Timestamp(7));
  ASSERT_EQ(read->success().size(), 4u);
  EXPECT_EQ(read->success()[2].key, "c");
  EXPECT_EQ(read->failure()[0].key, "x y");
  for (const char* mistake : {"a", "a is", "a so", "a version x", "'a absent"}) {
    EXPECT_EQ(ReasonOf(ParseOneShot(session, {.conditions = {mistake}}).status()),
              Reason::kBadRequest)
        << mistake;
  }
  for (const char* mistake : {"put a", "get", "scan", "commit"}) {
    EXPECT_EQ(ReasonOf(ParseOneShot(session, {.success = mistake}).status()), Reason::kBadRequest)
        << mistake;
  }
}

}  // namespace
}  // namespace flotilla::kvctl
