// The contract of archive::ObjectStore, for a directory and for a real S3 server.
#include <fcntl.h>
#include <fmt/format.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <sstream>

#include "tests/archive/storage/store_testing.h"

namespace flotilla::storage {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

// Runs tests/cluster/s3_server.py, which ends when its standard input is closed.
class RealS3Server {
 public:
  RealS3Server() {
    int input[2];
    int output[2];
    CHECK(pipe2(input, O_CLOEXEC) == 0 && pipe2(output, O_CLOEXEC) == 0);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_adddup2(&actions, input[0], STDIN_FILENO);
    posix_spawn_file_actions_adddup2(&actions, output[1], STDOUT_FILENO);
    std::string python = "python3";
    std::string script = "tests/cluster/s3_server.py";
    char* arguments[] = {python.data(), script.data(), nullptr};
    CHECK(posix_spawnp(&pid_, python.c_str(), &actions, nullptr, arguments, environ) == 0);
    posix_spawn_file_actions_destroy(&actions);
    close(input[0]);
    close(output[1]);
    input_ = input[1];
    std::string text;
    for (char c = 0; !text.ends_with("\n\n") && read(output[0], &c, 1) == 1;) text += c;
    close(output[0]);
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line) && !line.empty();) {
      variables_[line.substr(0, line.find('='))] = line.substr(line.find('=') + 1);
    }
  }
  ~RealS3Server() {
    close(input_);
    waitpid(pid_, nullptr, 0);
  }

  // Empty if the server has not started.
  const std::map<std::string, std::string>& variables() const { return variables_; }

 private:
  pid_t pid_ = 0;
  int input_ = -1;
  std::map<std::string, std::string> variables_;
};

class RealS3Test : public StoreTest {
 protected:
  void SetUp() override {
    static const RealS3Server server;
    ASSERT_FALSE(server.variables().empty()) << "the S3 server has not started";
    if (server.variables().contains("SKIPPED")) GTEST_SKIP() << server.variables().at("SKIPPED");
    for (const auto& [name, value] : server.variables()) SetVariable(name, value);
  }

  void Open(const std::string& url) {
    store_ = OpenS3Store({url, std::nullopt}, &executor_).value();
  }
};

class StoreContract : public RealS3Test, public testing::WithParamInterface<std::string> {
 protected:
  void SetUp() override {
    const std::string odd = "odd a+b=c&d%20e#\xC3\xA9~*(x)";
    if (GetParam() == "Directory") {
      store_ = OpenDirectoryStore(scratch_ / odd / "store", &executor_).value();
      return;
    }
    ASSERT_NO_FATAL_FAILURE(RealS3Test::SetUp());
    if (IsSkipped()) return;
    Open(fmt::format("s3://backups/{}/{}", scratch_.filename().native(), odd));
  }
};

INSTANTIATE_TEST_SUITE_P(Stores, StoreContract, testing::Values("Directory", "S3"),
                         [](const auto& test) { return test.param; });

TEST_P(StoreContract, PutsReplacesAndDeletes) {
  EXPECT_THAT(Listed(""), IsEmpty());
  EXPECT_THAT(Get("a/b").status(), FailsWith(Reason::kBackupNotFound, "a/b"));
  EXPECT_EQ(Delete("a/b"), Status());
  for (const std::string& data : {std::string("one\0two", 7), std::string(), std::string("x")}) {
    ASSERT_EQ(Put("a/b", data), Status());
    EXPECT_EQ(Get("a/b").value().view(), data);
  }
  EXPECT_EQ(Delete("a/b"), Status());
  EXPECT_EQ(ReasonOf(Get("a/b").status()), Reason::kBackupNotFound);
  EXPECT_THAT(Listed(""), IsEmpty());
}

TEST_P(StoreContract, ListsTheTimeOfAWrite) {
  ASSERT_EQ(Put("a", "1"), Status());
  const std::chrono::milliseconds modified(List("").value().at(0).modified_ms);
  EXPECT_LT(std::chrono::abs(std::chrono::system_clock::now().time_since_epoch() - modified),
            std::chrono::minutes(1));
}

TEST_P(StoreContract, ListsByFullName) {
  for (const char* name : {"b", "a/z", "a.x", "a/c/d", "ab/e", "a-1"}) {
    ASSERT_EQ(Put(name, name), Status());
  }
  EXPECT_THAT(Listed(""), ElementsAre("a-1:3", "a.x:3", "a/c/d:5", "a/z:3", "ab/e:4", "b:1"));
  EXPECT_THAT(Listed("a/"), ElementsAre("a/c/d:5", "a/z:3"));
  EXPECT_THAT(Listed("a/", 1), ElementsAre("a/c/d:5"));
  EXPECT_THAT(Listed("a/", 0), IsEmpty());
  EXPECT_THAT(Listed("b/"), IsEmpty());
  EXPECT_THAT(Listed("none/"), IsEmpty());
}

