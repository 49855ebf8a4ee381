#include "base/log_queue.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdlib>
#include <string>

#include "base/check.h"
#include "base/logger.h"
#include "base/process_exit.h"

namespace flotilla {
namespace {

// Logs to a FIFO that is read only on request.
class LogQueueTest : public ::testing::Test {
 protected:
  static constexpr std::size_t kLineBytes = 1000;
  static constexpr std::size_t kTooManyLines = 2 * LogQueue::kBytesMax / kLineBytes;

  void SetUp() override {
    ASSERT_EQ(mkfifo(path.c_str(), 0600), 0);
    ASSERT_TRUE(queue->OpenFile(path).ok());
    reader = open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  }
  void TearDown() override { unlink(path.c_str()); }

  void Overflow() const {
    for (std::size_t i = 0; i < kTooManyLines; ++i) logger->info(std::string(kLineBytes, 'x'));
  }
  std::string ReadUntil(const std::string& end) const {
    std::string text;
    std::array<char, 1 << 16> buffer{};
    pollfd readable{.fd = reader, .events = POLLIN, .revents = 0};
    while (!text.ends_with(end) && poll(&readable, 1, 30'000) > 0) {
      const ssize_t bytes = read(reader, buffer.data(), buffer.size());
      if (bytes <= 0) break;
      text.append(buffer.data(), static_cast<std::size_t>(bytes));
    }
    return text;
  }

  const std::string path = ::testing::TempDir() + "log-queue-" + std::to_string(getpid());
  std::shared_ptr<LogQueue> queue = std::make_shared<LogQueue>();
  std::shared_ptr<spdlog::logger> logger =
      MakeLogger("test", LogFormat::kText, spdlog::level::info, queue);
  int reader = -1;
};

TEST_F(LogQueueTest, EveryLineIsWrittenOrCountedAndCriticalOnesAreKept) {
  Overflow();
  logger->critical("the last words");
  const std::uint64_t dropped = queue->dropped();
  EXPECT_GT(dropped, 0u);
  const std::string text = ReadUntil("could not be written\n");
  EXPECT_NE(text.find("the last words"), std::string::npos);
  EXPECT_NE(text.find(" " + std::to_string(dropped) + " log lines were dropped"),
            std::string::npos);
  const auto written = static_cast<std::size_t>(std::ranges::count(text, '\n'));
  EXPECT_EQ(written - 2 + dropped, kTooManyLines);
  close(reader);
}

TEST_F(LogQueueTest, FlushAndDestructionGiveUpOnABlockedOutput) {
  Overflow();
  const std::uint64_t dropped = queue->dropped();
  logger->flush();
  logger = nullptr;
  queue = nullptr;
  // Nothing had been read. Reading to the end lets the background thread finish.
  EXPECT_THAT(ReadUntil("could not be written\n"),
              testing::HasSubstr(std::to_string(dropped) + " log lines were dropped"));
  close(reader);
}

TEST_F(LogQueueTest, FailedWritesAreCountedAndReportedLater) {
  ASSERT_TRUE(queue->OpenFile("/dev/full").ok());
  logger->info("lost");
  ASSERT_TRUE(queue->OpenFile(path).ok());
  logger->info("kept");
  EXPECT_THAT(ReadUntil("could not be written\n"),
              testing::AllOf(testing::HasSubstr("kept"), testing::HasSubstr(" 1 log lines")));
  close(reader);
}

void BlockStandardError() {
  std::array<int, 2> ends{};
  ASSERT_EQ(pipe2(ends.data(), O_NONBLOCK), 0);
  const std::string page(4096, 'x');
  while (write(ends[1], page.data(), page.size()) > 0) {
  }
  fcntl(ends[1], F_SETFL, 0);
  dup2(ends[1], STDERR_FILENO);
}

TEST(ProcessExitDeathTest, DoesNotWaitForABlockedStandardError) {
  EXPECT_EXIT((BlockStandardError(), CHECK(false)), testing::KilledBySignal(SIGABRT), "");
  EXPECT_EXIT((BlockStandardError(), ExitWithMessage(7, "words")), testing::ExitedWithCode(7), "");
}

TEST(ProcessExitDeathTest, DoesNotWaitForAFlushThatHangs) {
  EXPECT_EXIT((FlushBeforeExit([] { pause(); }), ExitWithMessage(7, "words")),
              testing::ExitedWithCode(7), "");
}

TEST(ProcessExitDeathTest, FlushesTheLogFirstAndOnAnyAbort) {
  const auto flush = [] { std::fputs("flushed;", stderr); };
  EXPECT_EXIT((FlushBeforeExit(flush), ExitWithMessage(7, "words")), testing::ExitedWithCode(7),
              "flushed;words");
  EXPECT_EXIT((FlushBeforeExit(flush), std::abort()), testing::KilledBySignal(SIGABRT), "flushed;");
}

}  // namespace
}  // namespace flotilla
