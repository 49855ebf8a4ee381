#include "base/grpc_threads.h"

#include <grpc/support/cpu.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <chrono>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

namespace flotilla {
namespace {

// Calls to nowhere, whose callbacks wait for each other, but not for ever.
class Meeting {
 public:
  explicit Meeting(std::size_t calls,
                   std::chrono::milliseconds patience = std::chrono::milliseconds(200))
      : patience_(patience), calls_(calls) {}

  // How many callbacks ran at one time.
  int Hold() {
    const grpc::Slice nothing("");
    const grpc::ByteBuffer request(&nothing, 1);
    for (Call& call : calls_) {
      stub_.UnaryCall(&call.context, "/flotilla/Nothing", {}, &request, &call.response,
                      [this](const grpc::Status&) { Meet(); });
    }
    std::unique_lock lock(mutex_);
    changed_.wait(lock, [this] { return left_ == calls_.size(); });
    return most_;
  }

 private:
  struct Call {
    grpc::ClientContext context;
    grpc::ByteBuffer response;
  };

  void Meet() {
    std::unique_lock lock(mutex_);
    most_ = std::max(most_, ++inside_);
    changed_.notify_all();
    changed_.wait_for(lock, patience_, [this] { return most_ > 1; });
    --inside_;
    ++left_;
    changed_.notify_all();
  }

  const std::chrono::milliseconds patience_;
  grpc::GenericStub stub_{grpc::CreateChannel("", nullptr)};
  std::vector<Call> calls_;
  std::mutex mutex_;
  std::condition_variable changed_;
  int inside_ = 0;
  int most_ = 0;
  std::size_t left_ = 0;
};

TEST(GrpcThreads, OfTwoOneWorks) {
  if (!GrpcThreads::AreNeeded()) GTEST_SKIP() << "this gRPC has no such threads";
  if (gpr_cpu_num_cores() > 5) GTEST_SKIP() << "with more cores more of them work";
  {
    const GrpcThreads threads;
    EXPECT_EQ(Meeting(2).Hold(), 1);
  }
  EXPECT_EQ(Meeting(2).Hold(), 2) << "both work again";
}

std::chrono::steady_clock::duration CallbackDelayAfter(std::chrono::milliseconds pause) {
  std::this_thread::sleep_for(pause);
  const auto begun = std::chrono::steady_clock::now();
  Meeting(1, /*patience=*/{}).Hold();
  return std::chrono::steady_clock::now() - begun;
}

TEST(GrpcThreads, AfterAPauseACallbackRunsAtOnce) {
  if (gpr_cpu_num_cores() > 5) GTEST_SKIP() << "with more cores some may sleep";
  constexpr std::chrono::milliseconds kDelayMax(20);
  constexpr int kSamplesMax = 10;
  const GrpcThreads threads;
  // Each ends in another part of the 1,100 ms by which gRPC's threads would wait and sleep.
  for (int i = 1; i <= 4; ++i) {
    const std::chrono::milliseconds pause(1'000 + 20 * i);
    // gRPC's sleep delays every sample with the same pause. A busy machine delays only some.
    auto delay = CallbackDelayAfter(pause);
    for (int samples = 1; delay >= kDelayMax && samples < kSamplesMax; ++samples) {
      delay = CallbackDelayAfter(pause);
    }
    EXPECT_LT(delay, kDelayMax) << "after a pause of " << pause.count() << " ms";
  }
}

TEST(GrpcThreads, HoweverManyLiveCallbacksRun) {
  auto one = std::make_unique<GrpcThreads>();
  const GrpcThreads other;
  EXPECT_GE(Meeting(2).Hold(), 1);
  one = nullptr;
  EXPECT_GE(Meeting(2).Hold(), 1);
}

}  // namespace
}  // namespace flotilla
