// TransactionsService's listings over real gRPC, with a client that has the default message limit.
#include "server/v1/grpc/transactions_service.h"

#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <chrono>
#include <memory>
#include <string>

#include "base/real_executor.h"
#include "kv/format/key_codec.h"
#include "tests/server/fake_node.h"
#include "tests/server/loopback_server.h"

namespace flotilla {
namespace {

class TransactionListings : public ::testing::Test {
 protected:
  ~TransactionListings() override {
    server_.Shutdown();
    executor_.Stop();
  }

  // Adds deadlocks of 64 KB each, and returns the listing of all.
  v1::ListDeadlocksResponse ListAfterAdding(int count) {
    const Deadlock::Step step{.waiter = {},
                              .key = kv::EncodeKey(kv::kDefaultKeyspace, std::string(16'000, 'k'))};
    for (int i = 0; i < count; ++i) {
      node_.deadlocks.push_back({.deadlock = {.cycle = {step, step, step, step}}});
    }
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + std::chrono::seconds(20));
    v1::ListDeadlocksResponse response;
    const grpc::Status status = stub_->ListDeadlocks(&context, {}, &response);
    EXPECT_TRUE(status.ok()) << status.error_message();
    return response;
  }

 private:
  RealExecutor executor_{1};
  RealClock clock_;
  FakeNode node_;
  RequestMetrics metrics_;
  TransactionsService service_{{}, &node_, &executor_, &clock_, &metrics_, 1, /*reader=*/nullptr};
  LoopbackServer server_{&service_};
  std::unique_ptr<v1::Transactions::Stub> stub_ = v1::Transactions::NewStub(server_.channel());
};

TEST_F(TransactionListings, AListOfDeadlocksSaysWhenItIsCut) {
  const v1::ListDeadlocksResponse few = ListAfterAdding(10);
  EXPECT_EQ(few.deadlocks_size(), 10);
  EXPECT_FALSE(few.more());
  const v1::ListDeadlocksResponse many = ListAfterAdding(90);
  EXPECT_GT(many.deadlocks_size(), 40);
  EXPECT_TRUE(many.more());
}

}  // namespace
}  // namespace flotilla