TEST_P(StoreContract, ListsMoreThanOnePage) {
  std::vector<std::future<Status>> puts(1050);
  std::vector<std::string> expected;
  for (std::future<Status>& put : puts) {
    const std::string name = fmt::format("log/{}/{:04}", expected.size() / 340, expected.size());
    store_->Put(name, Bytes("x"), Into(put));
    expected.push_back(name + ":1");
  }
  for (std::future<Status>& put : puts) ASSERT_EQ(put.get(), Status());
  EXPECT_EQ(Listed(""), expected);
  expected.resize(1001);
  EXPECT_EQ(Listed("log/", 1001), expected);
}

TEST_P(StoreContract, HoldsTheLargestObject) {
  std::string data(archive::kObjectBytesMax, 'x');
  for (std::size_t i = 0; i < data.size(); i += 4099) data[i] = static_cast<char>(i);
  ASSERT_EQ(Put("large", data), Status());
  EXPECT_THAT(Put("large", data + "x"), FailsWith(Reason::kBackupDamaged, "60 MiB"));
  EXPECT_TRUE(Get("large").value().view() == data);
}

TEST_P(StoreContract, RefusesInvalidNames) {
  for (const char* name : {"", "/a", "a/", "a//b", "../a", "a/.b", "a b", "a?b"}) {
    EXPECT_EQ(ReasonOf(Put(name, "x")), Reason::kBadRequest) << name;
    EXPECT_EQ(ReasonOf(Get(name).status()), Reason::kBadRequest) << name;
    EXPECT_EQ(ReasonOf(Delete(name)), Reason::kBadRequest) << name;
  }
  for (const char* folder : {"a", "/", "../"}) {
    EXPECT_EQ(ReasonOf(List(folder).status()), Reason::kBadRequest) << folder;
  }
}

TEST_P(StoreContract, FailsAfterCancel) {
  store_->Cancel();
  EXPECT_EQ(ReasonOf(Put("a", "x")), Reason::kCancelled);
  EXPECT_EQ(ReasonOf(Get("a").status()), Reason::kCancelled);
  EXPECT_EQ(ReasonOf(List("").status()), Reason::kCancelled);
  EXPECT_EQ(ReasonOf(Delete("a")), Reason::kCancelled);
}

TEST_P(StoreContract, MayBeDroppedInItsCallback) {
  std::future<Status> put;
  archive::ObjectStore& store = *store_;
  store.Put("a", Bytes("x"), [last = std::move(store_), done = Into(put)](Status status) mutable {
    last.reset();
    done(std::move(status));
  });
  EXPECT_EQ(put.get(), Status());
}

TEST_P(StoreContract, ReleasesCallbacksWhenTheExecutorStops) {
  for (int i = 0; i < 200; ++i) store_->Put("a", Bytes("x"), [store = store_](Status) {});
  executor_.Stop();
  store_->Put("a", Bytes("x"), [store = store_](Status) {});
  store_->Cancel();
  EXPECT_EQ(store_.use_count(), 1);
}

TEST_F(RealS3Test, UsesAWholeBucket) {
  Open("s3://backups");
  ASSERT_EQ(Put("top", "x"), Status());
  EXPECT_THAT(Listed(""), testing::Contains("top:1"));
}

TEST_F(RealS3Test, ExplainsAMissingBucket) {
  Open("s3://missing/a");
  const auto explained = FailsWith(Reason::kDestinationUnavailable, "create the bucket");
  EXPECT_THAT(List("").status(), explained);
  EXPECT_THAT(Get("a").status(), explained);
  EXPECT_EQ(ReasonOf(Put("a", "x")), Reason::kDestinationUnavailable);
}

TEST_F(RealS3Test, ExplainsWrongCredentials) {
  SetVariable("AWS_SECRET_ACCESS_KEY", "wrong");
  Open("s3://backups/a");
  EXPECT_THAT(Put("a", std::string(8 << 20, 'x')),
              FailsWith(Reason::kDestinationUnavailable, "check the secret access key"));
  SetVariable("AWS_ACCESS_KEY_ID", "UNKNOWN");
  Open("s3://backups/a");
  EXPECT_THAT(Get("a").status(),
              FailsWith(Reason::kDestinationUnavailable, "check the access key id"));
}

}  // namespace
}  // namespace flotilla::storage
