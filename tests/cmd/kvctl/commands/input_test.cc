// How kvctl reads files and option values, against a small server in this process.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>

#include "client/admin.h"
#include "client/client.h"
#include "tests/client/memory_server.h"
#include "tests/cmd/kvctl/kvctl_run.h"

namespace flotilla::kvctl {
namespace {

class KvctlInput : public testing::Test {
 protected:
  ~KvctlInput() override { std::remove(path_.c_str()); }

  Outcome Run(const std::vector<std::string>& words) { return Kvctl(server_.address(), words); }

  Outcome RunBatch(const std::string& content) {
    std::ofstream(path_, std::ios::binary) << content;
    return Run({"batch", "-f", path_});
  }

  const std::string path_ = testing::TempDir() + "kvctl_input_" + std::to_string(getpid());
  client::MemoryServer server_;
};

TEST_F(KvctlInput, ACarriageReturnEndsALineUnlessItIsQuoted) {
  EXPECT_EQ(RunBatch("# two\rPUT a 1\rput b 2").out, "ok: 2 operations\n");
  EXPECT_EQ(RunBatch("put c 'x\ry'\n").exit_code, 0);
  EXPECT_EQ(Run({"get", "c"}).out, "x\ry");
  EXPECT_THAT(RunBatch("put d 1\rput e 'x\rput f y'\r").err,
              testing::HasSubstr(":2:7: a ' is not closed"));
  EXPECT_EQ(Run({"get", "d"}).exit_code, 3);
}

TEST_F(KvctlInput, ARepeatedWarningIsReportedThreeTimes) {
  const Outcome batch = RunBatch("put a 1;\nput b 1;\nput c 1;\nput d 1;\n");
  EXPECT_EQ(batch.exit_code, 0);
  EXPECT_THAT(batch.err, testing::HasSubstr(":3:8: this `;`"));
  EXPECT_THAT(batch.err, testing::EndsWith("(further ones are not reported)\n"));
}

TEST_F(KvctlInput, EmptyValuesInDestructiveCommandsGetAWarning) {
  const std::pair<std::vector<std::string>, const char*> cases[] = {
      {{"delete", "--from", "a", "--to", ""}, "--to is empty, so the range extends to the last"},
      {{"delete", "--from=", "--to=b"}, "--from is empty, so the range starts at the first"},
      {{"delete", "--prefix=", "--to=b"}, "--prefix is empty"},
      {{"--keyspace=", "delete", "--prefix", "a"}, "--keyspace is empty"},
      {{"cas", "a", "--delete", "--if-exists", "--keyspace="}, "--keyspace is empty"},
      {{"put", "a", "1", "--ttl="}, "--ttl is empty"},
      {{"shard", "move", "2", "--from=1", "--to="}, "--to is empty, so the replica is removed"},
      {{"vacuum", "run", "--keyspace="}, "all keyspaces"}};
  for (const auto& [words, warning] : cases) {
    EXPECT_THAT(Run(words).err,
                testing::AllOf(testing::StartsWith("warning: "), testing::HasSubstr(warning)));
  }
  EXPECT_THAT(RunBatch("delete-range a ''").err, testing::HasSubstr(":1:16: TO is empty"));
  EXPECT_EQ(Run({"delete", "--from", "a"}).err, "");
  EXPECT_EQ(Run({"scan", "--to=", "--keyspace="}).err, "");
  EXPECT_THAT(Run({"delete", "--prefix="}).err, testing::StartsWith("error: nothing to delete"));
}

TEST_F(KvctlInput, IntegersAreDecimal) {
  for (char key = 'a'; key <= 'l'; ++key) Run({"put", std::string(1, key), "v"});
  EXPECT_EQ(Run({"scan", "--keys-only", "--limit", "010"}).out.size(), 2 * 10u);
  EXPECT_EQ(Run({"scan", "--keys-only", "--limit", "09"}).out.size(), 2 * 9u);
  EXPECT_EQ(Run({"scan", "--keys-only", "--limit=-1"}).out.size(), 2 * 12u);
  EXPECT_THAT(Run({"scan", "--limit=-5"}).err,
              testing::HasSubstr("--limit: `-5` is not a whole number"));
  EXPECT_THAT(Run({"cas", "a", "v", "--if-version", "1,000"}).err, testing::HasSubstr("a comma"));
}

TEST_F(KvctlInput, DurationsSizesAndKeywordsHaveSeveralSpellings) {
  EXPECT_EQ(Run({"PUT", "GET", "v", "--ttl", "1h 30m", "--timeout", "7.5s"}).out, "ok\n");
  EXPECT_THAT(Run({"Get", "GET", "-o", "JSON"}).out, testing::HasSubstr("\"found\":true"));
  EXPECT_EQ(Run({"bench", "--duration", "0.02s", "--keys=2", "--value-size=1KiB"}).exit_code, 0);
  // A TTL that rounded to zero would mean no TTL.
  EXPECT_THAT(Run({"put", "a", "v", "--ttl", "500us"}).err, testing::HasSubstr("at least 1ms"));
  EXPECT_EQ(Run({"get", "a", "--staleness", "soon"}).exit_code, 2);
  EXPECT_THAT(Run({"get", "a", "--at", "1769860800"}).err, testing::HasSubstr("like a Unix time"));
}

TEST_F(KvctlInput, EveryAddressOfAListIsUsed) {
  const std::string stopped = client::MemoryServer().address();
  for (const std::string& live : {" " + server_.address(), "http://" + server_.address() + "/",
                                  "ipv4:" + server_.address()}) {
    EXPECT_EQ(Kvctl(stopped + "," + live, {"put", "k", "v"}).err, "") << live;
  }
  EXPECT_THAT(Kvctl(server_.address() + ", n2", {"get", "k"}).err,
              testing::HasSubstr("`n2` has no port"));
  EXPECT_EQ(Kvctl(" , ", {"get", "k"}).exit_code, 2);
}

TEST_F(KvctlInput, TheClientLibraryTakesTheSameAddresses) {
  const std::string url = " http://" + server_.address() + "\n";
  const auto library = client::Client::Create({.endpoints = {url}, .wait_for_ready = false});
  ASSERT_TRUE(library.ok()) << library.status();
  EXPECT_TRUE((*library)->Put("k", "v").ok());
  EXPECT_TRUE(client::Admin({url}, std::chrono::seconds(20)).ListNodes().ok());
}

}  // namespace
}  // namespace flotilla::kvctl
